//! Typed events and aggregates.

mod commands;
mod fields;
mod shared_values;

use kimberlite::blocking::Client;
use kimberlite::typed::{Aggregate, EventCodec, StateSource};
use kimberlite::{DataClass, Error, ErrorCode, ErrorReason, Event, StreamId};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Entry {
    Opened {
        id: String,
        at: String,
        limit: String,
        tier: Tier,
        owner: Owner,
        active: bool,
    },
    Deposited {
        amount: i64,
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<String>,
    },
    Closed,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Tier {
    Basic,
    Gold,
}

#[derive(Serialize, Deserialize)]
struct Owner {
    name: String,
    tags: Vec<String>,
}

fn codec() -> Result<EventCodec<Entry>, Error> {
    let to_cents = |old: Value| Some(json!({"cents": 100 * old["euros"].as_i64()?}));
    EventCodec::new()?
        .upcast("deposited.v2", "deposited", |old| Some(json!({"amount": old["cents"]})))?
        .upcast("deposited.v1", "deposited.v2", to_cents)?
        .ignore("viewed")
}

fn amounts() -> Aggregate<Vec<i64>, Entry> {
    Aggregate::new(codec().unwrap(), Vec::new, |state: &mut Vec<i64>, event| {
        if let Entry::Deposited { amount, .. } = event {
            state.push(amount);
        }
    })
}

fn deposits(amounts: impl IntoIterator<Item = i64>) -> Result<Vec<Entry>, Error> {
    Ok(amounts.into_iter().map(|amount| Entry::Deposited { amount, note: None }).collect())
}

/// A new database for a stream by id, and one for a subject of a stream by name.
fn databases() -> [(Client, StreamId, StateSource<Vec<i64>>); 2] {
    [false, true].map(|by_subject| {
        let client = kimberlite::testing::database().unwrap();
        let id = client.create_stream("accounts", DataClass::NonPhi).unwrap();
        (client, id, if by_subject { ("accounts", "account/7").into() } else { id.into() })
    })
}

#[test]
fn the_shared_cases_pass() {
    // The program's own crates parse these formats, so `Entry` has plain strings for them.
    let formats = ["time with", "impossible date", "invalid UUID", "invalid decimal"];
    let fixture = include_str!("../../../../test-fixtures/typed-events.json");
    let (fixture, codec) = (serde_json::from_str::<Value>(fixture).unwrap(), codec().unwrap());
    for case in fixture["cases"].as_array().unwrap() {
        if formats.iter().any(|name| case["name"].as_str().unwrap().starts_with(*name)) {
            continue;
        }
        let data = case["data"].as_str().unwrap().as_bytes();
        match codec.decode(Event { offset: 3, timestamp_ns: 0, data }, case["type"].as_str()) {
            Ok(value) => {
                let encoded = value.map_or(Value::Null, |value| {
                    let event = codec.encode(&value).unwrap();
                    let data: Value = serde_json::from_slice(&event.data).unwrap();
                    json!({"type": event.event_type, "data": data})
                });
                assert_eq!(case.get("decoded"), Some(&encoded), "{case}");
            }
            Err(error) => {
                let is_unknown = error.reason == ErrorReason::UnknownType;
                let reason = if is_unknown { "unknown_type" } else { "invalid_data" };
                assert_eq!(case["error"], reason, "{case}");
                assert!(!format!("{error} {error:?}").contains("SECRET"));
            }
        }
    }
    assert!(EventCodec::<Owner>::new().is_err());
}

/// Each command appends the number of events that it saw, which span more than a page.
#[test]
fn concurrent_commands_are_serialized() {
    let aggregate = amounts().max_attempts(16).unwrap();
    for (client, _, source) in databases() {
        aggregate.execute_blocking(&client, source.clone(), |_| deposits(0..1001)).unwrap();
        let command =
            || aggregate.execute_blocking(&client, source.clone(), |s| deposits([s.len() as i64]));
        std::thread::scope(|scope| {
            for _ in 0..16 {
                scope.spawn(|| command().unwrap());
            }
        });
        let last = aggregate.execute_blocking(&client, source, |_| deposits([])).unwrap();
        assert_eq!((last.state, last.resume_offset), ((0..1017).collect::<Vec<i64>>(), 1017));
    }
}

/// The future can also be spawned on a multi-threaded executor.
#[test]
fn an_unknown_event_stops_the_command() {
    fn sendable<T: Send>(future: T) -> T {
        future
    }
    let [(client, id, _), _] = databases();
    client.append(id, ["untyped"]).unwrap();
    let (client, aggregate) = (client.to_async(), amounts());
    let command = sendable(aggregate.execute(&client, "accounts", |_| deposits([1])));
    let detail = kimberlite::core::block_on(command).unwrap_err().detail;
    assert!(detail.contains("accounts") && detail.contains("offset 0"), "{detail}");
}

/// With a data class, loading a missing name creates nothing, and the first command does.
#[test]
fn the_first_command_creates_the_stream() {
    let creating = amounts().create_stream(DataClass::Phi);
    for source in [StateSource::<Vec<i64>>::from("new"), ("new", "account/7").into()] {
        let client = Client::connect("memory:").unwrap();
        let empty = creating.load_blocking(&client, source.clone()).unwrap();
        let missing = amounts().load_blocking(&client, source.clone()).unwrap_err();
        assert_eq!(missing.code, ErrorCode::StreamNotFound);
        creating.execute_blocking(&client, empty, |_| deposits([5])).unwrap();
        assert_eq!(amounts().load_blocking(&client, source).unwrap().state, [5]);
    }
}
