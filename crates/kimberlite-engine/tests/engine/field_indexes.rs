//! Indexes on JSON fields: queries return what they return without them, and read less.

use std::sync::Arc;

use kimberlite_engine::{Engine, EngineOptions, Grants};
use kimberlite_log::{Disk, DiskFault, FaultyDisk, UnsyncedWrites};
use kimberlite_testbed::{seeds, test_size, wait_until};
use kimberlite_wire::*;

use crate::removal::residue::{is_field_key, run_keys};
use crate::removal::site::{Site, at_offsets};
use crate::sql_index::{Random, append, damage, on, spoil_index};
use crate::state::names;
use crate::support::*;

/// Values of `k`. Many are equal in some comparison, and some make a comparison fail.
const VALUES: [&str; 24] = [
    "7",
    "7.0",
    "70e-1",
    "\"7\"",
    "\"07\"",
    "\" 7\"",
    "7.5",
    "1",
    "true",
    "\"true\"",
    "null",
    "\"ab\"",
    "\"AB\"",
    "\"ab \"",
    "\"\\u0061b\"",
    "\"\"",
    "[7]",
    "{\"k\":7}",
    "9007199254740993",
    "0.30000000000000004",
    "-0.0",
    "\"2026-01-31\"",
    "\"2026-01-31T01:00:00+01:00\"",
    "1769817600",
];

const CONSTANTS: [&str; 20] = [
    "7",
    "7.0",
    "'7'",
    "'07'",
    "7.5",
    "TRUE",
    "'true'",
    "NULL",
    "'ab'",
    "'AB' COLLATE NOCASE",
    "'ab' COLLATE RTRIM",
    "''",
    "'[7]'",
    "9007199254740993",
    "0.1 + 0.2",
    "0",
    "x'37'",
    "'2026-01-31'",
    "'r5'",
    "(SELECT 'r' || 9)",
];

/// `$c` is a constant.
const STATEMENTS: [&str; 18] = [
    "SELECT id FROM visits WHERE data ->> 'k' = $c",
    "SELECT id FROM visits WHERE $c = json_extract(data, '$.k') ORDER BY id DESC LIMIT 4",
    "SELECT id FROM visits WHERE data ->> '$.k' IN ($c, $c, $c) AND id > 20",
    "SELECT id FROM visits WHERE data ->> 'k' = $c OR data ->> 'k' = $c ORDER BY id",
    "SELECT id FROM visits WHERE data ->> 'k' = $c OR id = 5 ORDER BY id",
    "SELECT count(*) FROM visits WHERE NOT data ->> 'k' = $c",
    "SELECT id FROM visits WHERE data ->> 'k' = $c AND subject = 'p/1'",
    "SELECT id FROM visits WHERE data ->> '$.k[0]' = $c",
    "SELECT id FROM visits WHERE data ->> 'k' IN (SELECT data ->> 'k' FROM labs WHERE id < 3)",
    "SELECT stream, id FROM _events WHERE stream GLOB 'visits*' AND data ->> 'k' = $c \
     ORDER BY 1, 2",
    "SELECT stream, id FROM _events WHERE data ->> 'k' = $c ORDER BY 1, 2",
    "SELECT id FROM untyped WHERE k = $c",
    "SELECT id FROM texts WHERE k IN ($c, $c)",
    "SELECT id FROM integers WHERE k = $c",
    "SELECT l.id, v.id FROM labs l JOIN visits v ON v.data ->> 'k' = l.data ->> 'k' \
     WHERE l.id < 3 ORDER BY 1, 2",
    "SELECT l.id, v.id FROM labs l LEFT JOIN texts v ON v.k = l.data ->> 'k' WHERE l.id = 4 \
     ORDER BY 1, 2",
    "SELECT v.id, l.id FROM visits v LEFT JOIN labs l ON v.data ->> 'k' = $c AND l.id = 0 \
     ORDER BY 1, 2",
    "SELECT l.id FROM labs l LEFT JOIN visits v ON v.id = l.id AND v.data ->> 'k' = $c \
     WHERE v.id IS NULL ORDER BY 1",
];

impl Client {
    pub fn set_index(&self, streams: &str, path: &str, is_dropped: bool) -> Result<bool, Error> {
        let request = SetIndexRequest { streams: streams.into(), path: path.into(), is_dropped };
        let response = self.call(Request::SetIndex(request))?;
        Ok(matches!(response.body, Response::SetIndex(body) if body.changed))
    }

    pub fn wait_for_indexes(&self) {
        let building = "SELECT count(*) FROM _indexes WHERE NOT ready";
        wait_until("the indexes are ready", || self.count(building) == 0);
    }

