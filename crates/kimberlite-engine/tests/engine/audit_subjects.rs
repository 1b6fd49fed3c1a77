//! Who wrote about a patient and who saw them: the statements of the audit guide, and the records
//! and columns that they rest on.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_wire::*;

use crate::support::*;

const PAGE: &str = include_str!("../../../../docs/guides/audit.md");
const MINUTE_NS: u64 = 60_000_000_000;

/// A database with the PHI streams of the guide.
struct Clinic {
    engine: Engine,
    /// The log's clock. Windows of the audit last by the system's, and so stay open.
    clock: Arc<ManualClock>,
    visits: u64,
    labs: u64,
}

impl Clinic {
    /// Its audit window is an hour.
    fn new() -> Clinic {
        let clock = Arc::new(ManualClock(AtomicU64::new(29_000_000 * MINUTE_NS)));
        let engine =
            open(EngineOptions { clock: clock.clone(), audit_window_ms: 3_600_000, ..small() });
        let create = |name| writer(&engine).create_stream(name, DataClass::Phi).unwrap().stream_id;
        let (visits, labs) = (create("Visits"), create("labs"));
        Clinic { engine, clock, visits, labs }
    }

    fn pass(&self, minutes: u64) {
        self.clock.0.fetch_add(minutes * MINUTE_NS, Ordering::SeqCst);
    }

    fn user(&self, name: &str) -> Client {
        client(&self.engine, name, 1, Role::Writer)
    }

    /// Appends a block with an event about each subject, a minute later; returns its position.
    fn write(&self, by: &Client, stream_id: u64, subjects: &[&str]) -> u64 {
        self.pass(1);
        let about = |subject: &&str| NewEvent::new("{}").event_type("noted").subject(*subject);
        let batch =
            EventBatch::from_events(subjects.iter().map(about).collect::<Vec<_>>()).unwrap();
        by.append_with(stream_id, ANY, &batch, NO_KEY).unwrap().position
    }

    /// The rows of the guide's statement about who saw a subject, without their times.
    fn who_saw(&self, subject: &str) -> Vec<String> {
        let auditor = client(&self.engine, "eve", 1, Role::Auditor);
        let rows = run(&auditor, statement("SELECT timestamp, principal"), &[subject]);
        let rows = rows.iter().map(|row| row.split_once(' ').unwrap().1.replace(" - -", ""));
        rows.collect()
    }
}

pub fn statement(beginning: &str) -> &'static str {
    let mut blocks = PAGE.split("```sql\n").filter_map(|rest| rest.split("```").next());
    blocks.find(|sql| sql.starts_with(beginning)).expect("the guide has the statement")
}

/// Each row with spaces between its values, and `-` for NULL.
pub fn run(client: &Client, sql: &str, params: &[&str]) -> Vec<String> {
    let params = params.iter().map(|text| Value::String(text.to_string())).collect();
    let request = QueryRequest { sql: sql.to_string(), params, ..Default::default() };
    let cell = |value: &Value| match value {
        Value::Null => "-".to_string(),
        Value::Int64(number) => number.to_string(),
        Value::String(text) => text.clone(),
        other => format!("{other:?}"),
    };
    let rows = client.ask(request).unwrap_or_else(|error| panic!("{sql}: {error}")).rows;
    rows.iter().map(|row| row.iter().map(cell).collect::<Vec<_>>().join(" ")).collect()
}

fn acting(client: &Client, user: &str, purpose: &str) -> Client {
    let actor = Arc::new(Actor { user: user.into(), purpose: purpose.into() });
    Client { caller: client.caller.acting_for(actor).unwrap(), ..client.clone() }
}

pub fn filter(types: &[&str], subjects: &[&str]) -> EventFilter {
    let owned = |list: &[&str]| list.iter().map(ToString::to_string).collect();
    EventFilter { types: owned(types), subjects: owned(subjects), ..EventFilter::default() }
}

pub fn read_filtered(client: &Client, stream_id: u64, filter: EventFilter) {
    let request = ReadFilteredRequest { stream_id, filter, max_events: 99, ..Default::default() };
    drain(client.call(Request::ReadFiltered(request)).unwrap().payload.unwrap(), 1 << 18).unwrap();
}

