//! Attributes from a program to the disk and back, and as CloudEvents.

use kimberlite::blocking::Client;
use kimberlite::{
    AsEvent, DataClass, ErrorCode, NewEvent, Offset, from_cloud_events, limit, to_cloud_event,
};
use serde_json::{Value, json};

fn numbered(n: usize) -> NewEvent {
    let mut event = NewEvent::new(n.to_string());
    event.event_type = (!n.is_multiple_of(3)).then(|| format!("type-{}", n % 100));
    event.subject = n.is_multiple_of(2).then(|| format!("patient/{n}"));
    event.time_ns = n.is_multiple_of(7).then(|| -(n as i64));
    event
}

/// Small appends share blocks and large ones are split; each event keeps its attributes, also after
/// a restart and in pages that begin anywhere.
#[test]
fn attributes_stay_with_their_events() {
    let folder = tempfile::tempdir().unwrap();
    let address = format!("embedded:{}", folder.path().join("db").display());
    let client = Client::connect(address.as_str()).unwrap();
    let stream = client.create_stream("s", DataClass::NonPhi).unwrap();
    client.append(stream, (0..20_000).map(numbered)).unwrap();
    std::thread::scope(|scope| {
        for first in 0..8 {
            let (client, numbers) = (&client, (20_000 + first..20_200).step_by(8));
            scope.spawn(move || {
                numbers.for_each(|n| _ = client.append(stream, [numbered(n)]).unwrap())
            });
        }
    });
    client.close().unwrap();

    let client = Client::connect(address.as_str()).unwrap();
    let mut seen = 0;
    for page in client.pages(stream, Offset::START, 777) {
        for (event, attributes) in page.unwrap().events_with_attributes() {
            let expected = numbered(std::str::from_utf8(event.data).unwrap().parse().unwrap());
            assert_eq!(attributes, expected.event_attributes(), "offset {}", event.offset);
            seen += 1;
        }
    }
    assert_eq!(seen, 20_200);
    assert!(client.verify_locally(stream).unwrap().valid);
}

/// The largest event can have the largest attributes.
#[test]
fn everything_at_its_limit() {
    let client = Client::connect("memory:").unwrap();
    let stream = client.create_stream("s", DataClass::NonPhi).unwrap();
    let text = "é".repeat(limit::ATTRIBUTE_BYTES as usize / 2) + "x";
    let metadata = |bytes: u64| format!("{{{}}}", " ".repeat(bytes as usize - 2));
    let event = NewEvent::new(vec![7; limit::EVENT_BYTES as usize]).time_ns(i64::MIN);
    let event = event.event_type(&text).subject(&text).event_id(&text);
    let event = event.metadata(metadata(limit::METADATA_BYTES));
    client.append(stream, [&event, &numbered(1)]).unwrap();
    let page = client.read(stream, Offset::START, 2).unwrap();
    assert!(page.event(0) == Some(&event.data[..]));
    assert_eq!(page.attributes(0), Some(event.event_attributes()));
    let longer = NewEvent::new("").metadata(metadata(limit::METADATA_BYTES + 1));
    assert_eq!(client.append(stream, [longer]).unwrap_err().code, ErrorCode::LimitExceeded);
}

