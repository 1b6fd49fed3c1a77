//! Exports can be imported again, and their CloudEvents have unique identities.

use std::collections::HashSet;

use crate::common::{Home, json_lines};

fn ok(home: &Home, command: &str) -> String {
    home.ok(&command.split_whitespace().collect::<Vec<_>>())
}

fn identities(lines: &str) -> usize {
    let events = json_lines(lines);
    events.iter().map(|event| (&event["source"], &event["id"])).collect::<HashSet<_>>().len()
}

/// Streams that share a source get different ids, in separate exports and when followed together.
#[test]
fn streams_share_a_source() {
    let home = Home::new();
    for arguments in ["a 1", "b 2", "a 3 --event-id e", "b 4 --event-id e"] {
        ok(&home, &format!(r#"append {arguments} --create phi --metadata {{"source":"wéb"}}"#));
    }
    let exports = ["a", "b"].map(|s| ok(&home, &format!("export {s} -f cloudevents --to 1")));
    assert_eq!(identities(&exports.concat()), 2);
    assert_eq!(json_lines(&exports[0])[0]["source"], "w%C3%A9b");
    assert_eq!(identities(&ok(&home, "follow -l 4 -f cloudevents")), 4);
}

/// Ids that repeat or equal an offset are replaced, also after resuming; imports restore them.
#[test]
fn repeated_ids_are_replaced() {
    let home = Home::new();
    for options in ["", "--event-id 0", "--event-id 3", "", "--event-id 3", "--event-id 3"] {
        ok(&home, &format!("append s 7 --create phi {options}"));
    }
    let whole = ok(&home, "export s -f cloudevents");
    assert_eq!(identities(&whole), 6);
    for (index, (end, _)) in whole.match_indices('\n').enumerate() {
        home.write("out", &whole[..end]);
        ok(&home, "export s out -f cloudevents --resume");
        assert_eq!(home.file("out"), whole.as_bytes());
        ok(&home, &format!("export s out.gz -f cloudevents --resume --to {}", index + 1));
    }
    let compressed = home.file("out.gz");
    let text = std::io::read_to_string(flate2::read::MultiGzDecoder::new(&compressed[..]));
    assert_eq!(text.expect("gzip"), whole);
    ok(&home, "import copy out -f cloudevents --create phi");
    let copy = json_lines(&ok(&home, "read copy -f ndjson"));
    assert_eq!([1, 2, 4, 5].map(|at| &copy[at]["event_id"]), ["0", "3", "3", "3"]);
}

/// Every format imports again: empty, compressed, misnamed, and with names and metadata at their
/// limits.
#[test]
fn every_export_imports() {
    let (home, stream) = (Home::new(), "é".repeat(60));
    let padding = "m".repeat(kimberlite::limit::METADATA_BYTES as usize - 8);
    for metadata in [&format!(r#"{{"k":"{padding}"}}"#), r#"{"source":"a|b"}"#] {
        ok(&home, &format!("append {stream} a,b --create phi --metadata {metadata}"));
    }
    let contents = |stream: &str| -> Vec<_> {
        let events = json_lines(&ok(&home, &format!("read {stream} -f ndjson")));
        events.iter().map(|event| [event["data"].clone(), event["metadata"].clone()]).collect()
    };
    for (format, option) in [("ndjson", ""), ("raw", ""), ("cloudevents", "-f cloudevents")] {
        for (extension, from) in [("csv", 0), ("gz", 1), ("empty", 2)] {
            let name = format!("{format}.{extension}");
            ok(&home, &format!("export {stream} {name} -f {format} --from {from}"));
            ok(&home, &format!("import {name} {name} {option} --create phi"));
            assert!(contents(&name) == contents(&stream)[from..], "{name}");
        }
    }
}