/// Every event names its writer, whether its block has the name or only a number. `*` stays as it
/// was, and so does a statement with aliases of these names.
#[test]
fn events_name_their_writers() {
    let clinic = Clinic::new();
    let (ann, portal) = (clinic.user("ann"), clinic.user("portal"));
    clinic.write(&acting(&portal, "dr-lee", "treatment"), clinic.visits, &["p/9", "p/7"]);
    clinic.write(&ann, clinic.labs, &["p/7"]);
    for by in [&ann, &portal, &acting(&portal, "kim", ""), &ann] {
        by.append(clinic.visits, &[b"{\"purpose\": \"own\"}"]).unwrap();
    }
    let rows = run(&ann, "SELECT written_by, acting_for, purpose FROM visits WHERE id > 0", &[]);
    assert_eq!(
        rows,
        ["portal dr-lee treatment", "ann - -", "portal - -", "portal kim -", "ann - -"]
    );
    assert_eq!(ann.query("SELECT * FROM visits").unwrap()[0].len(), 3);
    let aliased = "SELECT data ->> 'purpose' AS purpose, id AS written_by, 1 AS sql FROM visits \
                   GROUP BY id HAVING purpose = 'own' AND written_by > 3 AND sql";
    assert_eq!(run(&ann, aliased, &[]), ["own 4 1", "own 5 1"]);
    let wrote = run(&ann, statement("SELECT stream, id"), &["p/7"]);
    let wanted =
        ["Visits 1 1740000060 noted portal dr-lee treatment", "labs 0 1740000120 noted ann - -"];
    assert_eq!(wrote, wanted);
    let error = ann.query("SELECT principal FROM visits").unwrap_err();
    assert!(error.detail.starts_with("no such column: principal"), "{error}");
}

/// Reads are found by their offsets, subjects and types.
#[test]
fn readers_are_found() {
    let clinic = Clinic::new();
    let (ward, visits) = (clinic.user("ward"), clinic.visits);
    root(&clinic.engine).pack_blocks("");
    for subjects in [&["p/9"][..], &["p/8", "p/7"], &["p/9"]] {
        clinic.write(&ward, visits, subjects);
    }
    clinic.write(&ward, clinic.labs, &["p/9", "p/9", "p/9"]);
    let read = |client: &Client, stream_id, from_offset| {
        let request = ReadRequest { stream_id, from_offset, max_events: 1, ..Default::default() };
        client.read(request).unwrap();
    };
    read(&clinic.user("before"), visits, 0);
    read(&clinic.user("same-block"), visits, 1);
    read(&clinic.user("after"), visits, 3);
    read(&clinic.user("other-stream"), clinic.labs, 2);
    for user in ["dr-lee", "kim", "dr-lee"] {
        read(&acting(&clinic.user("portal"), user, "care"), visits, 2);
    }
    read_filtered(&clinic.user("asked"), visits, filter(&[], &["p/7"]));
    read_filtered(&clinic.user("around"), visits, filter(&[], &["p/9"]));
    // The plain read does not fold into the record of the filtered one.
    read_filtered(&clinic.user("typed"), visits, filter(&["noted"], &[]));
    read(&clinic.user("typed"), visits, 2);
    read_filtered(&clinic.user("other-type"), visits, filter(&["billed"], &[]));
    clinic.user("verifier").verify(visits).unwrap();
    let wanted = [
        "same-block read same_block",
        "portal dr-lee care read certain",
        "portal kim care read certain",
        "asked read certain",
        "typed read possible",
        "typed read certain",
    ];
    assert_eq!(clinic.who_saw("p/7"), wanted);
    assert_eq!(clinic.who_saw("p/1"), [""; 0]);
}

