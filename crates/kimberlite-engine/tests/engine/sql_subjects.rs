//! Joins by subject, and lookups that read only parts of blocks.

use std::sync::Arc;

use kimberlite_engine::sql::{QueryLimits, TemporarySpace};
use kimberlite_log::FaultyDisk;
use kimberlite_wire::*;

use crate::audit_subjects::run;
use crate::sql_index::{Random, append, damage, on};
use crate::sql_support::{FakeSnapshot, FakeTable, query_within, without_timeout};
use crate::support::*;

/// `{…}` marks the condition that is either given to the table or hidden from it.
const JOINS: [&str; 10] = [
    "SELECT p.id, v.id FROM patients p CROSS JOIN $v v \
     ON {v.subject = p.subject AND v.time_ns > p.time_ns}",
    "SELECT p.id, v.id, v.data, v.text, v.type, v.time, v.written_by, v.data ->> 'n' \
     FROM patients p CROSS JOIN $v v ON {v.subject = p.subject}",
    "SELECT p.id, v.id FROM patients p LEFT JOIN $v v ON {v.subject = p.subject AND v.type = 'a'}",
    "SELECT p.id, v.id FROM patients p FULL JOIN $v v ON {v.subject = p.subject}",
    "SELECT p.id, v.id FROM patients p CROSS JOIN $v v ON {v.subject = p.subject COLLATE NOCASE}",
    "SELECT p.id, v.id FROM patients p CROSS JOIN $v v ON {v.subject = p.id}",
    "SELECT p.id, v.id FROM patients p CROSS JOIN $v v ON {v.subject = p.subject AND v.id > 150}",
    "SELECT p.id, v.id FROM patients p CROSS JOIN $v v \
     ON {v.subject = p.subject AND v.timestamp_ns < p.timestamp_ns AND v.id >= p.id / 40 * 99}",
    "SELECT (SELECT v.id FROM $v v WHERE {v.subject = p.subject AND v.id < 300 - p.id} \
     ORDER BY v.id DESC LIMIT 1) FROM patients p",
    "SELECT (SELECT group_concat(v.id) FROM $v v WHERE {v.subject = p.subject}) FROM patients p",
];

