//! The everyday commands on a database that is large, spread over many segments and restarted.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::Instant;

use super::EVENTS;
use super::aged_database::{AgedDatabase, MEMORY_MIB};
use super::dataset::load_one_table;
use super::postgres::Postgres;
use super::service::{Kind, MAX_CALLERS};
use super::side::Side;
use super::targets::format_ratio;
use super::turns::Turns;
use crate::Failure;
use crate::context::{BenchContext, remove};
use crate::figures::{Figures, count, short};
use crate::report::Report;
use crate::table::Table;

const SIDES: [&str; 3] = ["Kimberlite", "PostgreSQL", "PostgreSQL with a covering index"];
const WORKLOADS: [(&str, Kind); 4] = [
    ("stream by id", Kind::Id),
    ("stream by name", Kind::Name),
    ("by subject", Kind::Subject),
    ("by subject, PHI", Kind::Phi),
];
/// The figures of [`Side::measure_with_reads`] that are shown, with their indexes.
const COLUMNS: [(&str, usize); 4] =
    [("server CPU, µs", 2), ("time, µs", 0), ("file reads", 3), ("KB from the disk", 4)];

/// The state of the page cache, for all databases' files.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum PageCache {
    Full,
    Empty,
}

impl PageCache {
    /// Some systems evict idle pages even with free memory, so each measurement needs this.
    pub(super) fn prepare(self, directory: &Path) -> Result<(), Failure> {
        let mut buffer = vec![0; 1 << 20];
        for entry in std::fs::read_dir(directory)? {
            // Background work may have replaced the file.
            let Ok(mut file) = std::fs::File::open(entry?.path()) else { continue };
            match self {
                PageCache::Full => while file.read(&mut buffer)? > 0 {},
                PageCache::Empty => {
                    // Pages that are not on disk yet cannot be evicted.
                    file.sync_all()?;
                    rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed)?;
                }
            }
        }
        Ok(())
    }
}

/// A workload's name, and for each side its figures per command.
type Row = (String, [[Figures; 5]; SIDES.len()]);

/// Compares commands with PostgreSQL's, and then measures storage and an erasure.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let folder = context.path("aged");
    let aggregates = context.amount(550_000, 4_400) * context.arguments.scale as usize;
    remove(&folder)?;
    let mut database = AgedDatabase::new(context, folder.clone(), aggregates);
    let start = |name| Postgres::start(&folder.join(name), MEMORY_MIB);
    let (peers, started) = ([start("postgres")?, start("covering")?], Instant::now());
    std::thread::scope(|scope| -> Result<(), Failure> {
        let tables = scope.spawn(|| {
            load_one_table(&peers[0], aggregates, "")?;
            load_one_table(&peers[1], aggregates, "INCLUDE (type, data)")
        });
        database.load()?;
        Ok(tables.join().map_err(|_| "loading PostgreSQL panicked")??)
    })?;
    eprintln!("  loading took {} s", short(started.elapsed().as_secs_f64()));
    let (mut report, mut table) = (Report::default(), Table::default());
    database.count_reads(context, &mut table)?;
    let server = database.start_server(context, "", &[])?;
    let [_, ours, theirs] =
        context.arguments.service.first_chunk().ok_or("--service is missing")?;
    let mut sides = vec![(Side::open(ours, &server.address, server.pid())?, database.data())];
    for (peer, name) in peers.iter().zip(["postgres", "covering"]) {
        let oid = peer.sql("SELECT oid FROM pg_database WHERE datname = current_database()")?;
        let tables = folder.join(name).join("base").join(oid);
        sides.push((Side::open(theirs, &peer.url, peer.pid)?, tables));
        let bytes: f64 = peer.sql("SELECT pg_total_relation_size('shared')")?.parse()?;
        let what = format!("storage of {}", SIDES[sides.len() - 1]);
        table.add(what, bytes / (aggregates * EVENTS) as f64, "bytes per event");
    }
    let rows = compare(context, &mut sides, aggregates)?;
    table.add("the server's memory", server.resident_mb()?, "MB");
    drop(sides);
    server.stop()?;
    let files = std::fs::read_dir(database.data())?.flatten();
    let segments = files.filter(|file| file.file_name().to_string_lossy().starts_with("segment-"));
    report.text(&summary(&rows));
    report.text(&format!(
        "{} events of {} aggregates in {} segments, compared with PostgreSQL {}.",
        count((aggregates * EVENTS) as f64),
        count(aggregates as f64),
        segments.count(),
        peers[0].sql("SHOW server_version")?
    ));
    drop(peers);
    let outcome = storage(context, &database).map(|table| report.text(&table));
    report.part("the storage", outcome);
    report.begin_details();
    report.text(&details(&rows));
    report.table(&table);
    report.part("the cleanup", remove(&folder));
    Ok(report)
}

