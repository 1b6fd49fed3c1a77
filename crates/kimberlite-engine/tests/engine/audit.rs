//! The records in `_audit`, and that health data is readable only after they are written.

use kimberlite_engine::{Engine, EngineOptions, Storage};
use kimberlite_log::{DiskFault, FaultyDisk};
use kimberlite_testbed::wait_until;
use kimberlite_wire::*;
use serde_json::Value as Json;
use std::sync::Arc;
use std::time::Duration;

use crate::support::*;

fn named<'a>(records: &'a [Json], event: &str) -> Vec<&'a Json> {
    records.iter().filter(|record| record["event"] == event).collect()
}

fn phi(writer: &Client, name: &str) -> u64 {
    let stream = writer.create_stream(name, DataClass::Phi).unwrap().stream_id;
    writer.append(stream, &[b"one", b"two", b"three"]).unwrap();
    stream
}

/// A read of health data is recorded with the principal, the operation and the range of offsets.
/// Repeats within the window add no record; other principals and other streams get their own.
#[test]
fn reads_of_health_data_are_recorded() {
    let engine = memory();
    let writer = writer(&engine);
    let admin = client(&engine, "ann", 1, Role::Admin);
    let (stream, other) = (phi(&writer, "Vitals"), phi(&writer, "notes"));
    assert!(admin.audited().is_empty());
    for _ in 0..5 {
        writer.read_all(stream, 1).unwrap();
    }
    let records = admin.audited();
    assert_eq!(records.len(), 1);
    let record = &records[0];
    assert_eq!(record["event"], "access_started");
    assert_eq!(record["principal"], "writer");
    assert_eq!(record["operation"], "read");
    assert_eq!((&record["stream"], &record["data_class"]), (&"Vitals".into(), &"PHI".into()));
    assert_eq!(record["stream_id"], stream);
    // The first event was not requested, but is in the same block.
    assert_eq!((&record["from_offset"], &record["end_offset"]), (&1.into(), &3.into()));
    assert_eq!((&record["sent_from"], &record["sent_end"]), (&0.into(), &3.into()));

    client(&engine, "bob", 1, Role::Reader).read_all(stream, 0).unwrap();
    writer.read_all(other, 0).unwrap();
    assert_eq!(named(&admin.audited(), "access_started").len(), 3);
}

/// A read beyond the recorded offsets adds a record before it returns events. A read within them,
/// whether one record or several cover it, adds none.
#[test]
fn reads_beyond_the_recorded_range_are_recorded() {
    let engine = memory();
    let writer = writer(&engine);
    let admin = client(&engine, "ann", 1, Role::Admin);
    let stream = phi(&writer, "vitals");
    writer.append(stream, &[b"four", b"five", b"six"]).unwrap();
    let ranges = || -> Vec<(Json, Json)> {
        let records = admin.audited();
        let started = named(&records, "access_started").into_iter();
        started.map(|r| (r["from_offset"].clone(), r["end_offset"].clone())).collect()
    };
    let read = |from_offset, max_events| {
        let request =
            ReadRequest { stream_id: stream, from_offset, max_events, ..Default::default() };
        writer.read(request).unwrap();
    };
    let mut expected: Vec<(Json, Json)> = Vec::new();
    // Offsets 0 to 2 are one block and 3 to 5 another. Records name the requested offsets.
    let steps = [
        ((4, 1), Some((4, 5))),
        ((4, 1), None),
        ((3, 9), Some((3, 6))),
        ((0, 3), Some((0, 3))),
        ((2, 1), None),
        // Two records together cover this range.
        ((1, 4), None),
        ((0, 99), None),
    ];
    for ((from, max_events), recorded) in steps {
        read(from, max_events);
        expected.extend(recorded.map(|(from, end)| (from.into(), end.into())));
        assert_eq!(ranges(), expected, "after {max_events} from {from}");
    }
    writer.append(stream, &[b"seven"]).unwrap();
    read(5, 9);
    expected.push((5.into(), 7.into()));
    assert_eq!(ranges(), expected);
    // A subscription has no end, so its record also covers a later one from a higher offset.
    for from in [2, 4] {
        writer.subscribe(stream, from).unwrap();
    }
    expected.push((2.into(), Json::Null));
    assert_eq!(ranges(), expected);
    // Other operations on the same events have their own records.
    writer.verify(stream).unwrap();
    expected.push((0.into(), 7.into()));
    assert_eq!(ranges(), expected);
}

