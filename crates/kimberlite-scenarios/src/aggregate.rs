//! The call `aggregate`, whose state is the sum of the events' amounts.

use kimberlite::blocking::Client;
use kimberlite::typed::{Aggregate, CommandOptions, EventCodec, Snapshot, StateSource};
use kimberlite_client::Error;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::values::Argument;

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Change {
    Added { amount: u64 },
}

/// `nested_call` makes the calls that compete with a decision.
pub fn call(
    client: Client,
    a: &Json,
    mut nested_call: impl FnMut(&str, &Json) -> Result<Json, Error>,
) -> Result<Json, Error> {
    let evolve = |total: &mut u64, Change::Added { amount }| *total += amount;
    let sum = Aggregate::new(EventCodec::new()?, || 0, evolve);
    let sum = sum.max_attempts(a["max_attempts"].number() as u32)?;
    let sum = if a["skip_removed"] == true { sum.skip_removed() } else { sum };
    let (stream, subject) = (a["stream"].stream().into(), a["subject"].as_str().map(String::from));
    let source = match a["snapshot"].items() {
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
    };
    let mut decided_on = Vec::new();
    let decide = |total: &u64| {
        if let Some(nested) = a["during_decide"].get(decided_on.len()) {
            nested_call(nested["op"].text(), &nested["args"])?;
        }
        decided_on.push(*total);
        let amounts = a["add"].items().iter().map(Json::number);
        Ok::<_, Error>(amounts.map(|amount| Change::Added { amount }).collect())
    };
    let mut options = CommandOptions::default();
    options = a["request_id"].as_str().into_iter().fold(options, CommandOptions::request_id);
    options = a["command_metadata"].as_str().into_iter().fold(options, CommandOptions::metadata);
    let (s, position, repeated) = match a.get("add") {
        Some(_) => {
            let done = sum.execute_with_blocking(&client, source, &options, decide)?;
            (done.snapshot, done.position, done.repeated)
        }
        None => (sum.load_blocking(&client, source)?, 0, false),
    };
    let snapshot =
        [s.state, s.resume_offset, s.position, s.event_count, s.last_offset, s.last_timestamp_ns];
    Ok(json!([snapshot, decided_on, position, repeated]))
}
