//! The space that compression saves, and what reading compressed segments costs.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    At, CallOptions, Config, EventBatch, EventFilter, NewEvent, ReadOptions, StreamId,
};
use kimberlite_engine::{Engine, EngineOptions};
use kimberlite_log::{FsDisk, LogOptions, segment_file};

use super::logs::{drop_cache, file_bytes};
use crate::context::{BenchContext, remove};
use crate::cpu::{CpuTimer, cpu_time};
use crate::report::Report;
use crate::server::Server;
use crate::table::Table;
use crate::{Failure, work};

const CALL: &CallOptions =
    &CallOptions { timeout_ms: Some(600_000), min_position: 0, stale: false };
const EVENTS_PER_AGGREGATE: u64 = 20;
/// The two databases alternate this many times.
const TURNS: usize = 5;
const STATEMENTS: [(&str, &str); 2] = [
    ("JSON filter", "SELECT count(*) FROM accounts WHERE data ->> '$.amount' > 990"),
    (
        "grouped sum",
        "SELECT max(total) FROM (SELECT sum(data ->> '$.amount') AS total FROM accounts \
         GROUP BY subject)",
    ),
];

/// How a database is written. Each is several times as large as the cache of decompressed chunks.
struct Layout {
    name: &'static str,
    aggregates: u64,
    batch_events: u64,
    allow_removal: bool,
}

const LAYOUTS: [Layout; 3] = [
    Layout { name: "batches", aggregates: 100_000, batch_events: 250, allow_removal: false },
    Layout { name: "batches, removal", aggregates: 30_000, batch_events: 250, allow_removal: true },
    Layout { name: "single appends", aggregates: 15_000, batch_events: 1, allow_removal: false },
];

/// Measures once.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let (directory, mut table) = (context.path("compression"), Table::default());
    for layout in LAYOUTS {
        let layout = Layout { aggregates: context.amount(layout.aggregates, 250), ..layout };
        remove(&directory)?;
        let sides = ["plain", "compressed"].map(|side| directory.join(side));
        let stream = load(&sides[0].join("data"), &layout)?;
        compress(&sides.clone().map(|side| side.join("data")), &layout, &mut table)?;
        let mut servers = Vec::new();
        for side in &sides {
            let server =
                Server::start(&context.arguments.built, side, &["--scrub-mib-per-second", "0"])?;
            servers.push(Side { client: context.client(&server)?, server, stream, loads: 0 });
        }
        read(&mut servers, &layout, context.amount(500, 20), &mut table)?;
    }
    remove(&directory)?;
    let mut report = Report::default();
    report.table(&table);
    Ok(report)
}

/// A number that looks random.
fn mix(number: u64) -> u64 {
    let mixed = (number ^ number >> 31).wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    (mixed ^ mixed >> 29).wrapping_mul(0xbf58_476d_1ce4_e5b9).rotate_left(32)
}

fn subject(aggregate: u64) -> String {
    format!("account/{aggregate}")
}