/// Subscriptions and verifications are recorded as well. Empty reads and reads of other data
/// classes are not.
#[test]
fn only_access_to_health_data_is_recorded() {
    let engine = memory();
    let writer = writer(&engine);
    let admin = client(&engine, "ann", 1, Role::Admin);
    for (name, class) in [("a", DataClass::NonPhi), ("b", DataClass::Deidentified)] {
        let stream = writer.create_stream(name, class).unwrap().stream_id;
        writer.append(stream, &[b"x"]).unwrap();
        writer.read_all(stream, 0).unwrap();
        writer.verify(stream).unwrap();
        writer.subscribe(stream, 0).unwrap();
    }
    let empty = writer.create_stream("empty", DataClass::Phi).unwrap().stream_id;
    writer.read_all(empty, 0).unwrap();
    writer.query("SELECT count(*) FROM a, b").unwrap();
    writer.query("SELECT * FROM _streams").unwrap();
    assert!(admin.audited().is_empty());

    let (first, second) = (phi(&writer, "first"), phi(&writer, "second"));
    writer.subscribe(first, 2).unwrap();
    writer.verify(second).unwrap();
    let records = admin.audited();
    let operations: Vec<&Json> = records.iter().map(|record| &record["operation"]).collect();
    assert_eq!(operations, ["subscribe", "verify"]);
    assert_eq!((&records[0]["from_offset"], &records[0]["sent_from"]), (&2.into(), &0.into()));
}

/// A statement that reads health data is recorded with its text and its streams, without the values
/// of its parameters: once for each window and each set of parameters.
#[test]
fn statements_are_recorded() {
    let engine = memory();
    let writer = writer(&engine);
    let admin = client(&engine, "ann", 1, Role::Admin);
    phi(&writer, "vitals");
    writer.stream("plain");
    let sql = "SELECT count(*) FROM plain, vitals WHERE vitals.text = ?";
    for secret in ["one", "three", "one", "three"] {
        let params = vec![Value::String(secret.to_string())];
        let request = QueryRequest { sql: sql.to_string(), params, ..Default::default() };
        drain(writer.call(Request::Query(request)).unwrap().payload.unwrap(), 1000).unwrap();
    }
    let records = admin.audited();
    assert_eq!(records.len(), 2);
    assert_eq!((&records[0]["event"], &records[0]["sql"]), (&"query_started".into(), &sql.into()));
    assert_eq!(records[0]["sql_sha256"], records[1]["sql_sha256"]);
    assert_ne!(records[0]["params_sha256"], records[1]["params_sha256"]);
    assert_eq!(records[0]["params_sha256"].as_str().unwrap().len(), 64);
    let streams = records[0]["streams"].as_array().unwrap();
    assert_eq!(streams.len(), 2);
    assert!(streams.contains(&serde_json::json!({"stream": "vitals", "data_class": "PHI"})));
    assert!(records.iter().all(|record| !record.to_string().contains("three")));
    // Reading the audit trail is not audited.
    assert_eq!(admin.audited().len(), 2);
    // The record of a statement that reads one stream names it in the same field as other records.
    let (sql, params) = ("SELECT text FROM vitals WHERE id = ?".to_string(), vec![Value::Int64(7)]);
    let request = QueryRequest { sql, params, ..Default::default() };
    drain(writer.call(Request::Query(request)).unwrap().payload.unwrap(), 1000).unwrap();
    assert_eq!(
        (&records[0]["stream"], &admin.audited()[2]["stream"]),
        (&serde_json::Value::Null, &"vitals".into())
    );
}

