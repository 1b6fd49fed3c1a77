//! A codec preserves each field's value or names the field, and reads other languages' names.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt::Debug;
use std::time::{Duration, SystemTime};

use kimberlite::typed::{EventCodec, EventDecodeError};
use kimberlite::{ErrorReason, Event};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Single<T> {
    Data(T),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Holder<T> {
    value: T,
}

fn decode<T: Serialize + DeserializeOwned>(json: &str) -> Result<T, EventDecodeError> {
    let event = Event { offset: 0, timestamp_ns: 0, data: json.as_bytes() };
    let Single::Data(data) = EventCodec::new().unwrap().decode(event, Some("Data"))?.unwrap();
    Ok(data)
}

fn decode_value<T: Serialize + DeserializeOwned>(json: &str) -> Option<T> {
    decode::<Holder<T>>(&format!("{{\"value\":{json}}}")).ok().map(|holder| holder.value)
}

/// Returns the message of a rejected value, or checks that the value comes back.
fn rejection<T: Serialize + DeserializeOwned + PartialEq + Debug>(value: T) -> Option<String> {
    let event = Single::Data(Holder { value });
    match EventCodec::new().unwrap().encode(&event) {
        Ok(stored) => {
            let json = str::from_utf8(&stored.data).unwrap();
            assert_eq!(Single::Data(decode(json).unwrap()), event);
            None
        }
        Err(error) => Some(error.detail),
    }
}

#[track_caller]
fn assert_names(message: Option<String>, field: &str) {
    let message = message.expect("an error");
    assert!(message.contains(&format!("the field {field} ")), "{message}");
    assert!(!message.contains("SECRET"), "{message}");
}

#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
struct Team {
    #[serde(skip_serializing_if = "Option::is_none")]
    team_lead: Option<String>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Admitted {
    patient_id: String,
    room_number: Option<u32>,
    care_team: Option<Team>,
    past_teams: Option<Vec<Team>>,
    labels: Option<HashMap<String, String>>,
}

/// The program's own crates parse dates and times, so these are strings.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Measured {
    sample_id: i64,
    raw_data: Option<Vec<u8>>,
    taken_on: Option<String>,
    time_of_day: Option<String>,
    wait_time: Option<Duration>,
}

#[test]
fn the_shared_cases_pass() {
    fn check<T: Serialize + DeserializeOwned + PartialEq + Debug>(case: &Value) {
        let result = decode::<T>(case["data"].as_str().unwrap());
        let Some(mut expected) = case.get("decoded").cloned() else {
            let error = result.unwrap_err();
            assert_eq!(error.reason, ErrorReason::InvalidData);
            return assert_names(Some(error.to_string()), case["field"].as_str().unwrap());
        };
        for value in expected.as_object_mut().unwrap().values_mut() {
            *value = match value.as_str() {
                Some("AP/+gA==") => json!([0, 255, 254, 128]),
                Some("PT1H30M0.5S") => json!(Duration::from_millis(5_400_500)),
                Some("PT48H3S") => json!(Duration::from_secs(172_803)),
                Some("PT48H3.5S") => json!(Duration::from_millis(172_803_500)),
                _ => continue,
            };
        }
        assert_eq!(result.unwrap(), serde_json::from_value(expected).unwrap(), "{case}");
    }
    let fixture = include_str!("../../../../../test-fixtures/typed-fields.json");
    for case in serde_json::from_str::<Value>(fixture).unwrap()["cases"].as_array().unwrap() {
        if case["type"] == "admitted" {
            check::<Admitted>(case);
        } else if case["field"] != "taken_on" {
            check::<Measured>(case);
        }
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
enum Contact {
    Short(u8),
    Long(u64),
    Name { name: String },
    Address { name: String, street: String },
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "kind")]
enum Place {
    Ward { room_number: Option<u32>, care_team: Option<Team> },
    Home(Team),
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Flattened {
    #[serde(default)]
    room_number: u32,
    #[serde(flatten)]
    team: Team,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Shape {
    Empty,
    Pair(u8, char),
    Staffed { care_team: Team },
}

#[test]
fn ordinary_types_are_preserved() {
    let team = || Team { team_lead: Some("n7".into()) };
    let rejections = [
        rejection((i64::MIN, u64::MAX, u128::MAX, -0.0_f64, 0.1_f32, 'é', ())),
        rejection((vec![0_u8, 255], [1_u8; 4], Duration::MAX, SystemTime::UNIX_EPOCH)),
        rejection((0..50).collect::<HashSet<_>>()),
        rejection((0..9).map(|n| (n, (0..n).collect())).collect::<HashMap<_, HashSet<_>>>()),
        rejection(vec![Some(Some(1)), None]),
        rejection(json!({"a_b": [1, -1, 1.5, null], "aB": {}})),
        rejection([Shape::Empty, Shape::Pair(1, 'a'), Shape::Staffed { care_team: team() }]),
        rejection([Contact::Short(1), Contact::Long(256)]),
        rejection([Place::Home(team()), Place::Ward { room_number: None, care_team: None }]),
        rejection(Flattened { room_number: 1, team: team() }),
        rejection(Ok::<_, String>(std::net::Ipv6Addr::LOCALHOST)),
    ];
    assert_eq!(rejections, [const { None }; 11]);
    let raw = Single::Data(Holder { value: RawValue::from_string("[ 1 ]".into()).unwrap() });
    assert!(EventCodec::new().unwrap().encode(&raw).is_ok());
}

#[test]
fn a_value_that_would_change_is_rejected_with_its_path() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Consent {
        #[serde(default = "granted", skip_serializing_if = "std::ops::Not::not")]
        granted: bool,
    }
    fn granted() -> bool {
        true
    }
    assert_names(rejection(vec![Some(1.0), Some(f64::NAN)]), "value[1]");
    assert_names(rejection(Holder { value: f32::INFINITY }), "value.value");
    assert_names(rejection(Some(None::<u8>)), "value");
    assert_names(rejection(Some(Value::Null)), "value");
    assert_names(rejection(BTreeMap::from([("SECRET".to_owned(), Some(()))])), "value.*");
    assert_names(rejection(BTreeMap::from([((1, 2), 3)])), "value");
    assert_names(rejection(Contact::Long(1)), "value");
    assert_names(
        rejection(Contact::Address { name: "a".into(), street: "SECRET".into() }),
        "value",
    );
    assert_names(rejection(Consent { granted: false }), "value.granted");
}

#[test]
fn a_skipped_field_is_not_stored_compared_or_filled() {
    #[derive(Serialize, Deserialize)]
    struct Login {
        #[serde(skip)]
        pass_word: String,
    }
    let event = Single::Data(Login { pass_word: "SECRET".into() });
    assert_eq!(&EventCodec::new().unwrap().encode(&event).unwrap().data[..], b"{}");
    assert_eq!(decode::<Login>(r#"{"passWord":"SECRET"}"#).unwrap().pass_word, "");
}

#[test]
fn names_match_inside_enums_and_flattened_structs() {
    let team = || Team { team_lead: Some("n7".into()) };
    let ward = r#"{"kind":"Ward","roomNumber":1,"CareTeam":{"teamLead":"n7"}}"#;
    let expected = Place::Ward { room_number: Some(1), care_team: Some(team()) };
    assert_eq!(decode_value(ward), Some(expected));
    let flattened = decode(r#"{"RoomNumber":1,"teamLead":"n7","otherKey":1}"#);
    assert_eq!(flattened, Ok(Flattened { room_number: 1, team: team() }));
    assert!(decode::<Flattened>(r#"{"teamLead":"a","TeamLead":"b"}"#).is_err());
    let staffed = decode_value(r#"{"Staffed":{"careTeam":{"team-lead":"n7"}}}"#);
    assert_eq!(staffed, Some(Shape::Staffed { care_team: team() }));
    let exact = decode(r#"{"teamLead":1,"team_lead":"n7"}"#);
    assert_eq!(exact, Ok(team()));
    let wrong = decode::<Admitted>(r#"{"patientId":"","pastTeams":[{},{"TeamLead":1}]}"#);
    assert_eq!(wrong.unwrap_err().field.unwrap(), "past_teams[1].team_lead");
}

#[test]
fn bytes_and_durations_are_parsed_exactly() {
    for (text, bytes) in [("", &b""[..]), ("YQ==", b"a"), ("YWI=", b"ab"), ("YWJj", b"abc")] {
        assert_eq!(decode_value::<Vec<u8>>(&format!("{text:?}")).unwrap(), bytes);
    }
    for text in ["YQ", "Y===", "Y=Q="] {
        assert_eq!(decode_value::<Vec<u8>>(&format!("{text:?}")), None);
    }
    assert_eq!(decode_value::<Vec<u32>>("\"YWJj\""), None);
    let duration = |text: &str| decode_value::<Duration>(&format!("{text:?}"));
    assert_eq!(duration("P1WT0.0000000010S"), Some(Duration::new(604_800, 1)));
    assert_eq!(duration("01:02:03"), Some(Duration::from_secs(3723)));
    let overflow = "P99999999999999999D";
    for text in ["P", "PT", "PTS", "-PT1S", "PT1S1H", "PT0.0000000001S", "1:2", "5", overflow] {
        assert_eq!(duration(text), None, "{text}");
    }
}

#[test]
fn events_of_released_versions_decode_as_before() {
    let json = r#"{"sample_id":1,"raw_data":[0,255],"wait_time":{"secs":2,"nanos":3},"x":1e999}"#;
    let Measured { raw_data, wait_time, .. } = decode(json).unwrap();
    assert_eq!((raw_data, wait_time), (Some(vec![0, 255]), Some(Duration::new(2, 3))));
    assert_eq!(decode_value::<std::ffi::CString>("\"abcd\"").unwrap().as_bytes(), b"abcd");
    assert_eq!(decode_value::<Option<f64>>("null"), Some(None));
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
enum Generated {
    Float(Option<f64>, f32),
    Nested(Option<Option<i64>>),
    Contact(Contact),
    List(Vec<Generated>),
    Map { by_name: HashMap<String, Generated> },
}

/// Returns a value, and clears `is_exact` if JSON cannot preserve it.
fn generate(next: &mut impl FnMut() -> u64, depth: u64, is_exact: &mut bool) -> Generated {
    let (kind, bits) = (next() % (3 + depth.min(2)), next());
    let mut children = |count| (0..count).map(|_| generate(next, depth - 1, is_exact)).collect();
    let (value, is_preserved) = match kind {
        0 => {
            let wide = if bits % 9 == 0 { f64::NAN } else { f64::from_bits(bits) };
            let narrow = f32::from_bits(bits as u32);
            (Generated::Float(Some(wide), narrow), wide.is_finite() && narrow.is_finite())
        }
        1 => (Generated::Nested(Some((bits % 9 > 0).then_some(bits as i64))), bits % 9 > 0),
        2 => (Generated::Contact(Contact::Long(bits % 2000)), bits % 2000 > 255),
        3 => (Generated::List(children(bits % 4)), true),
        _ => {
            let names = ["a_b", "aB", "SECRET"].map(String::from);
            let values: Vec<_> = children(bits % 4);
            (Generated::Map { by_name: names.into_iter().zip(values).collect() }, true)
        }
    };
    *is_exact &= is_preserved;
    value
}

#[test]
fn generated_values_are_rejected_exactly_if_they_would_change() {
    let mut state = 74_u64;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state
    };
    for _ in 0..2000 {
        let mut is_exact = true;
        let message = rejection(generate(&mut next, 3, &mut is_exact));
        assert_eq!(message.is_none(), is_exact, "{message:?}");
        assert!(message.is_none_or(|m| m.contains("the field value") && !m.contains("SECRET")));
    }
}