fn load(data: &Path, layout: &Layout) -> Result<StreamId, Failure> {
    let address = format!("embedded:{}?allow_removal={}", data.display(), layout.allow_removal);
    let client = Client::connect(Config::new([address]).tenant(1))?;
    let stream = work::stream(&client, "accounts")?;
    let event = |number: u64| {
        let (amount, reference) = (mix(!number) % 1000, mix(number));
        let data =
            format!(r#"{{"amount": {amount}, "currency": "EUR", "reference": "{reference:x}"}}"#);
        NewEvent::new(data).event_type("deposited").subject(subject(number % layout.aggregates))
    };
    for first in (0..layout.aggregates * EVENTS_PER_AGGREGATE).step_by(layout.batch_events as usize)
    {
        let batch = EventBatch::from_events((first..first + layout.batch_events).map(event))?;
        work::append(&client, stream, &batch)?;
    }
    client.close(60_000)?;
    Ok(stream)
}

/// Completes the last segment, and makes the second directory a compressed copy of the first.
fn compress(
    data: &[std::path::PathBuf; 2],
    layout: &Layout,
    table: &mut Table,
) -> Result<(), Failure> {
    let mut ends = Vec::new();
    let disk = Arc::new(FsDisk::new(&data[0]));
    let (mut writer, _) = kimberlite_log::open(disk, LogOptions::DEFAULT, &mut |_, entry| {
        ends.resize(entry.segment as usize, 0);
        ends[entry.segment as usize - 1] = entry.position + u64::from(entry.entry_len);
        Ok(())
    })?;
    writer.roll(writer.next_index() - 1)?;
    drop(writer);
    let open = |data: &Path| Engine::open(EngineOptions::folder(data));
    let plain = open(&data[0])?;
    plain.compactor().set_compression_enabled(false)?;
    // This compresses nothing, but waits for the last footer.
    plain.compress_now(Duration::MAX, &mut |_, _| true)?;
    plain.close();
    std::fs::create_dir_all(&data[1])?;
    for file in std::fs::read_dir(&data[0])? {
        let name = file?.file_name();
        std::fs::copy(data[0].join(&name), data[1].join(&name))?;
    }
    let (engine, cpu) = (open(&data[1])?, || cpu_time(std::process::id()).unwrap_or_default());
    let before = cpu();
    engine.compress_now(Duration::ZERO, &mut |_, _| true)?;
    let (seconds, original) = ((cpu() - before).as_secs_f64(), ends.iter().sum::<u64>());
    engine.close();
    let active = ends.len() as u64 + 1;
    let stored = file_bytes(&data[1], "segment-")? - file_bytes(&data[1], &segment_file(active))?;
    let index = file_bytes(&data[1], "footer-")? + file_bytes(&data[1], "index-")?;
    let (name, events) = (layout.name, (layout.aggregates * EVENTS_PER_AGGREGATE) as f64);
    for (what, bytes) in [("uncompressed", original), ("compressed", stored), ("index", index)] {
        table.add(format!("{name}: {what}"), bytes as f64 / events, "bytes per event");
    }
    table.add(format!("{name}: compressing"), original as f64 / 1e6 / seconds, "MB per CPU second");
    Ok(())
}

struct Side {
    server: Server,
    client: Client,
    stream: StreamId,
    /// Both sides load the same sequence of aggregates.
    loads: u64,
}

impl Side {
    fn load_aggregates(&mut self, layout: &Layout, count: u64) -> Result<(), Failure> {
        for _ in 0..count {
            self.loads += 1;
            let filter =
                EventFilter::default().subject(subject(mix(self.loads) % layout.aggregates));
            let read = ReadOptions::from_offset(0u64).max_events(100).filter(filter);
            let page = self.client.read_with(self.stream, &read, CALL)?;
            if page.count() as u64 != EVENTS_PER_AGGREGATE {
                return Err(format!("an aggregate has {} events", page.count()).into());
            }
        }
        Ok(())
    }
}

type Work<'a> = &'a dyn Fn(&mut Side) -> Result<(), Failure>;

fn read(sides: &mut [Side], layout: &Layout, loads: u64, table: &mut Table) -> Result<(), Failure> {
    // This fills the caches of the index, and that of decompressed chunks as far as it goes.
    sides.iter_mut().try_for_each(|side| side.load_aggregates(layout, 4 * loads))?;
    let mut compare = |what: &str, is_cold: bool, count: u64, work: Work<'_>| {
        for _ in 0..TURNS {
            let mut costs = Vec::new();
            for side in sides.iter_mut() {
                if is_cold {
                    drop_cache(&side.server.data)?;
                }
                let (cpu, started) = (CpuTimer::start(side.server.pid())?, Instant::now());
                work(side)?;
                costs.push([started.elapsed(), cpu.elapsed()].map(|time| time.as_secs_f64()));
            }
            let source = if is_cold { "from the disk" } else { "from the page cache" };
            let name = format!("{}: {what}, {source}", layout.name);
            table.add(format!("{name}, uncompressed"), costs[0][0] * 1e3 / count as f64, "ms");
            table.add(format!("{name}, time"), costs[1][0] / costs[0][0], "×");
            table.add(format!("{name}, server CPU"), costs[1][1] / costs[0][1], "×");
        }
        Ok::<(), Failure>(())
    };
    compare("aggregate", false, loads, &|side| side.load_aggregates(layout, loads))?;
    for is_cold in [false, true] {
        for (what, sql) in STATEMENTS {
            compare(what, is_cold, 1, &|side| {
                Ok(side.client.query(sql, &[], At::Now, CALL).map(drop)?)
            })?;
        }
    }
    compare("aggregate", true, 10, &|side| side.load_aggregates(layout, 10))
}
