//! Measures the query of one row by its offset in an embedded database, and the same query of a
//! native SQLite table in memory, prepared once and prepared each time. The three take turns. The
//! figures are processor time of the calling thread, which does all of the work.
//!
//! `cargo bench -p kimberlite-engine --bench one_row_bench`

#[path = "../tests/engine/support/mod.rs"]
mod support;

use kimberlite_engine::EngineOptions;
use kimberlite_wire::{QueryRequest, Value};
use support::{ANY, NO_KEY, events, open, writer};

const EVENTS: u64 = 100_000;
const TURNS: usize = 15;
const ROWS_PER_TURN: u64 = 2_000;
const SQL: &str = "SELECT data FROM t WHERE id = ?";

fn event(id: u64) -> Vec<u8> {
    format!(r#"{{"order":{id},"status":"paid","note":"{:0100}"}}"#, id * 7).into_bytes()
}

fn main() {
    let folder = tempfile::tempdir().expect("a folder");
    let native = native();
    let mut statement = native.prepare(SQL).expect("it compiles");
    let get = |row: &rusqlite::Row<'_>| row.get::<_, Vec<u8>>(0);
    println!("µs a row; {TURNS} turns of {ROWS_PER_TURN} rows, medians");
    println!(
        "{:<24}{:>10}{:>10}{:>16}",
        "events a block, offsets", "ours", "prepared", "prepared anew"
    );
    for per_block in [1, 50, 1_000] {
        let engine = open(EngineOptions::folder(folder.path().join(per_block.to_string())));
        let client = writer(&engine);
        let stream = client.stream("t");
        let count = if per_block == 1 { 2_000 } else { EVENTS };
        for first in (0..count).step_by(per_block) {
            let block = events((first..first + per_block as u64).map(event));
            client.append_with(stream, ANY, &block, NO_KEY).expect("it is appended");
        }
        let ours = |id: i64| {
            let (sql, params) = (SQL.to_string(), vec![Value::Int64(id)]);
            let rows = client.ask(QueryRequest { sql, params, ..Default::default() });
            match rows.expect("it runs").rows.pop().and_then(|mut row| row.pop()) {
                Some(Value::Bytes(data)) => data.len(),
                other => panic!("no event but {other:?}"),
            }
        };
        for (what, step) in [("the same", 0), ("the next", 1), ("anywhere", 7_919)] {
            let mut turns = [(); 3].map(|()| Vec::new());
            for turn in 0..TURNS as u64 {
                let id = |row: u64| ((turn * 31 + row * step) % count).cast_signed();
                turns[0].push(time(|row| ours(id(row))));
                turns[1]
                    .push(time(|row| statement.query_row([id(row)], get).expect("a row").len()));
                turns[2]
                    .push(time(|row| native.query_row(SQL, [id(row)], get).expect("a row").len()));
            }
            let [ours, prepared, anew] = turns.map(|mut turns| {
                turns.sort_by(f64::total_cmp);
                turns[TURNS / 2]
            });
            let name = format!("{per_block}, {what}");
            println!("{name:<24}{ours:>10.2}{prepared:>10.2}{anew:>16.2}");
        }
    }
}

/// Processor time of this thread per row, in microseconds.
fn time(mut one: impl FnMut(u64) -> usize) -> f64 {
    let now = || {
        let now = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
        now.tv_sec as f64 * 1e6 + now.tv_nsec as f64 / 1e3
    };
    let start = now();
    let bytes: usize = (0..ROWS_PER_TURN).map(&mut one).sum();
    std::hint::black_box(bytes);
    (now() - start) / ROWS_PER_TURN as f64
}

fn native() -> rusqlite::Connection {
    let db = rusqlite::Connection::open_in_memory().expect("SQLite opens");
    db.execute_batch("CREATE TABLE t(id INTEGER PRIMARY KEY, data BLOB); BEGIN").expect("a table");
    let mut insert = db.prepare("INSERT INTO t VALUES (?1, ?2)").expect("it compiles");
    for id in 0..EVENTS {
        insert.execute((id.cast_signed(), event(id))).expect("the row goes in");
    }
    drop(insert);
    db.execute_batch("COMMIT").expect("the rows stay");
    db
}
