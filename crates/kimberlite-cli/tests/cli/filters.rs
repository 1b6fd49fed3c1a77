//! `read` and `tail` with `--type` and `--subject`.

use std::io::{BufRead, BufReader};

use kimberlite_server::{Server, ServerConfig};

use crate::common::{Home, TOKEN, failed, json_lines, server, words};

/// Offsets 0 to 11 with the types even and odd and the subjects 0 to 2, then one without either.
fn fill(home: &Home, stream: &str) {
    let event = |n: u64| {
        let kind = ["even", "odd"][n as usize % 2];
        serde_json::json!({"data": n, "type": kind, "subject": (n % 3).to_string()})
    };
    let events: Vec<_> = (0..12).map(event).collect();
    let json = serde_json::json!({"appends": [{"stream": stream, "events": events}]});
    home.write("in.json", json.to_string());
    home.ok(&["transact", "-F", "in.json", "--create", "non-phi"]);
    home.ok(&["append", stream, "12"]);
}

/// Events keep their offsets, bounds stay offsets, and counts count only what passes.
#[test] // slow
fn bounds_and_counts() {
    let stream = "the \"s\"";
    for (home, _server) in Home::backends() {
        fill(&home, stream);
        for (options, expected) in [
            ("read --type odd", &[1, 3, 5, 7, 9, 11][..]),
            ("read --type odd --subject 0 --subject 1", &[1, 3, 7, 9]),
            ("read --subject 0 --limit 3", &[0, 3, 6]),
            ("read --subject 0 --from 1 --to 9", &[3, 6]),
            ("read --subject 0 --from 4 --to 6", &[]),
            ("read --type other", &[]),
            ("tail --subject 0 -n 2", &[6, 9]),
            ("tail --type odd --type even --subject 1 -n 3", &[4, 7, 10]),
            ("tail --subject 2", &[2, 5, 8, 11]),
            ("tail --subject 2 --since 0", &[2, 5, 8, 11]),
            ("tail --subject 2 -n 0", &[]),
            ("tail --type other", &[]),
        ] {
            let args: Vec<_> = options.split(' ').chain([stream, "--format", "ndjson"]).collect();
            let events = json_lines(&home.ok(&args));
            let offsets: Vec<_> = events.iter().filter_map(|e| e["offset"].as_u64()).collect();
            assert_eq!(offsets, expected, "{options}");
            assert!(
                events.iter().all(|e| e["data"].as_str() == Some(&e["offset"].to_string())),
                "{options}"
            );
        }
        let cloud = home.ok(&["read", stream, "--type", "odd", "-l", "2", "-f", "cloudevents"]);
        assert!(json_lines(&cloud)[1]["id"].as_str().unwrap().starts_with("3-"));
    }
}

/// `tail -f` shows the last events that pass, then only new ones that do.
#[test]
fn a_filtered_tail_is_live() {
    let server = server();
    let home = Home::of(&server);
    fill(&home, "s");
    let mut tail = home.spawn(&["tail", "-f", "s", "-n", "1", "--subject", "0"]);
    let mut lines = BufReader::new(tail.stdout.take().expect("piped")).lines();
    let mut next = || lines.next().expect("a line").expect("text");
    assert!(next().starts_with("9\t"));
    home.ok(&["append", "s", "other", "--subject", "1"]);
    home.ok(&["append", "s", "wanted", "--subject", "0"]);
    assert!(next().starts_with("14\t"));
    tail.kill().expect("it is there");
    tail.wait().expect("it ends");
}

/// Finding where to start is not an access to other subjects.
#[test]
fn a_subject_filter_is_audited_for_that_subject() {
    let home = Home::new();
    for subject in ["p9", "p7", "p9"] {
        home.ok(&words(&format!("append s x --create phi --type t --subject {subject}")));
    }
    let run = |line: &str| json_lines(&home.ok(&words(&format!("{line} --format ndjson"))));
    let both = run("tail s --subject p9");
    let since = format!("--since {}", both[1]["timestamp"].as_str().unwrap());
    for line in ["tail s -n 1 --type t", &format!("tail s {since}"), &format!("read s {since}")] {
        assert_eq!(run(&format!("{line} --subject p9")), both[1..], "{line}");
    }
    assert!(run("audit --subject p9").iter().any(|row| row["seen"] == "certain"));
    assert_eq!(run("audit --subject p7").len(), 0);
}

/// A subject without events in the hold's scope needs `--in-advance`. The others get their holds.
#[test]
fn a_hold_that_matches_nothing_is_rejected() {
    let home = Home::new();
    home.ok(&words("append s x --create phi --subject p7"));
    home.ok(&words("append t x --create phi --subject p9"));
    let place = |line: &str| home.run(&words(&format!("holds place {line}")));
    failed(&place("a --subject p7 --stream t"), 2, &["was not placed", "--in-advance"]);
    let partly = place("b --subject P7 --subject p9");
    failed(&partly, 2, &["\"P7\"", "\"b/1\" was not placed"]);
    assert_eq!(partly.out, "placed hold b/2; events that it protects: 1\n");
    failed(&place("c --in-advance"), 2, &["--subject"]);
    let early = home.ok(&words("holds place c --subject p8 --in-advance"));
    assert_eq!(early, "placed hold c; events that it protects: 0\n");
    let repeated = place("c --subject p8");
    assert!(repeated.code == 0 && repeated.err.contains("matches no events"), "{repeated:?}");
    let names = home.ok(&["query", "SELECT name FROM _holds ORDER BY name", "-f", "csv"]);
    assert_eq!(Vec::from_iter(names.lines()), ["name", "b/2", "c"]);
    assert_eq!(home.ok(&words("audit --subject p9 --format ndjson")), "");
}

/// A hold counts its subject's remaining events in many streams, without an audited read.
#[test]
fn a_hold_counts_its_events() {
    let home = Home { address: "embedded:db?allow_removal=true".into(), ..Home::new() };
    let appends = String::from_iter((0..70).map(|n| format!(" --append s{n} x")));
    home.ok(&words(&format!("transact --create phi --subject p7{appends}")));
    home.ok(&words("append s0 y z --subject p9"));
    home.run(&words("erase --stream s0 --offset 0,1 --reference r --yes"));
    let reads = "SELECT id FROM _audit WHERE event <> 'hold_placed' AND text LIKE '%p7%' \
                 AND text NOT LIKE '%SELECT id FROM%'";
    for (scope, events) in [
        ("a --subject p7", 69),
        ("b --subject p9", 1),
        ("c --subject p7 --stream s1", 1),
        ("d --stream s0", 1),
        ("e", 70),
    ] {
        let placed = format!("placed hold {}; events that it protects: {events}\n", &scope[..1]);
        assert_eq!(home.ok(&words(&format!("holds place {scope}"))), placed);
    }
    assert_eq!(home.ok(&["query", reads, "-f", "ndjson"]), "");
}

/// A token that needs a person can check and count a hold's events without one.
#[test]
fn a_hold_is_counted_without_a_query() {
    let mut config = ServerConfig::development(TOKEN);
    config.tokens[0].require_actor = true;
    let server = Server::start(config).expect("a server starts");
    let home = Home::of(&server);
    failed(&home.run(&words("holds place a --subject p7")), 2, &["was not placed"]);
    assert!(home.ok(&words("holds place a --subject p7 --in-advance")).ends_with("protects: 0\n"));
    let sql = "SELECT detail FROM _audit WHERE event = 'access_refused'";
    assert_eq!(home.ok(&["query", sql, "-f", "ndjson", "--acting-for", "ann"]), "");
}
