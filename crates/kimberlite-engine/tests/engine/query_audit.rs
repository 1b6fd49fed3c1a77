//! What the audit records of statements say: the scans that ran, the caller, and the rows.

use std::sync::Arc;

use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_wire::*;

use crate::audit_subjects::run;
use crate::support::*;

const SUBJECTS: [&str; 6] = ["ann", "ANN", "bob", "cyd", "7", "007"];

/// `visits` and `labs` have an event for each subject, whose `mother` is the next one.
fn clinic(options: EngineOptions) -> Engine {
    let engine = open(options);
    for name in ["visits", "labs"] {
        let event = |at: usize| {
            let mother = SUBJECTS.get(at + 1).unwrap_or(&"secret");
            let data = serde_json::json!({ "mrn": at, "mother": mother }).to_string();
            NewEvent::new(data).subject(SUBJECTS[at]).event_type(["even", "odd"][at % 2])
        };
        add(&engine, name, (0..SUBJECTS.len()).map(event).collect());
    }
    root(&engine).set_index("visits", "mrn", false).unwrap();
    root(&engine).wait_for_indexes();
    engine
}

fn add(engine: &Engine, name: &str, events: Vec<NewEvent>) {
    let stream = writer(engine).create_stream(name, DataClass::Phi).unwrap().stream_id;
    let batch = EventBatch::from_events(events).unwrap();
    writer(engine).append_with(stream, ANY, &batch, NO_KEY).unwrap();
}

/// The subjects and streams that are reported for a principal.
fn seen_by(engine: &Engine, principal: &str) -> String {
    let sql = "SELECT DISTINCT substr(stream, 1, 1) || ':' || subject FROM _access \
               WHERE principal = ? ORDER BY stream DESC, first_offset";
    run(&root(engine), sql, &[principal]).join(" ")
}

/// A report names every subject whose events reached SQLite, however the statement hides that. Only
/// the caller's own values narrow it.
#[test]
fn reports_follow_the_scans() {
    let (engine, all) = (clinic(small()), "v:ann v:ANN v:bob v:cyd v:7 v:007");
    let of_visits = [
        ("subject = 'ann'", "v:ann"),
        ("subject = 'a' || 'nn'", "v:ann"),
        ("abs(length(data)) AND subject = 'ann'", "v:ann"),
        ("subject = 'ann' OR id = 3", "v:ann v:cyd"),
        ("subject IN (SELECT value FROM json_each('[\"bob\", \"nobody\"]'))", "v:bob"),
        ("subject = 'ann' COLLATE NOCASE", "v:ann v:ANN"),
        ("subject = (SELECT CAST(7 AS INTEGER))", "v:7 v:007"),
        ("subject = 'nobody'", ""),
        ("length(data) AND type = 'odd'", "v:ANN v:cyd v:007"),
        ("type = 'odd' AND subject = 'ann'", ""),
        ("id IN (0, 3)", "v:ann v:cyd"),
        ("1 LIMIT 2", "v:ann v:ANN"),
        ("1 ORDER BY id DESC LIMIT 1", "v:007"),
        ("1 ORDER BY data LIMIT 1", all),
        ("data ->> 'mrn' = 2", all),
        ("data ->> 'mother' = 'bob'", all),
        ("NOT subject = 'ann'", all),
        ("subject = 'ann' OR length(data) > 999", all),
        ("subject = 'ann' AND (SELECT max(data) FROM visits) NOTNULL", all),
    ];
    let of_visits =
        of_visits.map(|(rest, seen)| (format!("SELECT data FROM visits WHERE {rest}"), seen));
    let others = [
        ("SELECT data ->> 'mother' FROM visits GROUP BY 1 LIMIT 1", all),
        ("SELECT count(*) FILTER (WHERE subject = 'ann') FROM visits", all),
        ("SELECT count(*) FROM visits WHERE id > 1", ""),
        (
            "SELECT l.data FROM visits v JOIN labs l USING (subject) WHERE v.subject = 'bob'",
            "v:bob l:bob",
        ),
        (
            "SELECT l.data FROM visits v JOIN labs l ON l.subject = v.data ->> 'mother' \
             WHERE v.data ->> 'mrn' = 2",
            "v:ann v:ANN v:bob v:cyd v:7 v:007 l:ann l:ANN l:bob l:cyd l:7 l:007",
        ),
        ("SELECT data FROM _events WHERE subject = 'bob'", "v:bob l:bob"),
        ("SELECT data FROM _events ORDER BY position DESC LIMIT 1", "l:007"),
    ];
    let all = of_visits.into_iter().chain(others.map(|(sql, seen)| (sql.to_string(), seen)));
    for (number, (sql, expected)) in all.enumerate() {
        // The later runs use the cached statement, on the caller's thread if it is short.
        for name in (0..3).map(|round| format!("user-{number}-{round}")) {
            client(&engine, &name, 1, Role::Reader).query(&sql).unwrap();
            assert_eq!(seen_by(&engine, &name), expected, "{sql}");
        }
    }
}