fn random_event(random: &mut Random) -> NewEvent {
    let data = random.of(&[r#"{"n":1}"#, r#"{"n":"a\n"}"#, r#"{"n":[2]}"#, "{n:3}", "{}", "?"]);
    let subject = match random.below(3) {
        0 => random.of(&["", "PAT/1", "pat/1 ", "x", "X", "70", "070", "7e1"]).to_string(),
        _ => format!("pat/{}", random.below(20)),
    };
    let event = NewEvent::new(format!("{data:0$}", random.below(1000))).subject(subject);
    event.event_type(random.of(&["", "a", "b"])).time_ns(random.below(1 << 31) as i64)
}

/// A join switches from the index to a hash table without changing its rows or their order.
#[test] // slow
fn joins_return_what_nested_scans_return() {
    for seed in 0..u64::from(rounds(1, 20)) {
        let (ours, mut random) = (writer(&memory()), Random(seed));
        for round in 0..8 {
            for (stream, count) in [("patients", 10), ("visits", [60, 15][round % 2])] {
                let events: Vec<_> = (0..count).map(|_| random_event(&mut random)).collect();
                append(&ours, ours.stream(stream), &events);
            }
        }
        let across = "SELECT p.id, v.stream, v.id FROM _events p CROSS JOIN _events v ON \
            {v.subject = p.subject AND v.position > p.position AND v.stream = p.stream} \
            WHERE p.id < 50";
        let joins =
            JOINS.iter().flat_map(|sql| ["visits", "_events"].map(|v| sql.replace("$v", v)));
        for sql in joins.chain([across.to_string()]) {
            let scanned = ours.query(&sql.replace('{', "CASE WHEN ").replace('}', " THEN 1 END"));
            let scanned = scanned.unwrap_or_else(|error| panic!("{sql}: {error}"));
            assert!(!scanned.is_empty(), "{sql}");
            assert!(ours.query(&sql.replace(['{', '}'], "")) == Ok(scanned), "seed {seed}: {sql}");
        }
    }
}

/// Blocks of 50 events of 2,000 bytes, with one event for each subject.
fn fake_table(name: &str, blocks: u64) -> FakeTable {
    let mut table = FakeTable::new(name, DataClass::NonPhi, &[]);
    for block in 0..blocks {
        let event = |n| NewEvent::new(format!("{:<2000}", block * n)).subject(format!("p/{n}"));
        let batch = EventBatch::from_events((0..50).map(event).collect::<Vec<_>>()).unwrap();
        table.push_block(block, batch.count(), batch.payload());
    }
    table
}

/// A join reads the inner stream only a few times, even if it exceeds the query's memory. Without
/// enough temporary space it reads more, but still succeeds.
#[test]
fn joins_stay_within_their_limits() {
    let directory = tempfile::tempdir().unwrap();
    let sql = "SELECT count(*), sum(CAST(v.text AS INTEGER)) \
        FROM patients p CROSS JOIN visits v ON v.subject = p.subject";
    for (memory_mib, temporary_bytes, is_linear) in
        [(64, None, true), (3, Some(1 << 30), true), (3, Some(1), false), (3, None, false)]
    {
        let snapshot = FakeSnapshot::of(vec![fake_table("visits", 40), fake_table("patients", 1)]);
        let space = temporary_bytes.map(|bytes| TemporarySpace::new(directory.path(), bytes));
        let (memory_bytes, temporary) = (memory_mib << 20, space.as_ref().map(Arc::clone));
        let limits = QueryLimits { memory_bytes, temporary, ..without_timeout() };
        let sum = (0..40).sum::<i64>() * (0..50).sum::<i64>();
        let rows = query_within(&snapshot, sql, &[], &limits).unwrap();
        assert_eq!(rows, [[Value::Int64(2000), Value::Int64(sum)]]);
        let scans = snapshot.tables[0].loaded_blocks() / 40;
        assert_eq!(scans <= 6, is_linear, "{scans} scans with {limits:?}");
        assert!(space.is_none_or(|space| space.used() == 0));
    }
}

/// A block that was verified once is read in parts, and every part is verified again.
#[test] // slow
fn partial_reads_detect_corruption() {
    let disk = FaultyDisk::new(1);
    let ours = writer(&open(on(&disk, 1 << 20)));
    let event = |n: u32| {
        let event = NewEvent::new(format!("<{n}>{:500}", "")).subject(format!("p/{n}"));
        event.event_id(format!("id-{n}{:>100}", "."))
    };
    append(&ours, ours.stream("visits"), &(0..200).map(event).collect::<Vec<_>>());
    let columns = "id, timestamp_ns, data, type, subject, event_id, written_by";
    let all = ours.query(&format!("SELECT {columns} FROM visits")).unwrap();
    let find = |columns: &str, n: usize| {
        ours.query(&format!("SELECT {columns} FROM visits WHERE subject = 'p/{n}'"))
    };
    for n in (0..10).chain(195..200) {
        assert_eq!(find(columns, n).unwrap(), all[n..=n]);
    }
    for (bytes, column, n) in
        [("<90>", "data", 90), ("id-150", "event_id", 150), ("p/77", "id", 77)]
    {
        assert_eq!(find("data", 5).unwrap(), [&all[5][2..3]]);
        damage(&disk, bytes);
        assert_eq!(code(find(column, n)), ErrorCode::Corruption, "{column}");
    }
}

/// Lookups by offset return what a scan returns, and read and verify only the pages they need.
#[test] // slow
fn lookups_by_offset_read_blocks_in_part() {
    let (disk, mut random) = (FaultyDisk::new(1), Random(1));
    let ours = writer(&open(on(&disk, 1 << 20)));
    for count in [100, 2, 100] {
        let events: Vec<_> = (0..count).map(|_| random_event(&mut random)).collect();
        append(&ours, ours.stream("visits"), &events);
    }
    let plain: Vec<_> = (202..300).map(|n| NewEvent::new(format!("<{n}>{:500}", ""))).collect();
    append(&ours, ours.stream("visits"), &plain);
    let select =
        "SELECT v.id, v.timestamp_ns, v.data, v.type, v.subject, v.time, v.written_by FROM";
    let query = |from: &str| ours.query(&format!("{select} {from}"));
    let all = query("visits v").unwrap();
    for id in (0..40).map(|_| random.below(300)).chain([0, 99, 100, 102, 299]) {
        assert_eq!(query(&format!("visits v WHERE id = {id}")).unwrap(), all[id..=id]);
        assert_eq!(query(&format!("_events v WHERE id = {id}")).unwrap(), all[id..=id]);
    }
    for step in [1, 77] {
        let joined = query(&format!("visits p CROSS JOIN visits v ON v.id = p.id * {step} % 300"));
        assert!(joined.unwrap().iter().eq((0..300).map(|id| &all[id * step % 300])));
    }
    damage(&disk, "<250>");
    assert_eq!(query("visits v WHERE id = 210").unwrap(), all[210..=210]);
    assert_eq!(code(query("visits v WHERE id = 250")), ErrorCode::Corruption);
}

/// Corruption in a block that none of a join's subjects is in does not fail the join.
#[test]
fn a_join_ignores_corruption_that_it_does_not_need() {
    let disk = FaultyDisk::new(1);
    let ours = writer(&open(on(&disk, 1 << 20)));
    let event = |subject| NewEvent::new(format!("<{subject}>{:40000}", "")).subject(subject);
    ["a", "b", "a"].iter().for_each(|s| append(&ours, ours.stream("visits"), &[event(*s)]));
    append(&ours, ours.stream("patients"), &vec![NewEvent::new("").subject("a"); 30]);
    let sql = "SELECT count(*) FROM patients p CROSS JOIN visits v ON v.subject = p.subject";
    assert_eq!(ours.count(sql), 60);
    damage(&disk, "<b>");
    assert_eq!(ours.count(sql), 60);
}

/// A repeated statement follows its string parameters, whether or not it can be cached.
#[test]
fn repeated_statements_use_each_runs_strings() {
    let ours = writer(&memory());
    let event = |data: &str, subject: &str| NewEvent::new(data).subject(subject).time_ns(0);
    let events = [event(r#"{"a":1}"#, "a"), event(r#"{"b":7}"#, "b"), event("{}", "1969-01-01")];
    append(&ours, ours.stream("visits"), &events);
    for (condition, runs) in [
        ("subject = ?", [("a", "0"), ("1969-01-01", "2")]),
        ("subject IN (?, 'b')", [("7", "1"), ("a", "0 1")]),
        ("subject = ?1 AND data ->> ?1", [("a", "0"), ("b", "1")]),
        ("data ->> 'b' = ?", [("x", ""), ("7", "1")]),
        ("? BETWEEN subject AND time", [("1971-01-01", ""), ("1969-01-01", "2")]),
    ] {
        for (string, expected) in runs.repeat(2) {
            let ids = run(&ours, &format!("SELECT id FROM visits WHERE {condition}"), &[string]);
            assert_eq!(ids.join(" "), expected, "{condition} with {string}");
        }
    }
}
