//! What an erasure and the reports about it cost in a database of ten times the size.

use std::fs::OpenOptions;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

use futures_util::future::try_join_all;
use kimberlite_client::blocking::Client;
use kimberlite_client::{
    At, DataClass, EraseSubjectOptions, EventBatch, ExpectedOffset, NewEvent, RemovalStatusOptions,
    Transaction, Value, block_on,
};
use kimberlite_proof::Signer;

use super::removal::{CALL, open, start_server};
use crate::context::{BenchContext, remove};
use crate::cpu::{CpuTimer, wait_until_idle};
use crate::figures::median;
use crate::report::Report;
use crate::server::Server;
use crate::table::Table;
use crate::{Failure, work};

/// Each case is measured this many times in each database, in alternation.
const CALLS: usize = 15;
/// The most that a call may cost in the larger database, as a multiple.
const CEILING: f64 = 2.0;
/// Fewer bytes count as this many, so that a page from a cache or a file does not decide a ratio.
const MIN_BYTES: f64 = 4096.0;
const STREAMS_PER_TRANSACTION: usize = 250;

/// A database, and the number of its erasures or streams.
struct Database {
    /// `None` if it is embedded in this process.
    server: Option<Server>,
    client: Client,
    size: usize,
}

impl Database {
    /// Starts a server that signs, on a new or an existing database.
    fn start(context: &BenchContext, directory: &Path, size: usize) -> Result<Database, Failure> {
        let directory = directory.join(size.to_string());
        std::fs::create_dir_all(&directory)?;
        let key_file = directory.join("signing.key");
        let key = Signer::key_file("bench.example/database", &[7; 32])?;
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        options.open(&key_file)?.write_all(key.as_bytes())?;
        let signing = format!("[signing]\nkey_file = {key_file:?}\n");
        let (server, client) = start_server(context, &directory, &signing)?;
        Ok(Database { server: Some(server), client, size })
    }

    fn pid(&self) -> u32 {
        self.server.as_ref().map_or_else(std::process::id, Server::pid)
    }

    fn stop(self) -> Result<(), Failure> {
        self.server.map_or(Ok(()), Server::stop)
    }
}

/// Measures once.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let directory = context.path("erasure-scaling");
    let mut table = Table::default();
    for part in [after_erasures, among_streams, embedded] {
        remove(&directory)?;
        part(context, &directory, &mut table)?;
    }
    remove(&directory)?;
    let mut report = Report::default();
    report.table(&table);
    Ok(report)
}

/// Starts two servers, for a size and for ten times that size.
fn start_pair(
    context: &BenchContext,
    directory: &Path,
    size: usize,
) -> Result<[Database; 2], Failure> {
    Ok([
        Database::start(context, directory, size)?,
        Database::start(context, directory, 10 * size)?,
    ])
}

fn patient(number: usize) -> String {
    format!("patient-{number}")
}

fn visit(number: usize) -> NewEvent {
    NewEvent::new([b'x'; work::EVENT_BYTES]).subject(patient(number))
}

fn erase(client: &Client, number: usize) -> Result<(), Failure> {
    let (reference, options) = (format!("request-{number}"), EraseSubjectOptions::default());
    client.erase_subject(&reference, &patient(number), &options, CALL)?;
    Ok(())
}

fn has_rows(client: &Client, sql: &str, parameter: String) -> Result<bool, Failure> {
    Ok(client.query(sql, &[Value::String(parameter)], At::Now, CALL)?.row_count() > 0)
}