/// An error can reveal data, so a statement that fails is recorded first.
#[test]
fn failed_statements_are_recorded() {
    let engine = clinic(small());
    let sql =
        "SELECT abs(-9223372036854775806 - (data ->> 'mrn')) FROM visits WHERE subject = 'bob'";
    assert_eq!(code(client(&engine, "eve", 1, Role::Reader).query(sql)), ErrorCode::QueryExecution);
    assert_eq!(seen_by(&engine, "eve"), "v:bob");
}

/// The trail cannot be erased, so it gets no value that a join has taken from an event's data.
#[test]
fn probes_leave_no_event_data() {
    let engine = clinic(small());
    for column in ["subject", "type"] {
        let sql = format!(
            "SELECT l.id FROM visits v CROSS JOIN labs l ON l.{column} = v.data ->> 'mother' WHERE v.id = 5"
        );
        assert_eq!(writer(&engine).query(&sql).unwrap().len(), 0);
    }
    let trail = serde_json::to_string(&root(&engine).audited()).unwrap();
    assert!(trail.contains("query_started") && !trail.contains("secret"), "{trail}");
}

/// A long result is covered by one record before any of it is sent. A
/// join that names too many subjects covers the whole stream instead.
#[test]
fn long_results_are_recorded_first() {
    let engine = memory();
    let subject = |number: usize| format!("{number:0200}x");
    add(&engine, "visits", (0..4_000).map(|n| NewEvent::new("{}").subject(subject(n))).collect());
    let reported = |name: &str| {
        let sql = "SELECT count(DISTINCT subject), count(DISTINCT id) > 1 FROM _access WHERE principal = ?";
        run(&root(&engine), sql, &[name]).concat()
    };
    let lookups = |count: usize| {
        format!(
            "WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i + 1 < {count}) \
             SELECT subject FROM n CROSS JOIN visits ON subject = printf('%0200dx', i)"
        )
    };
    for (name, sql, rows, expected) in [
        ("scan", "SELECT subject FROM visits".to_string(), 4_000, "4000 0"),
        ("few", lookups(1_000), 1_000, "1000 0"),
        ("many", lookups(3_000), 3_000, "4000 0"),
    ] {
        assert_eq!(client(&engine, name, 1, Role::Reader).query(&sql).unwrap().len(), rows);
        assert_eq!(reported(name), expected, "{name}");
    }
    let request = QueryRequest { sql: lookups(2_000), ..Default::default() };
    let response = client(&engine, "slow", 1, Role::Reader).call(Request::Query(request));
    let mut payload = response.unwrap().payload.unwrap();
    let first = next_chunk(&mut *payload, 1 << 20).unwrap().unwrap();
    let received = rows::RowBatch::parse(&first).unwrap().unwrap().0.row_count();
    let sql = "SELECT count(*) FROM _access WHERE principal = 'slow' AND first_offset < ?";
    let params = vec![Value::Int64(received as i64)];
    let found = root(&engine).ask(QueryRequest {
        sql: sql.into(),
        params: params.clone(),
        ..Default::default()
    });
    assert_eq!(found.unwrap().rows, [params]);
}

