//! The call `aggregate`, whose state is the sum of the events' amounts.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use kimberlite::blocking::Client;
use kimberlite::typed::{
    Aggregate, CommandOptions, EventCodec, Snapshot, StateSource, execute_all_blocking,
};
use kimberlite_client::Error;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::values::Argument;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Change {
    Added { amount: u64 },
    Closed { amount: u64 },
}

fn evolve(total: &mut u64, change: Change) {
    match change {
        Change::Added { amount: 13 } => resume_unwind(Box::new(Error::invalid("rejected"))),
        Change::Added { amount } => *total += amount,
        Change::Closed { amount } => *total = amount,
    }
}

fn added(amounts: &Json) -> impl Iterator<Item = Change> {
    amounts.items().iter().map(|amount| Change::Added { amount: amount.number() })
}

fn source(stream: &Json, subject: &Json, snapshot: &[Json]) -> StateSource<u64> {
    let (stream, subject) = (stream.stream().into(), subject.as_str().map(String::from));
    match snapshot {
        [] => StateSource::Events(stream, subject),
        s => StateSource::Snapshot(Snapshot {
            state: s[0].number(),
            stream,
            subject,
            resume_offset: s[1].number(),
            position: s[2].number(),
            event_count: s[3].number(),
            last_offset: s[4].number(),
            last_timestamp_ns: s[5].number(),
        }),
    }
}

/// `nested_call` makes the calls that compete with a decision.
pub fn call(
    client: Client,
    a: &Json,
    nested_call: impl FnMut(&str, &Json) -> Result<Json, Error>,
) -> Result<Json, Error> {
    catch_unwind(AssertUnwindSafe(|| run(&client, a, nested_call)))
        .unwrap_or_else(|panic| Err(*panic.downcast().unwrap_or_else(|other| resume_unwind(other))))
}

fn run(
    client: &Client,
    a: &Json,
    mut nested_call: impl FnMut(&str, &Json) -> Result<Json, Error>,
) -> Result<Json, Error> {
    let sum = Aggregate::new(EventCodec::new()?, || 0, evolve);
    let sum = sum.max_attempts(a["max_attempts"].number() as u32)?;
    let sum = if a["skip_removed"] == true { sum.skip_removed() } else { sum };
    let sum = if a["summaries"] == true { sum.summary_type("closed")? } else { sum };
    let sum = if a["without_copy"] == true { sum } else { sum.copy(Clone::clone) };
    let own = source(&a["stream"], &a["subject"], a["snapshot"].items());
    let (mut decided_on, mut nested) = (Vec::new(), a["during_decide"].items().iter());
    let mut decide = |other: Option<u64>, total: u64| {
        if let Some(nested) = nested.next() {
            nested_call(nested["op"].text(), &nested["args"])?;
        }
        decided_on.extend(other.into_iter().chain([total]));
        let closed = (a["close"] == true).then_some(Change::Closed { amount: total });
        Ok::<_, Error>(Vec::from_iter(closed.into_iter().chain(added(&a["add"]))))
    };
    let mut options = CommandOptions::default();
    options = a["request_id"].as_str().into_iter().fold(options, CommandOptions::request_id);
    options = a["command_metadata"].as_str().into_iter().fold(options, CommandOptions::metadata);
    if let Some(position) = a["if_version_at"].as_u64() {
        let past =
            sum.load_as_of_blocking(client, source(&a["stream"], &a["subject"], &[]), position)?;
        options = options.expected_version(past.version());
    }
    let (s, position, repeated) = if a.get("other_stream").is_some() {
        let parts = (sum.part(source(&a["other_stream"], &a["other_subject"], &[])), sum.part(own));
        let done = execute_all_blocking(client, parts, &options, |(other, own)| {
            decide(Some(*other.state()), *own.state())?.into_iter().for_each(|it| own.emit(it));
            added(&a["other_add"]).for_each(|event| other.emit(event));
            Ok::<_, Error>(())
        })?;
        (done.parts.1.into_snapshot(), done.position, done.repeated)
    } else if a.get("add").is_some() {
        let done =
            sum.execute_with_blocking(client, own, &options, |total| decide(None, *total))?;
        (done.snapshot, done.position, done.repeated)
    } else if let Some(position) = a["as_of"].as_u64() {
        (sum.load_as_of_blocking(client, own, position)?, 0, false)
    } else {
        (sum.load_blocking(client, own)?, 0, false)
    };
    let snapshot =
        [s.state, s.resume_offset, s.position, s.event_count, s.last_offset, s.last_timestamp_ns];
    Ok(json!([snapshot, decided_on, position, repeated]))
}
