//! The call `aggregate`, whose state is the sum of the events' amounts.

use kimberlite::blocking::Client;
use kimberlite::typed::{Aggregate, EventCodec, Snapshot, StateSource};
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
    let s = match a.get("add") {
        Some(_) => sum.execute_blocking(&client, source, decide)?,
        None => sum.load_blocking(&client, source)?,
    };
    let last = (s.last_offset, s.last_timestamp_ns);
    Ok(json!([[s.state, s.resume_offset, s.position, s.event_count, last.0, last.1], decided_on]))
}
