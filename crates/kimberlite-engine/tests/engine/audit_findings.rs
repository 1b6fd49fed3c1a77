//! The audit trail says what was searched, and has what was found only in erasable form.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Wake, Waker};

use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_testbed::wait_until;
use kimberlite_wire::*;
use proptest::prelude::Rng;
use proptest::test_runner::{RngAlgorithm, TestRng};

use crate::audit_subjects::{filter, read_filtered, run, statement};
use crate::support::*;

const PATIENTS: u64 = 12;
const SECOND_NS: u64 = 1_000_000_000;

/// Each returns pairs of a stream's name and an offset, if it returns events at all. `{a}` and
/// `{b}` are subjects, `{n}` is an offset, and `{hit}` holds for the events of positive patients.
const STATEMENTS: [&str; 44] = [
    "SELECT count(*) FROM positive",
    "SELECT 'labs', id FROM labs WHERE {hit}",
    "SELECT 'labs', id FROM labs WHERE {hit} AND subject = {a}",
    "SELECT 'labs', id FROM labs WHERE {hit} AND id >= {n} LIMIT 1",
    "SELECT 'labs', id FROM labs WHERE {hit} ORDER BY id DESC LIMIT 1",
    "SELECT 'labs', id FROM labs WHERE {hit} AND id IN (1, 3, 5, 7, {n}) LIMIT 1",
    "SELECT 'labs', id FROM labs WHERE {hit} AND subject IN ({a}, {b}) LIMIT 1",
    "SELECT 'labs', id FROM labs WHERE (subject = {a} AND {hit}) OR subject = {b} LIMIT 1",
    "SELECT 'labs', min(id) FROM labs WHERE {hit}",
    "SELECT 'labs', max(id) FROM labs WHERE {hit}",
    "SELECT EXISTS (SELECT 1 FROM labs WHERE {hit})",
    "SELECT DISTINCT type FROM labs LIMIT 2",
    "SELECT type FROM (SELECT type FROM labs LIMIT 99) WHERE type = 'positive' LIMIT 1",
    "SELECT abs(-9223372036854775807 - ({hit})) FROM labs LIMIT 99",
    "SELECT 'visits', v.id FROM positive p JOIN visits v USING (subject)",
    "SELECT 'visits', v.id FROM positive p JOIN visits v ON v.id = p.lab",
    "SELECT 'visits', v.id FROM positive p JOIN visits v USING (subject) WHERE p.subject = {a}",
    "SELECT 'visits', v.id FROM positive p JOIN visits v USING (subject) \
     WHERE v.subject IN ({a}, {b})",
    "SELECT 'visits', v.id FROM positive p CROSS JOIN visits v ON v.subject = p.subject \
     AND v.subject IN ({a}, {b})",
    "SELECT 'visits', v.id FROM positive p CROSS JOIN visits v ON v.id = p.lab AND v.subject = {a}",
    "SELECT 'visits', v.id FROM positive p JOIN visits v ON v.subject = p.partner \
     WHERE p.subject = {a}",
    "SELECT 'visits', v.id FROM positive p JOIN visits v ON v.timestamp > p.timestamp + 12",
    "SELECT 'visits', id FROM visits WHERE subject IN (SELECT subject FROM positive)",
    "SELECT 'visits', id FROM visits WHERE subject IN (SELECT subject FROM positive) \
     AND subject IN ({a}, {b})",
    "SELECT 'visits', id FROM visits WHERE subject = (SELECT max(subject) FROM positive)",
    "SELECT 'visits', id FROM visits WHERE id > (SELECT min(lab) FROM positive)",
    "SELECT 'visits', id FROM visits LIMIT 1 OFFSET (SELECT total(id) % 9 FROM mail WHERE {hit})",
    "SELECT 'visits', id FROM visits WHERE subject IN (SELECT subject FROM mail WHERE {hit})",
    "WITH m AS (SELECT subject FROM mail WHERE {hit}) \
     SELECT 'visits', id FROM m JOIN visits USING (subject)",
    "WITH v AS (SELECT subject, id FROM visits) SELECT 'visits', x.id, 'visits', y.id \
     FROM positive p JOIN v x USING (subject) JOIN v y USING (subject) WHERE p.subject = {a}",
    "WITH RECURSIVE r(s) AS (SELECT {a} UNION SELECT partner FROM r JOIN positive ON subject = s) \
     SELECT 'visits', id FROM r JOIN visits ON subject = s",
    "WITH l(s) AS (VALUES ({a}), ({b})) SELECT 'visits', v.id FROM l \
     JOIN positive p ON p.subject = s JOIN visits v ON v.subject = p.subject",
    "SELECT 'labs', lab FROM json_each(json_array({a}, {b})) JOIN positive ON subject = value \
     LIMIT 1",
    "SELECT 'visits', (SELECT max(id) FROM visits v WHERE v.subject = p.subject) FROM positive p \
     WHERE p.subject IN ({a}, {b})",
    "SELECT 'visits', (SELECT max(id) FROM visits WHERE subject = {b}) FROM positive \
     WHERE subject = {a}",
    "SELECT 'visits', g.last FROM positive p JOIN (SELECT subject, max(id) AS last FROM visits \
     GROUP BY subject) g USING (subject) WHERE p.subject = {a}",
    "SELECT 'labs', lab FROM positive UNION ALL SELECT 'visits', id FROM visits LIMIT 2",
    "SELECT stream, id FROM _events WHERE {hit} AND stream LIKE 'chart%'",
    "SELECT stream, id FROM _events WHERE {hit} AND stream <> 'mail' ORDER BY position LIMIT 1",
    "SELECT e.stream, e.id FROM positive p JOIN _events e ON e.stream = 'chart' || p.lab",
    "SELECT e.stream, e.id FROM positive p JOIN _events e USING (subject) WHERE stream <> 'mail'",
    "SELECT stream, id FROM _events WHERE stream <> 'mail' \
     AND position = (SELECT min(position) FROM _events WHERE {hit})",
    "SELECT count(*) FROM positive JOIN _access USING (subject)",
    "SELECT count(*) FROM _access WHERE subject IN (SELECT subject FROM mail WHERE {hit})",
];