/// A record without a last offset covers what is appended within its window and nothing later.
/// Whoever goes on reading gets a new one, even though the window is still open by another clock.
#[test]
fn open_ends_cover_their_window() {
    let clinic = Clinic::new();
    let (ward, visits) = (clinic.user("ward"), clinic.visits);
    let past = clinic.write(&ward, visits, &["p/1"]);
    let all = "SELECT id FROM visits";
    let backup = clinic.engine.caller("backup", 1, Role::Admin, true);
    let backup = Client { caller: backup, ..ward.clone() };
    let back_up = |from_index| {
        backup.call(Request::ReadLog(ReadLogRequest { from_index, ..Default::default() })).unwrap();
    };
    let mut subscription = clinic.user("subscriber").subscribe(visits, 1).unwrap();
    let follow = clinic.user("follower").call(Request::Follow(FollowRequest::default()));
    let mut follower = follow.unwrap().payload.unwrap();
    next_chunk(&mut *follower, 1 << 18).unwrap().unwrap();
    for name in ["once", "again"] {
        run(&clinic.user(name), all, &[]);
    }
    back_up(1);
    clinic.write(&ward, visits, &["p/2"]);
    // This repeat sees the new event, and gets a record for the rest of the window.
    assert_eq!(run(&clinic.user("again"), all, &[]).len(), 2);
    clinic.user("historian").query_at(all, AtKind::Position, past).unwrap();
    let open = [
        "subscriber subscribe possible",
        "follower follow possible",
        "backup read_log possible",
        "again query possible",
    ];
    assert_eq!(clinic.who_saw("p/2"), open);
    let first = [
        "follower follow certain",
        "once query possible",
        "again query possible",
        "backup read_log certain",
        "again query possible",
        "historian query possible",
    ];
    assert_eq!(clinic.who_saw("p/1"), first);

    clinic.pass(60);
    let late = clinic.write(&ward, visits, &["p/3"]);
    assert_eq!(clinic.who_saw("p/3"), [""; 0]);
    assert_eq!(take(&mut *subscription, 2).len(), 2);
    next_chunk(&mut *follower, 1 << 18).unwrap().unwrap();
    run(&clinic.user("again"), all, &[]);
    back_up(late);
    assert_eq!(
        clinic.who_saw("p/3"),
        ["subscriber subscribe certain", first[0], first[2], first[3]]
    );
    assert_eq!(clinic.who_saw("p/1"), [&first[..], &["again query possible"]].concat());
}

/// Records of the released commit have the columns too, and its events have no writer. Statements
/// with aliases of the same names keep their meaning.
#[test]
fn old_records_have_columns() {
    let folder = tempfile::tempdir().unwrap();
    let released = concat!(env!("CARGO_MANIFEST_DIR"), "/../../test-fixtures/data/0.1.0-2dc948e");
    unpack(&std::path::Path::new(released).join("closed"), folder.path());
    let engine = Engine::open(EngineOptions::folder(folder.path())).unwrap();
    let (first, second) = (root(&engine), client(&engine, "eve", 2, Role::Admin));
    let columns = "SELECT event, operation, streams = json_array(stream), from_offset, end_offset, \
                   until_ns, tenant_id, principal = data ->> 'principal' FROM _audit";
    let wanted = ["access_started read 1 0 3 - - 1"];
    assert_eq!(run(&first, &format!("{columns} WHERE id = 2"), &[]), wanted);
    assert_eq!(run(&second, columns, &[]), ["query_started query 1 - - - - 1"]);
    let own = "SELECT id AS event, count(*) AS sql FROM _audit WHERE id < 2 GROUP BY event";
    assert_eq!(run(&first, own, &[]), ["0 1", "1 1"]);
    let same = "SELECT data ->> 'event' AS event FROM _audit WHERE event NOTNULL AND id = 2";
    assert_eq!(run(&first, same, &[]), ["access_started"]);
    assert_eq!(first.query("SELECT * FROM _audit").unwrap()[0].len(), 3);
    assert_eq!(
        first.count("SELECT count(*) FROM _audit WHERE stream = upper(stream) COLLATE NOCASE"),
        2
    );
    let newest = run(&first, statement("SELECT timestamp, event"), &[]);
    assert_eq!(newest.iter().filter(|row| !row.contains("trail_read")).count(), 4);
    let name = run(&first, "SELECT stream FROM _audit WHERE id = 2", &[]).concat();
    let sql = format!("SELECT count(*) > 0, count(written_by), count(acting_for) FROM \"{name}\"");
    assert_eq!(run(&first, &sql, &[]), ["1 0 0"]);
}