/// Each side comes with the directory of its data.
fn compare(
    context: &BenchContext,
    sides: &mut [(Side, PathBuf)],
    aggregates: usize,
) -> Result<Vec<Row>, Failure> {
    let mut turns = Turns::new(aggregates);
    let mut rows = Vec::new();
    for (cache, state) in [(PageCache::Full, "cached"), (PageCache::Empty, "cold")] {
        for (title, kind) in WORKLOADS {
            // All fill their own caches, and open their files.
            let warm_up = turns.commands(kind, MAX_CALLERS, context.amount(6400, 40));
            for (side, directory) in sides.iter_mut() {
                cache.prepare(directory)?;
                side.measure(&warm_up)?;
            }
            for (callers, commands) in
                [(1, context.amount(500, 10)), (MAX_CALLERS, context.amount(1280, 40))]
            {
                let plural = if callers == 1 { "" } else { "s" };
                let mut row: Row =
                    (format!("{title}, {state}, {callers} caller{plural}"), Default::default());
                for _ in 0..context.arguments.rounds {
                    let turn = turns.commands(kind, callers, commands);
                    for ((side, directory), figures) in sides.iter_mut().zip(&mut row.1) {
                        if cache == PageCache::Empty {
                            cache.prepare(directory)?;
                        }
                        let measured = side.measure_with_reads(&turn)?;
                        figures.iter_mut().zip(measured).for_each(|(all, it)| all.push(it));
                    }
                }
                rows.push(row);
            }
        }
    }
    Ok(rows)
}

/// Kimberlite's server CPU time, divided by that of each PostgreSQL.
fn summary(rows: &[Row]) -> String {
    let mut text = String::from(
        "| command | versus PostgreSQL | versus PostgreSQL with a covering index |\n\
         | --- | --- | --- |\n",
    );
    for (name, sides) in rows {
        let [ours, plain, covering] = sides.each_ref().map(|it| it[COLUMNS[0].1].median());
        let [plain, covering] = [plain, covering].map(|theirs| format_ratio(ours / theirs));
        text += &format!("| {name} | {plain} | {covering} |\n");
    }
    text
}

fn details(rows: &[Row]) -> String {
    let mut text = format!(
        "Each cell has the figures per command of {}.\n\n| command | {} |\n| --- |{}\n",
        SIDES.join(" / "),
        COLUMNS.map(|(title, _)| title).join(" | "),
        " --- |".repeat(COLUMNS.len())
    );
    for (name, sides) in rows {
        let cell = |at: usize| sides.each_ref().map(|it| short(it[at].median())).join(" / ");
        text += &format!("| {name} | {} |\n", COLUMNS.map(|(_, at)| cell(at)).join(" | "));
    }
    text
}

/// Measures the aged database, and smaller ones with other kinds of appends.
fn storage(context: &BenchContext, aged: &AgedDatabase) -> Result<String, Failure> {
    let mut text = String::from(
        "| events | bytes per event | of which runs | without copies | of which runs | \
         MB of the index that an erasure writes |\n| --- | --- | --- | --- | --- | --- |\n",
    );
    let mut add = |database: &AgedDatabase, what: &str| {
        let events = count((database.aggregates * EVENTS) as f64);
        let cells = database.measure_storage()?.map(short).join(" | ");
        text += &format!("| {events}, {what} | {cells} |\n");
        Ok::<(), Failure>(())
    };
    add(aged, "one per append")?;
    for (what, share, batch, event_bytes) in [
        ("one per append", 10, 1, 0),
        ("1,000 per append", 10, 1000, 0),
        ("of 1 KiB", 100, 1, 1024),
    ] {
        let folder = aged.folder.join("other");
        remove(&folder)?;
        let mut database = AgedDatabase::new(context, folder, aged.aggregates / share);
        (database.batch, database.event_bytes) = (batch, event_bytes);
        database.load()?;
        add(&database, what)?;
    }
    Ok(text)
}
