//! The call `aggregate`, whose state is the sum of the events' amounts.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, UNIX_EPOCH};

use kimberlite::blocking::Client;
use kimberlite::typed::{
    Aggregate, AggregatePart, AppendOnlyPart, CommandOptions, EventCodec, Snapshot, StateSource,
    execute_all_blocking,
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

/// `prefix` selects the arguments of the step's own part, or of the other one.
fn source(a: &Json, prefix: &str) -> StateSource<u64> {
    let stream = a[format!("{prefix}stream")].stream().into();
    let subject = a[format!("{prefix}subject")].as_str().map(String::from);
    match a[format!("{prefix}snapshot")].items() {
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
            version: s[6].number(),
            whole: s[7].number() != 0,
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

fn sum(a: &Json) -> Result<Aggregate<u64, Change>, Error> {
    let codec =
        EventCodec::new()?.upcast("ended", "closed", |old| Some(json!({ "amount": old["total"] })));
    let sum = Aggregate::new(codec?, || 0, evolve);
    let sum = sum.max_attempts(a["max_attempts"].number() as u32)?;
    let sum = if a["skip_removed"] == true { sum.skip_removed() } else { sum };
    let sum = if a["summaries"] == true { sum.summary_type("closed")? } else { sum };
    Ok(if a["without_copy"] == true { sum } else { sum.copy(Clone::clone) })
}

fn options(a: &Json) -> CommandOptions {
    let mut options = CommandOptions::default();
    options = a["request_id"].as_str().into_iter().fold(options, CommandOptions::request_id);
    options = a["fingerprint"].as_str().into_iter().fold(options, CommandOptions::fingerprint);
    a["command_metadata"].as_str().into_iter().fold(options, CommandOptions::metadata)
}

/// A part of either kind: one of the lists has it.
type EitherPart<'a> = (Vec<AggregatePart<'a, u64, Change>>, Vec<AppendOnlyPart<'a, u64, Change>>);

fn part<'a>(sum: &'a Aggregate<u64, Change>, a: &Json, prefix: &str) -> EitherPart<'a> {
    if a[format!("{prefix}append_only")] == true {
        return (Vec::new(), vec![sum.append_only(source(a, prefix))]);
    }
    let version = a[format!("{prefix}if_version")].as_u64().into_iter();
    (vec![version.fold(sum.part(source(a, prefix)), AggregatePart::expected_version)], Vec::new())
}

fn total_of((loaded, _): &EitherPart<'_>) -> Option<u64> {
    loaded.first().map(|part| *part.state())
}

fn emit((loaded, append_only): &mut EitherPart<'_>, event: Change) {
    match loaded.first_mut() {
        Some(part) => part.emit(event),
        None => append_only[0].emit(event),
    }
}

fn numbers(s: Snapshot<u64>) -> [u64; 8] {
    [
        s.state,
        s.resume_offset,
        s.position,
        s.event_count,
        s.last_offset,
        s.last_timestamp_ns,
        s.version,
        s.whole.into(),
    ]
}

fn load(client: &Client, sum: &Aggregate<u64, Change>, a: &Json) -> Result<Snapshot<u64>, Error> {
    let own = source(a, "");
    if let Some(time_ns) = a["as_of_time_ns"].as_u64() {
        sum.load_as_of_time_blocking(client, own, UNIX_EPOCH + Duration::from_nanos(time_ns))
    } else if let Some(position) = a["as_of"].as_u64() {
        sum.load_as_of_blocking(client, own, position)
    } else {
        sum.load_blocking(client, own)
    }
}

fn run(
    client: &Client,
    a: &Json,
    mut nested_call: impl FnMut(&str, &Json) -> Result<Json, Error>,
) -> Result<Json, Error> {
    let sum = sum(a)?;
    if a.get("add").is_none() {
        return Ok(json!([numbers(load(client, &sum, a)?), [], 0, false]));
    }
    let mut decided_on = Vec::new();
    let mut nested = a["during_decide"].items().iter();
    // Returns the events of the step's own part, or `None` if no part gets any.
    let mut decide = |other: Option<u64>, own: Option<u64>| {
        if let Some(nested) = nested.next() {
            nested_call(nested["op"].text(), &nested["args"])?;
        }
        decided_on.extend(other.into_iter().chain(own));
        let total = own.unwrap_or(0);
        let is_below = |key: &str| a[key].as_u64().is_some_and(|bound| total < bound);
        if is_below("reject_below") {
            return Err(Error::invalid("insufficient"));
        }
        if is_below("skip_below") {
            return Ok(None);
        }
        let closed = (a["close"] == true).then_some(Change::Closed { amount: total });
        Ok(Some(Vec::from_iter(closed.into_iter().chain(added(&a["add"])))))
    };
    if a.get("other_stream").is_none() {
        let version = a["if_version"].as_u64().into_iter();
        let options = version.fold(options(a), CommandOptions::expected_version);
        let done = sum.execute_with_blocking(client, source(a, ""), &options, |total| {
            decide(None, Some(*total)).map(Option::unwrap_or_default)
        })?;
        return Ok(json!([numbers(done.snapshot), decided_on, done.position, done.repeated]));
    }
    let parts = (part(&sum, a, "other_"), part(&sum, a, ""));
    let mut stray = sum.part((a["stream"].stream(), "stray"));
    let done = execute_all_blocking(client, parts, &options(a), |(other, own)| {
        let Some(events) = decide(total_of(other), total_of(own))? else { return Ok(()) };
        events.into_iter().for_each(|event| emit(own, event));
        added(&a["other_add"]).for_each(|event| emit(other, event));
        if a["stray"] == true {
            stray.emit(Change::Added { amount: 1 });
        }
        Ok::<_, Error>(())
    })?;
    let (_, (mut own, _)) = done.parts;
    let snapshot = own.pop().map_or([0; 8], |part| numbers(part.into_snapshot()));
    Ok(json!([snapshot, decided_on, done.position, done.repeated]))
}
