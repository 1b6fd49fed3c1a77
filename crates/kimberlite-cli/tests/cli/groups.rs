//! Worker groups in `kimberlite readers`.

use kimberlite::SubscribeOptions;
use kimberlite_testbed::wait_until;
use serde_json::{Value, json};

use crate::common::{Home, client, failed, json_lines, server, words};

fn rows(home: &Home, action: &str) -> Vec<Value> {
    json_lines(&home.ok(&words(&format!("readers {action} -f ndjson"))))
}

/// An operator sees a group's parked events, replays one, discards another and rewinds the group.
#[test]
fn parked_events_are_replayed_and_discarded() {
    let server = server();
    let (home, client) = (Home::of(&server), client(&server));
    home.ok(&words("append orders a b c --create non-phi"));
    home.ok(&words("follow --reader plain -l 1"));
    let options = SubscribeOptions::group("billing").partitions(2).max_attempts(1);
    let worker = client.subscribe_with(options.unordered_streams(true)).unwrap();
    let handle_until_parked = |count: usize, error_type: Option<&str>| {
        let mut handled = Vec::new();
        wait_until("the worker has settled the events", || {
            if let Some(page) = worker.try_next().unwrap() {
                handled.extend_from_slice(page.data());
                worker.settle(error_type).unwrap();
            }
            client.group_status("billing").unwrap().parked.len() == count
        });
        handled
    };
    assert_eq!(handle_until_parked(3, Some("KeyError")), b"abc");
    let groups = rows(&home, "groups");
    let summary = groups.iter().map(|g| json!([g["name"], g["workers"], g["parked"]]));
    assert_eq!(Vec::from_iter(summary), [json!(["billing", 1, 3])]);
    let partitions = rows(&home, "partitions billing");
    assert!(partitions.len() == 2 && partitions.iter().all(|row| row["worker"].is_string()));
    assert!(home.ok(&words("readers parked billing -f csv")).contains("orders,2,1,KeyError,"));

    let run = |line: &str| home.run(&words(&format!("readers {line}")));
    failed(&run("parked nobody"), 3, &["no reader"]);
    failed(&run("replay plain"), 2, &["not a worker group"]);
    failed(&run("replay billing --offset 1"), 2, &["--stream"]);
    failed(&run("replay billing --stream orders --offset 1,7"), 3, &["offset 7"]);
    assert_eq!(run("replay billing --stream orders --offset 1").out, "replaying: 1\n");
    assert_eq!(handle_until_parked(2, None), b"b");
    failed(&run("discard billing"), 2, &["handled: 2", "--yes"]);
    assert_eq!(run("discard billing --stream orders --offset 0 --yes").out, "discarded: 1\n");
    assert_eq!(rows(&home, "parked billing")[0]["offset"], 2);
    assert_eq!(run("discard billing --yes").out, "discarded: 1\n");
    assert_eq!(run("rewind billing --to 0 --yes").code, 0);
    assert_eq!(handle_until_parked(3, Some("KeyError")), b"abc");
    let first = rows(&home, "blocking billing").remove(0);
    assert_eq!(
        json!([first["stream"], first["offset"], first["state"]]),
        json!(["orders", 0, "parked"])
    );
    failed(&run("skip billing --stream orders --offset 7 --yes"), 3, &["does not block"]);
    failed(&run("skip billing --stream orders --offset 0"), 2, &["--yes"]);
    assert_eq!(run("skip billing --stream orders --offset 0 --yes").out, "skipped: 1\n");
    assert_eq!(rows(&home, "blocking billing").len(), 2);
}

/// A rewind needs confirmation, and makes a reader show its events again.
#[test]
fn a_reader_is_rewound() {
    let home = Home::new();
    home.ok(&words("append orders a b --create non-phi"));
    let next = || home.ok(&words("follow --reader r -l 1 -f raw"));
    assert_eq!(next(), "a");
    failed(&home.run(&words("readers rewind r --to 0")), 2, &["--yes"]);
    failed(&home.run(&words("readers rewind r --to 99999")), 2, &["cannot skip"]);
    assert_eq!(next(), "b");
    assert_eq!(
        home.ok(&words("readers rewind r --to 0 --yes")),
        "reader r resumes at position 0\n"
    );
    assert_eq!(next(), "a");
}