/// Each patient has one event in `labs`, `visits`, a chart of their own, and `mail`, which is not
/// PHI. The bits of `positive` are the patients whose events match.
fn clinic(positive: u64, options: EngineOptions) -> (Engine, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock(AtomicU64::new(1_740_000_000 * SECOND_NS)));
    let engine = open(EngineOptions { clock: clock.clone(), ..options });
    for name in ["labs", "visits", "mail", "chart"] {
        (0..PATIENTS).for_each(|n| add(&engine, &clock, name, n, positive >> n & 1 == 1));
    }
    let view = "SELECT subject, id AS lab, timestamp, data ->> 'partner' AS partner FROM labs \
                WHERE data ->> 'result' = 'positive'";
    root(&engine).set_view("positive", view, "").unwrap();
    (engine, clock)
}

fn add(engine: &Engine, clock: &ManualClock, name: &str, n: u64, is_positive: bool) {
    let class = if name == "mail" { DataClass::NonPhi } else { DataClass::Phi };
    let name = if name == "chart" { format!("chart{n}") } else { name.into() };
    let stream = writer(engine).create_stream(&name, class).unwrap().stream_id;
    let result = if is_positive { "positive" } else { "negative" };
    let data = format!(r#"{{"result":"{result}","partner":"p/{}"}}"#, (n + 1) % PATIENTS);
    let event = NewEvent::new(data).subject(format!("p/{n}")).event_type(result);
    clock.0.fetch_add(SECOND_NS, Ordering::SeqCst);
    let batch = EventBatch::from_events([event]).unwrap();
    writer(engine).append_with(stream, ANY, &batch, NO_KEY).unwrap();
}

/// A principal's records, without times, row counts and the links between the records of a window.
fn records(engine: &Engine, principal: &str) -> Vec<String> {
    let sql = "SELECT json_remove(text, '$.rows', '$.events', '$.position', '$.params_sha256', \
               '$.until_ns', '$.from_ns') FROM _audit \
               WHERE principal = ? AND event <> 'query_ended'";
    run(&root(engine), sql, &[principal])
}

fn reported(engine: &Engine, principal: &str) -> BTreeSet<String> {
    let sql = "SELECT stream, subject FROM _access WHERE principal = ?";
    run(&root(engine), sql, &[principal]).into_iter().collect()
}

/// Runs a statement, and checks that the report has every event that it has returned.
fn query(engine: &Engine, principal: &str, sql: &str) {
    let rows = match client(engine, principal, 1, Role::Admin).query(sql) {
        Err(error) if error.detail.contains("overflow") => Vec::new(),
        result => result.unwrap_or_else(|error| panic!("{sql}: {error}")),
    };
    let reported = reported(engine, principal);
    for pair in rows.iter().flat_map(|row| row.chunks(2)) {
        let [Value::String(stream), Value::Int64(id)] = pair else { continue };
        let patient = stream.strip_prefix("chart").map_or(id.to_string(), str::to_string);
        assert!(reported.contains(&format!("{stream} p/{patient}")), "{sql}: {pair:?}");
    }
}

/// Databases that differ only in which patients match write the same records, with and without an
/// index, and their reports have every event that was returned.
#[test] // slow
fn records_do_not_depend_on_who_matches() {
    for seed in 0..rounds(4, 200) {
        let mut random = TestRng::from_seed(RngAlgorithm::ChaCha, &seed.to_le_bytes().repeat(8));
        let mut below = |end: u64| random.next_u64() % end;
        let first = below(1 << PATIENTS);
        let clinics = [first, !first, below(1 << PATIENTS), 0].map(|it| clinic(it, small()).0);
        for engine in clinics.iter().filter(|_| seed % 2 == 0) {
            root(engine).set_index("*", "result", false).unwrap();
            root(engine).wait_for_indexes();
        }
        for (number, template) in STATEMENTS.iter().enumerate() {
            let [a, b, n] = [(); 3].map(|()| below(PATIENTS));
            let hit = if seed % 4 == 3 { "type" } else { "data ->> 'result'" };
            let sql = template.replace("{a}", &format!("'p/{a}'")).replace("{n}", &n.to_string());
            let sql = sql.replace("{b}", &format!("'p/{b}'"));
            let sql = sql.replace("{hit}", &format!("{hit} = 'positive'"));
            let name = format!("analyst-{number}");
            let written = clinics.each_ref().map(|engine| {
                query(engine, &name, &sql);
                records(engine, &name)
            });
            assert_eq!(written[0].len(), 1, "seed {seed}: {sql}");
            written.iter().for_each(|other| assert_eq!(*other, written[0], "seed {seed}: {sql}"));
        }
    }
}

/// The caller's own values narrow a report. Those that it marks as found are not readable in `_audit`.
#[test]
fn supplied_values_narrow_the_report() {
    let (engine, _) = clinic(0b110, small());
    root(&engine).set_index("labs", "result", false).unwrap();
    root(&engine).wait_for_indexes();
    let list = "(VALUES ('p/1'), ('p/5'))";
    for (number, (sql, events)) in [
        ("SELECT lab FROM positive WHERE subject = 'p/5'".to_string(), 1),
        (format!("SELECT lab FROM {list} JOIN positive ON subject = column1"), 2),
        ("SELECT lab FROM json_each('[\"p/1\"]') JOIN positive ON subject = value".into(), 1),
        (format!("WITH l(s) AS {list} SELECT lab FROM positive WHERE subject IN l"), 2),
        (format!("SELECT (SELECT max(data) FROM labs WHERE subject = column1) FROM {list}"), 2),
        (STATEMENTS[16].replace("{a}", "'p/1'"), 2),
        (STATEMENTS[33].replace("{a}", "'p/1'").replace("{b}", "'p/5'"), 4),
        ("SELECT subject AS s FROM labs WHERE s = 'p/1'".into(), 1),
        (
            "SELECT * FROM (SELECT subject FROM labs UNION ALL SELECT subject FROM visits) \
          WHERE subject = 'p/1'"
                .into(),
            2,
        ),
        ("SELECT lab FROM positive WHERE lab BETWEEN 2 AND 4".into(), 3),
        ("SELECT data FROM labs WHERE id > 3 LIMIT 2".into(), 2),
        ("SELECT max(id) FROM labs".into(), 1),
        ("SELECT data FROM labs WHERE subject = 'p/1'/*found*/".into(), 1),
        ("SELECT data FROM labs WHERE subject = 'p/5'/*found*/ AND id < 3".into(), 0),
        ("SELECT data FROM labs WHERE timestamp < '2025-02-19T21:20:03Z'".into(), 2),
        ("SELECT data FROM labs WHERE timestamp < '2025-02-19T21:20:03Z'/*found*/".into(), 2),
        // Only the LIMIT ends this list.
        (
            "WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n) \
          SELECT data FROM n CROSS JOIN labs ON id = i % 3 LIMIT 2"
                .into(),
            3,
        ),
    ]
    .into_iter()
    .enumerate()
    {
        let name = format!("user-{number}");
        query(&engine, &name, &sql);
        assert_eq!(reported(&engine, &name).len(), events, "{sql}");
    }
    let joiner = client(&engine, "joiner", 1, Role::Reader);
    for (key, mark) in [("p/1", "/*found*/"), ("p/2", "\n /* FOUND */")] {
        run(&joiner, &format!("SELECT data FROM labs WHERE subject = ?{mark}"), &[key]);
    }
    assert!(!records(&engine, "joiner").concat().contains("p/"));
    assert_eq!(reported(&engine, "joiner"), ["labs p/1", "labs p/2"].map(String::from).into());
}

/// The findings of a statement cover every event that it returns.
#[test]
fn found_values_hide_no_access() {
    let (engine, _) = clinic(0b0110_0110, small());
    for (number, template) in STATEMENTS.iter().enumerate() {
        let sql = template.replace("{a}", "'p/1'/*found*/").replace("{b}", "'p/5'/*found*/");
        let sql = sql.replace("{n}", "2/*found*/");
        let sql = sql.replace("{hit}", "data ->> 'result' = 'positive'/*found*/");
        query(&engine, &format!("analyst-{number}"), &sql);
    }
}

/// Neither the offsets nor the streams of the events that a search by type delivers are recorded.
#[test]
fn searches_by_type_do_not_record_their_matches() {
    let written = [0b0000_0110, 0b1010_0000].map(|positive: u64| {
        let directory = tempfile::tempdir().unwrap();
        let options = || EngineOptions::folder(directory.path());
        let (engine, clock) = clinic(positive, options());
        let user = client(&engine, "user", 1, Role::Reader);
        let typed = || filter(&["positive"], &[]);
        let stream_id = user.id_of("labs").unwrap();
        read_filtered(&user, stream_id, typed());
        let (before_offset, filter) = (u64::MAX, typed());
        let back = ReadBackwardsRequest {
            stream_id,
            before_offset,
            max_events: 1,
            filter,
            ..Default::default()
        };
        let response = client(&engine, "back", 1, Role::Reader).call(Request::ReadBackwards(back));
        drain(response.unwrap().payload.unwrap(), 1 << 18).unwrap();
        // A client resumes at its last match.
        let resumed = ReadFilteredRequest {
            stream_id,
            from_offset: positive.trailing_zeros().into(),
            filter: typed(),
            max_events: 1,
            ..Default::default()
        };
        let response =
            client(&engine, "tail", 1, Role::Reader).call(Request::ReadFiltered(resumed));
        drain(response.unwrap().payload.unwrap(), 1 << 18).unwrap();
        let follow = Request::Follow(FollowRequest { filter: typed(), ..Default::default() });
        let response = client(&engine, "worker", 1, Role::Reader).call(follow);
        let mut payload = response.unwrap().payload.unwrap();
        next_chunk(&mut *payload, 1 << 20).unwrap().unwrap();
        // The next match needs another record, which does not repeat the earlier events.
        clock.0.fetch_add(3_600 * SECOND_NS, Ordering::SeqCst);
        add(&engine, &clock, "chart", 20 + u64::from(positive.trailing_zeros()), true);
        while records(&engine, "worker").len() < 2 {
            next_chunk(&mut *payload, 1 << 20).unwrap().unwrap();
        }
        let sql = "SELECT count(*), count(DISTINCT stream || subject), min(seen) FROM _access \
                   WHERE principal = ?";
        assert_eq!(run(&root(&engine), sql, &["worker"]), ["7 7 possible"]);
        assert_eq!(run(&root(&engine), sql, &["user"]), ["2 2 possible"]);
        drop((payload, user));
        engine.close();
        drop(engine);
        let engine = open(options());
        ["user", "back", "tail", "worker"].map(|name| records(&engine, name))
    });
    assert_eq!(written[0], written[1]);
}

/// A search for one patient's events of a type leaves the same records, whether or not it matches.
#[test]
fn searches_by_subject_and_type_do_not_record_whether_they_match() {
    let written = [0b10, 0].map(|positive: u64| {
        let directory = tempfile::tempdir().unwrap();
        let options = || EngineOptions {
            audit_window_ms: 3_600_000,
            ..EngineOptions::folder(directory.path())
        };
        let (engine, clock) = clinic(positive, options());
        let wanted = || filter(&["positive"], &["p/1"]);
        let user = client(&engine, "user", 1, Role::Reader);
        let labs = user.id_of("labs").unwrap();
        // A client that has got a match reads the next page.
        (0..=positive).for_each(|_| read_filtered(&user, labs, wanted()));
        // These lists are too long to be recorded.
        let padding = || (0..150).map(|number| format!("{number:040}"));
        let mut many_types = wanted();
        many_types.types.extend(padding());
        let mut many_subjects = wanted();
        many_subjects.subjects.extend(padding());
        read_filtered(&client(&engine, "types", 1, Role::Reader), labs, many_types);
        read_filtered(&client(&engine, "subjects", 1, Role::Reader), labs, many_subjects);
        let follow = |name, stream_id, stream_prefix: &str| {
            let filter = EventFilter { stream_prefix: stream_prefix.into(), ..wanted() };
            let request =
                Request::Follow(FollowRequest { stream_id, filter, ..Default::default() });
            let response = client(&engine, name, 1, Role::Reader).call(request);
            let mut payload = response.unwrap().payload.unwrap();
            next_chunk(&mut *payload, 1 << 20).unwrap().unwrap();
            payload
        };
        let mut payloads = [follow("one", labs, ""), follow("all", 0, "")];
        drop(follow("mailer", 0, "mail"));
        // Once the log has passed a record, the next one is written with or without a match.
        clock.0.fetch_add(7_200 * SECOND_NS, Ordering::SeqCst);
        add(&engine, &clock, "labs", 1, positive != 0);
        for (payload, name) in payloads.iter_mut().zip(["one", "all"]) {
            while records(&engine, name).len() < 2 {
                next_chunk(&mut **payload, 1 << 20).unwrap().unwrap();
            }
        }
        let sql = "SELECT DISTINCT principal, seen FROM _access \
                   WHERE subject = 'p/1' AND stream = 'labs' ORDER BY 1";
        let expected =
            ["all", "one", "subjects", "types", "user"].map(|it| format!("{it} possible"));
        assert!(positive == 0 || run(&root(&engine), sql, &[]) == expected);
        drop((payloads, user));
        engine.close();
        drop(engine);
        let engine = open(options());
        let sql = "SELECT text FROM _audit WHERE principal = ?";
        ["user", "types", "subjects", "one", "all", "mailer"]
            .map(|name| run(&root(&engine), sql, &[name]))
    });
    assert_eq!(written[0], written[1]);
    assert_eq!(written[0].each_ref().map(Vec::len), [1, 1, 1, 2, 2, 0]);
}

/// An idle subscription renews its record by time, so that no match has to trigger a record.
#[test] // slow
fn a_subscription_by_subject_and_type_renews_its_record_while_idle() {
    let (engine, _) = clinic(0, EngineOptions { audit_window_ms: 0, ..small() });
    let filter = filter(&["positive"], &["p/1"]);
    let request = Request::Follow(FollowRequest { filter, ..Default::default() });
    let response = client(&engine, "worker", 1, Role::Reader).call(request);
    let mut payload = response.unwrap().payload.unwrap();
    struct Woken(AtomicBool);
    impl Wake for Woken {
        fn wake(self: Arc<Woken>) {
            self.0.store(true, Ordering::SeqCst);
        }
    }
    let woken = Arc::new(Woken(AtomicBool::new(true)));
    let waker = Waker::from(woken.clone());
    let mut context = Context::from_waker(&waker);
    while records(&engine, "worker").len() < 3 {
        wait_until("a wakeup", || woken.0.swap(false, Ordering::SeqCst));
        while payload.poll_chunk(&mut context, 1 << 20).is_ready() {}
    }
}

/// The guide's statement lists the records in which a released commit may have stored findings,
/// and none of those that are written now.
#[test]
fn earlier_records_with_findings_can_be_listed() {
    let (engine, _) = clinic(0b110, small());
    query(&engine, "analyst", "SELECT lab FROM positive WHERE subject = 'p/1' AND lab < 5");
    query(&engine, "analyst", "SELECT id FROM _access WHERE subject = 'p/1'");
    read_filtered(&root(&engine), root(&engine).id_of("labs").unwrap(), filter(&["positive"], &[]));
    let sql = statement("SELECT id, timestamp, principal, sql");
    assert_eq!(run(&root(&engine), sql, &[]), [""; 0]);
    // These are the same records as earlier releases wrote them.
    let earlier = "(SELECT id, timestamp, principal, sql, event, json_remove(text, '$.searched') \
                   AS text FROM _audit)";
    assert_eq!(run(&root(&engine), &sql.replace("_audit", earlier), &[]).len(), 3);
}
