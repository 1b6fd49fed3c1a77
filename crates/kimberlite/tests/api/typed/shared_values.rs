//! The shared cases on optional fields, and on finding stored values with a query.

use kimberlite::typed::{EventCodec, EventDecodeError};
use kimberlite::{DataClass, ErrorReason, Event, FromCell, Param};
use serde::{Deserialize, Serialize};
use serde_json::Value;

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Payer {
    name: String,
    share: i32,
    phone: Option<String>,
    #[serde(default = "number::<1>")]
    rank: i32,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Billed {
    patient: String,
    debt: i64,
    insured: bool,
    payer: Payer,
    others: Vec<Payer>,
    note: Option<String>,
    discount: Option<i32>,
    #[serde(default = "euro")]
    currency: String,
    #[serde(default = "number::<3>")]
    reminders: i32,
    #[serde(default = "priority")]
    priority: Option<i32>,
}

fn number<const N: i32>() -> i32 {
    N
}

fn euro() -> String {
    "EUR".into()
}

fn priority() -> Option<i32> {
    Some(5)
}

/// Parameters and cells have only SQL's types, so the other fields are strings.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Sampled {
    tier: String,
    uuid: String,
    at: String,
    day: String,
    clock: String,
    wait: String,
    price: String,
    active: bool,
    count: i64,
    ratio: f64,
    label: String,
    raw: String,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Entry {
    Billed(Billed),
    Sampled(Sampled),
}

fn fixture(key: &str) -> Value {
    let text = include_str!("../../../../../test-fixtures/typed-events.json");
    serde_json::from_str::<Value>(text).unwrap()[key].take()
}

fn decode(event_type: &str, data: &[u8]) -> Result<Entry, EventDecodeError> {
    let event = Event { offset: 0, timestamp_ns: 0, data };
    Ok(EventCodec::new().unwrap().decode(event, Some(event_type))?.unwrap())
}

#[test]
fn only_nullable_fields_and_those_with_defaults_may_be_missing() {
    for case in fixture("optional_fields")["cases"].as_array().unwrap() {
        match decode("Billed", case["data"].as_str().unwrap().as_bytes()) {
            Ok(value) => {
                assert_eq!(serde_json::to_value(&value).unwrap()["Billed"], case["decoded"]);
                let stored = EventCodec::new().unwrap().encode(&value).unwrap();
                assert_eq!(decode("Billed", &stored.data), Ok(value));
            }
            Err(error) => {
                assert_eq!(error.reason, ErrorReason::InvalidData);
                let (message, field) = (error.to_string(), case["field"].as_str().unwrap());
                assert!(message.contains(&format!("{field} ")), "{case}: {message}");
                assert!(!message.contains("SECRET"), "{message}");
            }
        }
    }
}

#[test]
fn a_parameter_finds_each_stored_value() {
    fn check<T: Param + FromCell + PartialEq + std::fmt::Debug>(
        client: &kimberlite::blocking::Client,
        key: &str,
        values: [&T; 2],
    ) {
        let shared = fixture("stored_values");
        let sql = |name: &str| shared[name].as_str().unwrap().replace("KEY", key);
        let rows: Vec<(T,)> = client.query_as(&sql("read"), ()).unwrap();
        assert_eq!(Vec::from_iter(rows.iter().map(|row| &row.0)), values);
        for (id, value) in (0..).zip(values) {
            let ids = |name| client.query_as::<(i64,)>(&sql(name), (value,)).unwrap();
            assert_eq!((ids("find"), ids("exclude")), (vec![(id,)], vec![(1 - id,)]), "{key}");
        }
    }
    let client = kimberlite::testing::database().unwrap();
    let stream = client.create_stream("samples", DataClass::NonPhi).unwrap();
    let events = &fixture("stored_values")["events"];
    let [a, b] = [0, 1].map(|id| {
        let entry = decode("Sampled", events[id].as_str().unwrap().as_bytes()).unwrap();
        client.append(stream, [EventCodec::new().unwrap().encode(&entry).unwrap().data]).unwrap();
        let Entry::Sampled(value) = entry else { unreachable!() };
        value
    });
    macro_rules! check_fields {
        ($($field:ident)*) => { $(check(&client, stringify!($field), [&a.$field, &b.$field]);)* };
    }
    check_fields!(tier uuid at day clock wait price active count ratio label raw);
}