/// No recorded hash confirms a parameter or the truncated end of a statement, even if the same
/// principal repeats the statement in the same database.
#[test]
fn hashes_confirm_no_guess() {
    let engine = open(EngineOptions { audit_window_ms: 0, ..small() });
    let admin = client(&engine, "ann", 1, Role::Admin);
    phi(&admin, "vitals");
    for name in ["Ada", "Ada", "Eve"] {
        let sql = format!("SELECT text FROM vitals WHERE text IN (?, {:5000}'{name}')", "");
        let params = vec![Value::String(name.to_string())];
        admin.ask(QueryRequest { sql, params, ..Default::default() }).unwrap();
    }
    let [first, right, wrong] = &admin.audited()[..] else { panic!("three records") };
    for (field, value) in first.as_object().unwrap() {
        assert_eq!(*value == right[field], *value == wrong[field], "{field}");
    }
}

/// A query of the past is recorded for its position alone.
#[test]
fn statements_about_the_past_are_recorded_separately() {
    let engine = memory();
    let writer = writer(&engine);
    let admin = client(&engine, "ann", 1, Role::Admin);
    let stream = phi(&writer, "vitals");
    let position = writer.append(stream, &[b"four"]).unwrap().position;
    writer.append(stream, &[b"five"]).unwrap();
    let sql = "SELECT text FROM vitals".to_string();
    let ask = |at_kind: AtKind, at| {
        let request =
            QueryRequest { sql: sql.clone(), at_kind: at_kind.number(), at, ..Default::default() };
        drain(writer.call(Request::Query(request)).unwrap().payload.unwrap(), 1000).unwrap();
    };
    for _ in 0..2 {
        ask(AtKind::Position, position);
        ask(AtKind::Now, 0);
        ask(AtKind::Position, position - 1);
    }
    let records = admin.audited();
    let recorded: Vec<_> = records.iter().map(|r| (&r["past"], &r["position"])).collect();
    let expected = [(true, position), (false, position + 1), (true, position - 1)];
    assert_eq!(recorded.len(), expected.len(), "{records:?}");
    for ((past, at), (is_past, position)) in recorded.into_iter().zip(expected) {
        assert_eq!((past, at.as_u64() >= Some(position)), (&is_past.into(), true));
    }
}

/// The end of a window records its totals, unless the first record already covers them.
#[test]
fn the_end_of_a_window_records_its_totals() {
    let folder = tempfile::tempdir().unwrap();
    let options = || EngineOptions {
        segment_bytes: 1 << 20,
        audit_window_ms: 3_600_000,
        ..EngineOptions::folder(folder.path())
    };
    let engine = open(options());
    let writer = writer(&engine);
    let (stream, once) = (phi(&writer, "vitals"), phi(&writer, "once"));
    writer.read_all(once, 0).unwrap();
    for from in [2, 0] {
        writer.read_all(stream, from).unwrap();
    }
    for _ in 0..3 {
        writer.query("SELECT count(*) FROM vitals").unwrap();
    }
    assert_eq!(take(&mut *writer.subscribe(once, 0).unwrap(), 3).len(), 3);
    // Closing ends the windows, in the order in which they began.
    engine.close();
    drop((writer, engine));
    let engine = open(options());
    let records = client(&engine, "ann", 1, Role::Admin).audited();
    let ended = named(&records, "access_ended");
    assert_eq!(ended.len(), 2, "{records:?}");
    assert_eq!((&ended[1]["operation"], &ended[1]["events"]), (&"subscribe".into(), &3.into()));
    assert_eq!((&ended[0]["calls"], &ended[0]["events"]), (&2.into(), &6.into()));
    assert_eq!(ended[0]["operation"], "read");
    assert_eq!((&ended[0]["first_offset"], &ended[0]["end_offset"]), (&0.into(), &3.into()));
    assert_eq!(
        (&ended[0]["stream"], &ended[0]["window_ms"]),
        (&"vitals".into(), &3_600_000.into())
    );
    let queries = named(&records, "query_ended");
    assert_eq!((queries.len(), &queries[0]["calls"]), (1, &3.into()));
    for hash in ["sql_sha256", "params_sha256"] {
        assert_eq!(queries[0][hash], named(&records, "query_started")[0][hash]);
    }
}