fn cloud_event(members: &str) -> String {
    format!(r#"{{"specversion":"1.0","id":"1","type":"t",{members}}}"#)
}

fn written(event: &NewEvent) -> String {
    to_cloud_event(&event.data, &event.event_attributes(), 5, "/s").unwrap()
}

/// A CloudEvent comes back as it was, and its data is stored as what its content type says.
#[test]
fn cloud_events_come_back() {
    for (members, data) in [
        (r#""source":"/a","data":{"n": 1.0e400}"#, &br#"{"n": 1.0e400}"#[..]),
        (r#""source":"/a","data":"text""#, br#""text""#),
        (r#""source":"/a","data":null"#, b"null"),
        (r#""source":"/a""#, b""),
        (r#""source":"/a","data_base64":"AP8=""#, &[0, 255]),
        (r#""source":"/a","data_base64":"Ilx1ZDgzZCI=""#, br#""\ud83d""#),
        (r#""datacontenttype":"text/xml","source":"/a","data":"<a b=\"\"/>""#, br#"<a b=""/>"#),
        (r#""datacontenttype":"application/FHIR+json; a=b","source":"/a","data":[1]"#, b"[1]"),
        (r#""time":"1931-05-06T07:08:09.000000001Z","n":-5,"ok":true,"source":"/a""#, b""),
    ] {
        let [event] = &from_cloud_events(&cloud_event(members)).unwrap()[..] else { panic!() };
        assert_eq!((&event.data[..], written(event)), (data, cloud_event(members)));
    }
}

/// Bytes stay bytes, also where they could be read as JSON.
#[test]
fn binary_data_stays_binary() {
    let data = r#""source":"/a","data_base64":"CiAxCg==""#;
    let event = &from_cloud_events(&cloud_event(data)).unwrap()[0];
    let typed = format!(r#""datacontenttype":"application/octet-stream",{data}"#);
    assert_eq!(written(event), cloud_event(&typed));
}

/// Metadata that no CloudEvent can have as members travels in one extension, and comes back.
#[test]
fn other_metadata_comes_back() {
    let other = r#""Big":1,"id":"x","n":2147483648,"nested":{"a":[]},"source":null"#;
    let event = NewEvent::new("{\n}\n").metadata(format!(r#"{{"trace":"a\"b",{other}}}"#));
    let line = written(&event);
    assert!(line.contains(r#""id":"5""#) && line.ends_with(r#""data":{}}"#), "{line}");
    let back = &from_cloud_events(&line).unwrap()[0];
    assert_eq!(back.metadata, event.metadata);
}

/// What is no CloudEvent is refused with the member's name and without its value.
#[test]
fn invalid_cloud_events_are_named() {
    let with = |members: &str| cloud_event(&format!(r#""source":"/a",{members}"#));
    for (json, words) in [
        ("secret".to_string(), "not JSON at line 1"),
        (format!("{0} {0}", with(r#""a":1"#)), "not JSON"),
        (format!(r#"[{}, "secret"]"#, with(r#""a":1"#)), "CloudEvent 1: it must be a JSON object"),
        (cloud_event(r#""source":"""#), "member source"),
        (with(r#""a":1"#).replace("1.0", "0.3"), "specversion"),
        (with(r#""subject":["secret"]"#), "subject must be a string"),
        (with(r#""time":"2026-03-01T12:00:00""#), "offset"),
        (with(r#""time":"1600-03-01T12:00:00Z""#), "1678 to 2261"),
        (with(r#""data":"secret","data_base64":"AA==""#), "both"),
        (with(r#""data_base64":"secret!""#), "Base64"),
        (with(r#""datacontenttype":"text/plain","data":{"secret":1}"#), "must be a string"),
        (with(r#""kimberlitemetadata":"{\"source\":\"/secret\"}""#), "repeats"),
        ("[".repeat(100_000), "not JSON"),
    ] {
        let error = from_cloud_events(&json).unwrap_err();
        assert_eq!(error.code, ErrorCode::InvalidArgument);
        assert!(error.detail.contains(words) && !error.detail.contains("secret"), "{error}");
    }
}

/// Only metadata with the syntax that the specification requires becomes a member; all comes back.
#[test]
fn only_valid_members_are_written() {
    let cases: [(&str, &[&str], &[&str]); 4] = [
        (
            "source",
            &["web", "urn:a:b", "https://u@[::1]:80/a%20b?c#d"],
            &["my app", "100%", "1:2", "a#b#c", "/a[0]", "//h:port", "a\nb"],
        ),
        ("dataschema", &["https://a/b"], &["/relative", "v1"]),
        ("datacontenttype", &["text/plain; a=\"b;c\";d=e"], &["json", "a/", "a/b c", "a/b;c"]),
        ("note", &["", "Zoë"], &["a\nb", "\u{85}", "\u{10ffff}"]),
    ];
    for (name, valid, invalid) in cases {
        for value in valid.iter().chain(invalid) {
            let event = NewEvent::new("1").metadata(json!({name: value}).to_string());
            let line: Value = serde_json::from_str(&written(&event)).unwrap();
            assert_eq!(line[name] == *value, valid.contains(value), "{line}");
            let back = from_cloud_events(&written(&event)).unwrap().remove(0).metadata.unwrap();
            assert_eq!(serde_json::from_str::<Value>(&back).unwrap()[name], *value);
        }
    }
    let line = to_cloud_event(b"", &Default::default(), 0, "urn:ward é").unwrap();
    assert!(line.contains(r#""source":"urn:ward%20%C3%A9""#), "{line}");
}

/// Characters that no CloudEvent may have in an attribute are escaped, and come back.
#[test]
fn forbidden_characters_come_back() {
    let event = NewEvent::new("1").event_id("a\"\\").event_type("t").subject("\u{ffff}");
    let event = event.metadata("{\"source\":\"/a\",\"k\":[\"\u{9b}\"]}");
    let line: Value = serde_json::from_str(&written(&event)).unwrap();
    assert!(line.to_string().is_ascii(), "{line}");
    assert_eq!(from_cloud_events(&line.to_string()).unwrap(), [event]);
}

/// Offsets may be written as PostgreSQL and strftime write them.
#[test]
fn cloud_event_times_take_short_offsets() {
    for time in ["1970-01-01 00:59:59+01", "1969-12-31T22:29:59-0130"] {
        let json = cloud_event(&format!(r#""source":"/a","time":"{time}""#));
        assert_eq!(from_cloud_events(&json).unwrap()[0].time_ns, Some(-1_000_000_000));
    }
}