/// Both databases have the same patients, and have read all of their events once.
fn after_erasures(
    context: &BenchContext,
    directory: &Path,
    table: &mut Table,
) -> Result<(), Failure> {
    let pair = start_pair(context, directory, context.amount(100, 20))?;
    let first_remaining = pair[1].size;
    for Database { client, size, .. } in &pair {
        let stream = client.create_stream("visits", DataClass::Phi, CALL)?;
        let visits = EventBatch::from_events((0..first_remaining + CALLS).map(visit))?;
        let count = u64::from(visits.count());
        client.append(stream, ExpectedOffset::Any, visits, CALL)?;
        client.read(stream, 0, count, 0, CALL)?;
        (0..*size).try_for_each(|number| erase(client, number))?;
        let compact = RemovalStatusOptions::default().compact(true);
        let open = "SELECT reference FROM _erasures WHERE state = ? LIMIT 1";
        while has_rows(client, open, "open".into())? {
            client.removal_status(&compact, CALL)?;
            std::thread::sleep(Duration::from_millis(500));
        }
    }
    compare(table, &pair, ("status of one request", "erasures"), CALLS, |client, call| {
        let reference = format!("request-{call}");
        client.removal_status(&RemovalStatusOptions::default().reference(&reference), CALL)?;
        let found = has_rows(client, "SELECT * FROM _erasures WHERE reference = ?", reference)?;
        if found { Ok(()) } else { Err("a request is missing from _erasures".into()) }
    })?;
    compare(
        table,
        &pair,
        ("another patient's access report", "erasures"),
        CALLS,
        |client, call| {
            let sql = "SELECT * FROM _access WHERE subject = ?";
            let found = has_rows(client, sql, patient(first_remaining + call))?;
            if found { Ok(()) } else { Err("a read is missing from _access".into()) }
        },
    )?;
    pair.into_iter().try_for_each(Database::stop)
}

/// Gives each patient a stream with one event.
fn add_streams(Database { client, size, .. }: &Database) -> Result<(), Failure> {
    for first in (0..*size).step_by(STREAMS_PER_TRANSACTION) {
        let numbers = first..first + STREAMS_PER_TRANSACTION;
        let names = Vec::from_iter(numbers.clone().map(patient));
        let creator = client.to_async();
        let created = names.iter().map(|name| creator.create_stream(name, DataClass::Phi, CALL));
        let mut transaction = Transaction::new();
        for (stream, number) in block_on(try_join_all(created))?.into_iter().zip(numbers) {
            transaction = transaction.append(stream, [visit(number)]);
        }
        client.transact(transaction, CALL)?;
    }
    Ok(())
}

fn among_streams(
    context: &BenchContext,
    directory: &Path,
    table: &mut Table,
) -> Result<(), Failure> {
    let size = context.amount(10_000, 500);
    for database in start_pair(context, directory, size)? {
        add_streams(&database)?;
        database.stop()?;
    }
    let pair = start_pair(context, directory, size)?;
    let first = ("the first erasure after a start", "streams");
    compare(table, &pair, first, 1, |client, _| erase(client, 1))?;
    let later = ("one erasure", "streams");
    compare(table, &pair, later, CALLS, |client, call| erase(client, 31 * call))?;
    pair.into_iter().try_for_each(Database::stop)
}

fn embedded(context: &BenchContext, directory: &Path, table: &mut Table) -> Result<(), Failure> {
    let filled = |size: usize| -> Result<Database, Failure> {
        let client = open(&directory.join(size.to_string()), true)?;
        let database = Database { server: None, client, size };
        add_streams(&database)?;
        Ok(database)
    };
    let size = context.amount(10_000, 500);
    let pair = [filled(size)?, filled(10 * size)?];
    let case = ("one embedded erasure with its compaction", "streams");
    compare(table, &pair, case, CALLS, |client, call| erase(client, 31 * call))
}

/// Adds the database's CPU time and the bytes that it reads for one call, and their ratios.
fn compare(
    table: &mut Table,
    pair: &[Database; 2],
    (case, unit): (&str, &str),
    calls: usize,
    call: impl Fn(&Client, usize) -> Result<(), Failure>,
) -> Result<(), Failure> {
    pair.iter().try_for_each(|database| wait_until_idle(database.pid()))?;
    let mut millis = [Vec::new(), Vec::new()];
    let mut bytes = [Vec::new(), Vec::new()];
    for number in 0..calls {
        for (side, database) in pair.iter().enumerate() {
            let Database { client, size, .. } = database;
            let timer = CpuTimer::start(database.pid())?;
            let before = timer.io("rchar");
            call(client, number)?;
            let used = timer.elapsed().as_secs_f64() * 1e3;
            let read = (timer.io("rchar") - before) as f64;
            table.add(format!("{case}, {size} {unit}: CPU"), used, "ms");
            table.add(format!("{case}, {size} {unit}: read"), read / 1e6, "MB");
            millis[side].push(used);
            bytes[side].push(read.max(MIN_BYTES));
        }
    }
    for (what, figures) in [("CPU", millis), ("read", bytes)] {
        let [small, large] = figures.map(median);
        let name = format!("{case}, ten times the {unit}: {what}");
        table.add_with_ceiling(name, large / small, "×", Some(CEILING));
    }
    Ok(())
}