/// A window expires without a further read of its stream, and the next read opens a new one.
#[test]
fn windows_expire() {
    let engine = open(EngineOptions { audit_window_ms: 200, ..small() });
    let writer = writer(&engine);
    let admin = client(&engine, "ann", 1, Role::Admin);
    let count = |event| named(&admin.audited(), event).len();
    let mut streams = Vec::new();
    // Only a window that got both reads has totals.
    wait_until("the totals of a window are recorded", || {
        let stream = phi(&writer, &format!("vitals_{}", streams.len()));
        streams.push(stream);
        (0..2).for_each(|_| drop(writer.read_all(stream, 0).unwrap()));
        count("access_ended") > 0
    });
    let before = count("access_started");
    std::thread::sleep(Duration::from_millis(201));
    writer.read_all(streams[0], 0).unwrap();
    assert_eq!(count("access_started"), before + 1);
}

/// A subscription that outlives its window is recorded again before it delivers more events.
#[test]
fn long_subscriptions_are_recorded_again() {
    let engine = open(EngineOptions { audit_window_ms: 200, ..small() });
    let writer = writer(&engine);
    let stream = phi(&writer, "vitals");
    let mut subscription = writer.subscribe(stream, 0).unwrap();
    assert_eq!(take(&mut *subscription, 3).len(), 3);
    // The window expires in real time; a longer pause has the same effect.
    std::thread::sleep(Duration::from_millis(201));
    writer.append(stream, &[b"four", b"five"]).unwrap();
    assert_eq!(take(&mut *subscription, 2).len(), 2);
    let records = client(&engine, "ann", 1, Role::Admin).audited();
    let mut started: Vec<&Json> =
        named(&records, "access_started").iter().map(|record| &record["from_offset"]).collect();
    // The first window may also have expired before the first delivery.
    started.dedup();
    assert_eq!(started, [0, 3]);
}

/// With a window that ends immediately, each chunk of a subscription gets one record and no more.
#[test]
fn the_shortest_windows_let_subscriptions_through() {
    for audit_window_ms in [0, 1] {
        let engine = open(EngineOptions { audit_window_ms, ..small() });
        let writer = writer(&engine);
        let admin = client(&engine, "ann", 1, Role::Admin);
        let stream = phi(&writer, "vitals");
        let mut subscription = writer.subscribe(stream, 0).unwrap();
        assert_eq!(take(&mut *subscription, 3).len(), 3);
        for _ in 0..5 {
            // The window expires in real time; a longer pause has the same effect.
            std::thread::sleep(Duration::from_millis(2));
            writer.append(stream, &[b"more"]).unwrap();
            assert_eq!(take(&mut *subscription, 1).len(), 1);
        }
        assert_eq!(writer.data(stream).len(), 8);
        let records = admin.audited();
        let started = named(&records, "access_started").len();
        assert!((6..=8).contains(&started), "{audit_window_ms} ms: {started} records");
    }
}

/// Closing the engine writes the totals of open windows.
#[test]
fn closing_ends_windows() {
    let folder = tempfile::tempdir().unwrap();
    let engine =
        open(EngineOptions { segment_bytes: 1 << 20, ..EngineOptions::folder(folder.path()) });
    let ours = writer(&engine);
    let stream = phi(&ours, "vitals");
    ours.read_all(stream, 0).unwrap();
    ours.read_all(stream, 1).unwrap();
    engine.close();
    drop((ours, engine));
    let engine = Engine::open(EngineOptions::folder(folder.path())).unwrap();
    let admin = client(&engine, "ann", 1, Role::Admin);
    let records = admin.audited();
    assert_eq!(named(&records, "access_ended")[0]["events"], 6);
}

