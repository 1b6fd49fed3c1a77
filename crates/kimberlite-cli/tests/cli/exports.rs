//! Exports can be imported again, and their CloudEvents have unique identities.

use std::collections::HashSet;

use kimberlite_testbed::wait_until;

use crate::common::{Home, failed, json_lines, words};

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
#[test] // slow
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

const FILES: [&str; 5] = ["n", "n.gz", "r -f raw", "c -f cloudevents", "c.gz -f cloudevents"];

fn removable() -> Home {
    Home { address: "embedded:db?allow_removal=true".into(), ..Home::new() }
}

/// The notes of a command that succeeds.
fn notes(home: &Home, line: &str) -> String {
    let ran = home.run(&words(line));
    assert_eq!(ran.code, 0, "{line}: {ran:?}");
    ran.err
}

fn append(home: &Home, stream: &str, number: u64) {
    ok(home, &format!("append {stream} {number} --create phi --subject p{number}"));
}

/// Expires all events of the stream `s` before an offset. At most two events may follow it. Each
/// needs a hold, because expiry passes a held event.
fn expire(home: &Home, end: u64) {
    for number in [end, end + 1] {
        notes(home, &format!("holds place rest-{number} --subject p{number} --in-advance"));
    }
    notes(home, "policies set --stream s --expire-after 1s --yes");
    wait_until("the expiry", || {
        home.run(&words("expire --yes"));
        json_lines(&ok(home, "streams list -f ndjson"))[0]["first_offset"] == end
    });
    notes(home, "policies set --stream s --replace --yes");
    for number in [end, end + 1] {
        notes(home, &format!("holds release rest-{number}"));
    }
}

/// The data of a file's events, after importing it.
fn imported(home: &Home, file: &str) -> String {
    let name = format!("copy-{}", words(file)[0]);
    notes(home, &format!("import {name} {file} --create phi"));
    let events = json_lines(&ok(home, &format!("read {name} -f ndjson")));
    events.iter().map(|event| event["data"].as_str().unwrap()).collect()
}

/// A recurring export gets each event once, whether expiry overtakes its start, its end or events
/// that it has not reached. Only the last case needs `--skip-expired` in a complete file.
#[test] // slow
fn exports_resume_across_expiry() {
    let home = removable();
    let export = |file: &str| notes(&home, &format!("export s {file} --resume --skip-expired"));
    (0..3).for_each(|number| append(&home, "s", number));
    ok(&home, "export s whole");
    expire(&home, 1);
    assert_eq!(FILES.map(export), [""; 5]);
    // Earlier releases wrote this for --skip-expired.
    ok(&home, "export s unmarked -f cloudevents --from 1");
    for (number, expired, has_gap) in [(3, 2, false), (4, 4, false), (5, 6, true)] {
        append(&home, "s", number);
        expire(&home, expired);
        assert_eq!(FILES.map(|file| export(file).contains("offsets 5 to 5")), [has_gap; 5]);
        match has_gap {
            true => failed(&home.run(&words("export s whole --resume")), 3, &["--skip-expired"]),
            false => drop(ok(&home, "export s whole --resume")),
        }
        if expired == 2 {
            export("unmarked -f cloudevents");
            assert_eq!(imported(&home, "unmarked -f cloudevents"), "123");
        }
    }
    for number in 6..9 {
        append(&home, "s", number);
        FILES.iter().for_each(|file| drop(export(file)));
    }
    assert_eq!(FILES.map(|file| imported(&home, file)), ["1234678"; 5]);
    assert_eq!(imported(&home, "whole"), "01234");
}

/// An export continues after an erased event, complete or not, but never another stream's file.
#[test] // slow
fn exports_resume_across_erasure() {
    let home = removable();
    for (stream, number) in [("s", 0), ("t", 0), ("s", 1)] {
        append(&home, stream, number);
    }
    FILES.iter().for_each(|file| drop(ok(&home, &format!("export s {file}"))));
    let whole = home.file("c");
    home.write("torn", &whole[..whole.len() - 2]);
    notes(&home, "erase --subject p1 --reference r1 --yes");
    append(&home, "s", 2);
    for file in FILES {
        ok(&home, &format!("export s {file} --resume --keep-erased"));
        assert_eq!(imported(&home, &format!("{file} --skip-erased")), "02");
    }
    ok(&home, "export s torn -f cloudevents --resume");
    assert_eq!(imported(&home, "torn -f cloudevents"), "02");
    expire(&home, 2);
    for file in ["other", "other.raw -f raw"] {
        ok(&home, &format!("export t {file}"));
        let ran = home.run(&words(&format!("export s {file} --resume --skip-expired")));
        failed(&ran, 6, &["not in this stream"]);
    }
}

/// A file is not continued while it has an erased event anywhere. Tombstones, and erasures outside
/// the file, are no obstacle.
#[test] // slow
fn a_file_with_erased_events_is_not_resumed() {
    let home = removable();
    let erase = |n: u64| notes(&home, &format!("erase --subject p{n} --reference r{n} --yes"));
    let resume = |file: &str| home.run(&words(&format!("export s {file} --from 1 --resume")));
    (0..5).for_each(|number| append(&home, "s", number));
    erase(1);
    assert_eq!(FILES.map(|file| resume(file).code), [0; 5]);
    append(&home, "s", 5);
    erase(0);
    erase(5);
    assert_eq!(FILES.map(|file| resume(file).code), [0; 5]);
    erase(3);
    append(&home, "s", 6);
    for file in FILES {
        let before = home.file(words(file)[0]);
        failed(&resume(file), 6, &["offset 3 has since been erased", "--keep-erased"]);
        assert_eq!(home.file(words(file)[0]), before);
    }
}

/// A file whose generated ids have no commit times is continued in the same form.
#[test]
fn cloud_events_with_the_earlier_ids_are_resumed() {
    let home = Home::new();
    ok(&home, "append s 7 8 --create non-phi");
    let line = |offset: u64| {
        let source = r#""source":"/tenants/1/streams/s","type":"kimberlite.event""#;
        format!(
            "{{\"specversion\":\"1.0\",\"id\":\"{offset}\",{source},\"data\":{}}}\n",
            offset + 7
        )
    };
    home.write("out", line(0));
    ok(&home, "export s out -f cloudevents --resume");
    assert_eq!(home.file("out"), (line(0) + &line(1)).as_bytes());
}