/// Tokens with one name, and addresses, have their own windows. The records count all rows.
#[test]
fn records_identify_the_token_and_count_rows() {
    let directory = tempfile::tempdir().unwrap();
    let options = || EngineOptions::folder(directory.path());
    let engine = clinic(options());
    let nurse = client(&engine, "nurse", 1, Role::Reader);
    for (fingerprint, peer) in [("f1", "::1"), ("f1", "::1"), ("f2", "::1"), ("f2", "10.0.0.1")] {
        let caller = Arc::new(nurse.caller.connected_with(fingerprint, peer));
        Client { caller, ..nurse.clone() }
            .query("SELECT 1 FROM visits WHERE data ->> 'mrn' < 2")
            .unwrap();
    }
    engine.close();
    drop((engine, nurse));
    let admin = root(&open(options()));
    let sql = "SELECT event, fingerprint, peer, rows FROM _audit WHERE principal = 'nurse'";
    let started =
        ["f1 ::1 2", "f2 ::1 2", "f2 10.0.0.1 2"].map(|rest| format!("query_started {rest}"));
    assert_eq!(run(&admin, sql, &[]), [&started[..], &["query_ended f1 ::1 4".into()]].concat());
    let sql = "SELECT subject, peer, until_ns - timestamp_ns FROM _access \
               WHERE fingerprint = 'f1' AND first_offset < 2";
    assert_eq!(run(&admin, sql, &[]), ["ANN ::1 60000000000", "ann ::1 60000000000"]);
}

/// The trail says who attends which clinic, so reading it is recorded too, though not as an access.
#[test]
fn reading_the_trail_is_recorded() {
    let engine = clinic(small());
    let eve = client(&engine, "eve", 1, Role::Auditor);
    for _ in 0..2 {
        run(&eve, "SELECT count(*) FROM _audit", &[]);
        assert_eq!(run(&eve, "SELECT 1 FROM _access WHERE subject = ?", &["bob"]), [""; 0]);
    }
    let sql = "SELECT event, data ->> 'trail_tables', subjects FROM _audit WHERE principal = 'eve'";
    let expected = [r#"trail_read ["_audit"] -"#, r#"trail_read ["_access"] ["bob"]"#];
    assert_eq!(run(&root(&engine), sql, &[]), expected);
    let sql = "SELECT stream, subject, seen FROM _access WHERE principal = 'eve' ORDER BY id";
    assert_eq!(run(&root(&engine), sql, &[]), ["_audit - possible", "_access bob possible"]);
}

/// A caller's report must not be empty because the events that it read have no subject.
#[test]
fn events_without_a_subject_are_reported_by_caller() {
    let engine = clinic(small());
    add(&engine, "visits", vec![NewEvent::new(r#"{"mrn": 9}"#); 2]);
    for (name, condition) in [("scan", "id > 5"), ("field", "data ->> 'mrn' = 9 AND id > 5")] {
        let sql = format!("SELECT data FROM visits WHERE {condition}");
        client(&engine, name, 1, Role::Reader).query(&sql).unwrap();
        let sql = "SELECT subject, stream, events, first_offset FROM _access WHERE principal = ?";
        assert_eq!(run(&root(&engine), sql, &[name]), ["- visits 2 6"]);
    }
}

/// An auditor can tell a subject that nobody has seen from one that has no events.
#[test]
fn the_inventory_lists_stored_subjects() {
    let engine = clinic(small());
    let event = EventBatch::from_events([NewEvent::new("{}").subject("bob")]).unwrap();
    writer(&engine).append_with(writer(&engine).stream("mail"), ANY, &event, NO_KEY).unwrap();
    let sql = "SELECT subject, stream, seen, events, data_class FROM _access \
               WHERE subject IN ('bob', 'bob ') AND inventory = 1";
    let expected = ["bob labs stored 1 PHI", "bob mail stored 1 NonPHI", "bob visits stored 1 PHI"];
    assert_eq!(run(&client(&engine, "eve", 1, Role::Auditor), sql, &[]), expected);
}

/// An auditor finds every spelling of a subject, and that is no access to their events.
#[test]
fn the_inventory_lists_similar_spellings() {
    let engine = clinic(small());
    let subjects = [" a nn", "anne", "ÖRS", "örs"];
    add(&engine, "notes", subjects.map(|subject| NewEvent::new("{}").subject(subject)).into());
    let eve = client(&engine, "eve", 1, Role::Auditor);
    let sql = "SELECT DISTINCT similar_to, subject FROM _access \
               WHERE similar_to IN (?, ?, ?) ORDER BY subject";
    let expected = ["Ann  a nn", "Ann ANN", "Ann ann", "ö rs ÖRS", "ö rs örs"];
    assert_eq!(run(&eve, sql, &["Ann", "ö rs", "nobody"]), expected);
    let accesses = "SELECT count(*) FROM _access WHERE subject IN ('ann', 'ANN', 'örs')";
    assert_eq!(run(&eve, accesses, &[]), ["0"]);
}