    fn create_views(&self) {
        for (name, columns) in [("untyped", ""), ("texts", "k text"), ("integers", "k integer")] {
            self.set_view(name, "SELECT id, data ->> 'k' AS k FROM visits", columns).unwrap();
        }
    }
}

fn random_event(random: &mut Random) -> NewEvent {
    let padding = " ".repeat(random.below(3) * random.below(1500));
    let data = match random.below(40) {
        0 => "{}".to_string(),
        1 => "{k: 7, /* JSON5 */}".to_string(),
        2 => r#"{"k": "ab", "k": 7}"#.to_string(),
        3 => r#"{"\u006b": 7}"#.to_string(),
        4..16 => format!(r#"{{"a":[{{"k":1}}],"k":{}}}"#, random.of(&VALUES)),
        _ => format!(r#"{{"k":"r{}"}}"#, random.below(60)),
    };
    NewEvent::new(data + &padding).subject(format!("p/{}", random.below(3)))
}

/// Two databases with the same events, of which only the first has indexes.
struct Twins {
    clients: [Client; 2],
    random: Random,
    /// Their positions after each append.
    moments: Vec<[u64; 2]>,
}

impl Twins {
    fn grow(&mut self, appends: usize) {
        for _ in 0..appends {
            let name = self.random.of(&["visits", "visits", "visits", "visits_2", "labs"]);
            let count = if name == "labs" { 1 } else { 1 + self.random.below(6) };
            let events = Vec::from_iter((0..count).map(|_| random_event(&mut self.random)));
            self.clients.iter().for_each(|client| append(client, client.stream(name), &events));
            self.moments.push(self.clients.each_ref().map(|client| client.engine.position()));
        }
    }

    fn compare(&mut self, about: &str) {
        for template in STATEMENTS.iter().cycle().take(2 * STATEMENTS.len()) {
            let mut sql = template.to_string();
            while sql.contains("$c") {
                sql = sql.replacen("$c", self.random.of(&CONSTANTS), 1);
            }
            let back = self.random.below(2) * self.random.below(self.moments.len());
            let moment = self.moments[self.moments.len() - 1 - back];
            let [indexed, scanned] = [0, 1].map(|side| {
                let result = self.clients[side].query_at(&sql, AtKind::Position, moment[side]);
                result.map(|result| result.rows).map_err(|error| error.code)
            });
            assert_eq!(indexed, scanned, "{about}, {back} appends ago: {sql}");
        }
    }
}

/// Rows and errors are the same with and without an index: while it is built, as of the past, after
/// restarts, and with damaged or missing files.
#[test] // slow
fn an_index_changes_no_result() {
    for seed in seeds(2, 60) {
        let disk = FaultyDisk::new(seed);
        let disk = if seed % 2 == 0 { disk } else { disk.with_background() };
        let start = || root(&open(on(&disk, 64 << 10)));
        let clients = [start(), root(&memory())];
        for client in &clients {
            ["visits", "labs"].iter().for_each(|name| _ = client.stream(name));
            client.create_views();
        }
        let mut twins = Twins { clients, random: Random(seed), moments: Vec::new() };
        twins.grow(200);
        for (streams, path) in [("visits*", "k"), ("visits", "$.k[0]")] {
            assert_eq!(twins.clients[0].set_index(streams, path, false), Ok(true));
        }
        twins.compare(&format!("seed {seed}, building"));
        twins.clients[0].wait_for_indexes();
        for round in 0..2 {
            twins.grow(60);
            twins.compare(&format!("seed {seed}, round {round}"));
            twins.clients[0].engine.close();
            spoil_index(&disk, &mut twins.random);
            twins.clients[0] = start();
            twins.compare(&format!("seed {seed}, round {round}, damaged"));
        }
    }
}

/// Appends 40 blocks of half a segment. The event at offset 100 n has the `k` n, and others have
/// none.
fn numbered(client: &Client) -> Result<u64, Error> {
    let visits = client.create_stream("visits", DataClass::NonPhi)?.stream_id;
    for n in 0..40 {
        let first = format!(r#"{{"k":{n},"x":"<{n}>{:25000}"}}"#, "");
        client.append(visits, &[&[first.as_bytes()][..], &[&b"{}"[..]; 99]].concat())?;
    }
    Ok(visits)
}

/// Lookups do not meet the damage that a scan meets, in old segments or in the active one.
#[test]
fn a_lookup_reads_only_candidates() {
    let disk = FaultyDisk::new(1);
    let admin = root(&open(on(&disk, 64 << 10)));
    numbered(&admin).unwrap();
    append(&admin, admin.stream("labs"), &[NewEvent::new(r#"{"k":"5"}"#)]);
    admin.create_views();
    admin.set_index("visits", "$.k", false).unwrap();
    assert_eq!(admin.count("SELECT id FROM visits WHERE data ->> 'k' = 39"), 3900);
    damage(&disk, "<21>");
    for sql in [
        "SELECT id FROM visits WHERE data ->> 'k' = 5",
        "SELECT id FROM visits WHERE json_extract(data, '$.k') IN (5, 99)",
        "SELECT id FROM visits WHERE data ->> 'k' = 99 OR data ->> 'k' = '5'",
        "SELECT id FROM untyped WHERE k = 5",
        "SELECT id FROM texts WHERE k = '5'",
        "SELECT id FROM integers WHERE k IN (SELECT 5)",
        "SELECT id FROM _events WHERE stream = 'visits' AND data ->> 'k' = 5",
        "SELECT v.id FROM labs l JOIN visits v ON v.data ->> 'k' = l.data ->> 'k'",
        "SELECT v.id FROM labs l LEFT JOIN texts v ON v.k = l.data ->> 'k'",
    ] {
        assert_eq!(admin.query(sql), Ok(vec![vec![Value::Int64(500)]]), "{sql}");
    }
    let (sql, params) = ("SELECT id FROM untyped WHERE k = ?", vec![Value::Int64(5)]);
    let request = QueryRequest { sql: sql.into(), params, ..Default::default() };
    (0..2).for_each(|_| assert_eq!(admin.ask(request.clone()).unwrap().rows.len(), 1));
    for test in ["= ?", "IN (?, 99)"] {
        let sql = format!("SELECT id FROM untyped WHERE k {test}; -- param_labels: 1=1");
        let params = vec![Value::Int64(5), Value::String("five".into())];
        let labeled = QueryRequest { sql, params, ..Default::default() };
        assert_eq!(admin.ask(labeled).unwrap().rows.len(), 1);
        let sql = format!("SELECT id FROM untyped WHERE k {}", test.replace('?', "x'ff'"));
        assert_eq!(admin.query(&sql), Ok(vec![]), "{sql}");
    }
    admin.set_index("visits", "k", true).unwrap();
    assert_eq!(code(admin.ask(request)), ErrorCode::Corruption);
}

fn field_key_count(disk: &FaultyDisk) -> usize {
    let runs = names(disk, "index-").into_iter();
    runs.flat_map(|run| run_keys(disk, &run)).filter(is_field_key).count()
}

/// Erasing an event removes its key, and dropping the index removes all keys.
#[test]
fn keys_leave_with_their_events_and_their_index() {
    let site = Site::new(1);
    let visits = numbered(&site).unwrap();
    site.set_index("*", "k", false).unwrap();
    site.erase(at_offsets(visits, &[3900])).unwrap();
    site.compact();
    assert_eq!(field_key_count(&site.disk), 39);
    site.erase(EraseRequest { reference: "other".into(), ..at_offsets(visits, &[300]) }).unwrap();
    let found = "SELECT count(*) FROM visits WHERE data ->> 'k' IN (3, 4)";
    assert_eq!(site.count(found), 1);
    site.compact();
    assert_eq!((field_key_count(&site.disk), site.count(found)), (38, 1));
    assert_eq!(site.count("SELECT ready FROM _indexes"), 1);
    site.set_index("*", "k", true).unwrap();
    assert_eq!((field_key_count(&site.disk), site.count(found)), (0, 1));
}

/// Each disk operation of a build and of later merges fails in turn. The index then completes, and
/// misses no event.
#[test] // slow
fn every_operation_of_a_build_may_fail() {
    let loaded = FaultyDisk::new(0);
    let engine = open(on(&loaded, 64 << 10));
    let visits = numbered(&root(&engine)).unwrap();
    engine.close();
    let life = |disk: &FaultyDisk| {
        let admin = root(&Engine::open(on(disk, 64 << 10))?);
        admin.set_index("visits", "k", false)?;
        let event = format!(r#"{{"k":7}}{:40000}"#, "");
        (0..5).try_for_each(|_| admin.append(visits, &[event.as_bytes()]).map(drop))
    };
    let counted = loaded.duplicate();
    life(&counted).unwrap();
    for operation in (0..counted.operations()).step_by(test_size(13, 1)) {
        let disk = loaded.duplicate();
        disk.fail_at(operation, [DiskFault::Crash, DiskFault::Error][operation as usize % 2]);
        _ = life(&disk);
        let admin = root(&open(on(&disk.power_cycle(UnsyncedWrites::Random), 64 << 10)));
        admin.set_index("visits", "k", false).unwrap();
        assert_eq!(admin.count("SELECT ready FROM _indexes"), 1, "operation {operation}");
        let found =
            |n| admin.count(&format!("SELECT count(*) FROM visits WHERE data ->> 'k' = {n}"));
        let expected = admin.count("SELECT count(data ->> 'k') FROM visits");
        assert_eq!((0..40).map(found).sum::<i64>(), expected, "operation {operation}");
    }
}

/// Declarations are validated, audited and listed, and belong to one tenant.
#[test]
fn indexes_are_declared_by_admins() {
    let engine = memory();
    let admin = root(&engine);
    admin.stream("visits");
    assert_eq!(code(writer(&engine).set_index("visits", "k", false)), ErrorCode::PermissionDenied);
    assert_eq!(code(admin.set_index("missing", "k", false)), ErrorCode::StreamNotFound);
    for (streams, path) in [("", "k"), ("visits", ""), ("visits", "$"), ("visits", "a.b")] {
        assert_eq!(code(admin.set_index(streams, path, false)), ErrorCode::InvalidArgument);
    }
    assert_eq!(
        ["k", "$.k"].map(|path| admin.set_index("visits", path, false)),
        [Ok(true), Ok(false)]
    );
    assert_eq!(admin.text("SELECT streams || path || created_by FROM _indexes"), "visits$.kroot");
    assert_eq!(admin.audited().last().unwrap()["event"], "index_created");
    engine.ensure_tenant(2).unwrap();
    assert_eq!(client(&engine, "other", 2, Role::Admin).count("SELECT count(*) FROM _indexes"), 0);
    (1..limit::INDEXES_PER_TENANT).for_each(|n| _ = admin.set_index("*", &format!("f{n}"), false));
    assert_eq!(code(admin.set_index("*", "k", false)), ErrorCode::LimitExceeded);
    assert_eq!([0; 2].map(|_| admin.set_index("visits", "k", true)), [Ok(true), Ok(false)]);
}

/// A plan reveals only the indexes of streams that the caller could read.
#[test]
fn grants_hide_indexes() {
    let admin = root(&memory());
    admin.stream("ward-1");
    admin.create_stream("lab", DataClass::Phi).unwrap();
    for (streams, path) in [("ward*", "bed"), ("lab", "hiv"), ("staff*", "pay")] {
        admin.set_index(streams, path, false).unwrap();
    }
    for (grant, expected) in [
        ("read:ward-1", [true, false, false]),
        ("read:w*", [true, false, false]),
        ("read:lab", [false, true, false]),
        ("read@NonPHI:l*", [false; 3]),
        ("read:staff-1*", [false, false, true]),
    ] {
        let caller = admin.caller.restricted_to(Some(Grants::parse(&[grant]).unwrap()));
        let reader = Client { caller: Arc::new(caller), ..admin.clone() };
        let is_used = |path| {
            let sql =
                format!("EXPLAIN QUERY PLAN SELECT id FROM _events WHERE data ->> '{path}' = 1");
            format!("{:?}", reader.query(&sql).unwrap()).contains(" field")
        };
        assert_eq!(["bed", "hiv", "pay"].map(is_used), expected, "{grant}");
    }
}

/// A directory with the merged footers of c4f462cc serves every kind of search, with and without
/// runs. The first writable start deletes them, because they have the keys of subjects.
#[test]
fn merged_footers_are_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/../../test-fixtures/merged-footers");
    unpack(fixture.as_ref(), folder.path());
    let files = Arc::new(kimberlite_log::FsDisk::new(folder.path()));
    let has = |prefix| files.list().unwrap().iter().any(|name| name.starts_with(prefix));
    let check = |admin: &Client| {
        for (condition, count) in [
            ("length(data) > 0", 60),
            ("subject = 'p/3'", 9),
            ("type = 'closed' AND id < 10", 5),
            ("date(time) = '2026-01-05'", 1),
            ("data ->> 'mrn' = 'm4'", 6),
        ] {
            for table in ["visits WHERE", "_events WHERE stream GLOB 'v*' AND"] {
                let sql = format!("SELECT count(*) FROM {table} {condition}");
                assert_eq!(admin.count(&sql), count, "{sql}");
            }
        }
    };
    let options = EngineOptions::folder(folder.path());
    check(&root(&Engine::open(EngineOptions { read_only: true, ..options.clone() }).unwrap()));
    assert!(has("footer-1-") && !has("index-"));
    let admin = root(&open(options));
    assert!(!has("footer-1-"));
    let event = [NewEvent::new("").event_id("e5")];
    let repeated = crate::conditional::once(admin.stream("visits"), &event).run(&admin);
    assert_eq!(repeated.map_err(|e| (e.code, e.value)), Err((ErrorCode::EventIdConflict, 5)));
    check(&admin);
    admin.set_index("visits", "mrn", false).unwrap();
    admin.wait_for_indexes();
    check(&admin);
}