/// Administrative operations are recorded in the tenant that they change and in the tenant of the
/// caller.
#[test]
fn changes_of_tenants_are_recorded() {
    let engine = memory();
    let root = root(&engine);
    root.create_tenant(9).unwrap();
    root.create_tenant(9).unwrap();
    let nine = client(&engine, "ann", 9, Role::Admin);
    let records = nine.audited();
    assert_eq!(records.len(), 1);
    assert_eq!(
        (&records[0]["event"], &records[0]["principal"]),
        (&"tenant_created".into(), &"root".into())
    );
    root.delete_tenant(9).unwrap();
    let records = root.audited();
    let acts: Vec<(&Json, &Json)> =
        records.iter().map(|record| (&record["event"], &record["tenant_id"])).collect();
    assert_eq!(
        acts,
        [(&"tenant_created".into(), &9.into()), (&"tenant_deleted".into(), &9.into())]
    );
    assert!(client(&engine, "eve", 2, Role::Admin).audited().is_empty());
}

/// If the audit record cannot be written, every operation that reads health data is refused, and
/// all other data stays readable.
#[test]
fn without_a_record_no_health_data() {
    let disk = FaultyDisk::new(1);
    let engine = open(EngineOptions { storage: Storage::Disk(Arc::new(disk.clone())), ..small() });
    let writer = writer(&engine);
    let stream = phi(&writer, "vitals");
    let plain = writer.stream("plain");
    writer.append(plain, &[b"x"]).unwrap();
    let mut subscription = writer.subscribe(plain, 0).unwrap();
    // The next write to the disk fails, which stops the log.
    disk.fail_at(disk.operations(), DiskFault::Error);
    assert_eq!(code(writer.append(plain, &[b"y"])), ErrorCode::Storage);

    let refused = writer.read_all(stream, 0).unwrap_err();
    assert_eq!(refused.code, ErrorCode::Storage);
    assert!(refused.detail.contains("audit"), "{refused}");
    assert_eq!(code(writer.verify(stream)), ErrorCode::Storage);
    assert_eq!(code(writer.subscribe(stream, 0).map(|_| ())), ErrorCode::Storage);
    assert_eq!(code(writer.query("SELECT * FROM vitals")), ErrorCode::Storage);
    assert_eq!(writer.data(plain), [b"x"]);
    assert_eq!(take(&mut *subscription, 1).len(), 1);
    assert_eq!(writer.count("SELECT count(*) FROM plain"), 1);
    assert!(writer.verify(plain).unwrap().valid);
}

/// On a full disk appends are refused, but audited reads go on: the log holds space in reserve for
/// their records.
#[test]
fn a_full_disk_still_takes_audit_records() {
    let disk = FaultyDisk::new(2);
    let engine = open(EngineOptions { storage: Storage::Disk(Arc::new(disk.clone())), ..small() });
    let writer = writer(&engine);
    let admin = client(&engine, "ann", 1, Role::Admin);
    let stream = phi(&writer, "vitals");
    disk.set_capacity(Some(disk.used()));
    let mut appended = 3;
    let batch = events(vec![[7; 1000]; 200]);
    let full = loop {
        match writer.append_with(stream, ANY, &batch, NO_KEY) {
            Ok(_) => appended += 200,
            Err(error) => break error,
        }
        assert!(appended < 1_000_000, "the disk does not fill");
    };
    assert_eq!((full.code, full.no_effect), (ErrorCode::Storage, true));
    let mut request = ReadRequest { stream_id: stream, max_events: 1, ..Default::default() };
    for number in 0..20 {
        let reader = client(&engine, &format!("reader {number}"), 1, Role::Reader);
        assert_eq!(reader.read(request.clone()).unwrap().1.len(), 3);
    }
    assert_eq!(named(&admin.audited(), "access_started").len(), 20);
    // The refused appends left nothing behind: the stream ends at the last successful one.
    request.from_offset = appended;
    let (body, _) = writer.read(request).unwrap();
    assert_eq!(body.next_offset, appended);
    disk.set_capacity(None);
    let done = writer.append_with(stream, appended, &batch, NO_KEY).unwrap();
    assert_eq!(done.first_offset, appended);
    assert!(writer.verify(stream).unwrap().valid);
}
