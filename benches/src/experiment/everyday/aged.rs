//! The everyday commands on a database that is large, spread over many segments and restarted.
//!
//! Most aggregates are subjects of one stream. A twentieth as many have streams of their own, and
//! as many are subjects of a PHI stream. Every event is one append.

use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use kimberlite_engine::{Engine, EngineOptions, KeyRing, Storage};
use kimberlite_log::{ColdDisk, FsDisk};
use kimberlite_wire::{DataClass, EventBatch};

use super::client::event;
use super::dataset::load_tables;
use super::postgres::Postgres;
use super::service::{Kind, MAX_CALLERS};
use super::side::Side;
use super::tables::{self, KIMBERLITE, Row};
use super::turns::Turns;
use super::workload::{EVENTS, WORKLOADS};
use crate::Failure;
use crate::context::{BenchContext, remove};
use crate::cpu::wait_until_idle;
use crate::experiment::logs::{drop_cache, file_bytes};
use crate::figures::{count, short};
use crate::report::Report;
use crate::server::Server;
use crate::session::{Session, TENANT};
use crate::table::Table;

/// Kimberlite's memory budget, and PostgreSQL's shared buffers. Both also use the page cache.
const MEMORY_MIB: u64 = 512;
/// The server's share of that for the index.
const INDEX_CACHE_BYTES: u64 = (MEMORY_MIB << 20) / 12;
/// For every aggregate with a stream of its own, this many share one.
const SHARED_PER_OWN: usize = 20;
const CONCURRENT_APPENDS: usize = 1000;

/// The state of the page cache, for both databases' files.
#[derive(Clone, Copy)]
enum PageCache {
    Full,
    Empty,
}

impl PageCache {
    const ALL: [PageCache; 2] = [PageCache::Full, PageCache::Empty];

    fn name(self) -> &'static str {
        match self {
            PageCache::Full => "cached",
            PageCache::Empty => "cold",
        }
    }

    /// Some systems evict idle pages even with free memory, so each measurement needs this.
    fn prepare(self, directory: &Path) -> Result<(), Failure> {
        if let PageCache::Empty = self {
            return drop_cache(directory);
        }
        let mut buffer = vec![0; 1 << 20];
        for entry in std::fs::read_dir(directory)? {
            // Background work may have replaced the file.
            let Ok(mut file) = std::fs::File::open(entry?.path()) else { continue };
            while file.read(&mut buffer)? > 0 {}
        }
        Ok(())
    }
}

struct AgedDatabase {
    folder: PathBuf,
    aggregates: usize,
    /// The aggregates with their own streams, and those in the PHI stream.
    few_aggregates: usize,
    segment_bytes: u64,
    shared_stream: u64,
    keys: Option<KeyRing>,
}

/// Measures the database as it was written, and then compressed and encrypted.
pub fn run(context: &BenchContext) -> Result<Report, Failure> {
    let (folder, unscaled) = (context.path("aged"), context.amount(500_000, 2_000));
    remove(&folder)?;
    let mut database = AgedDatabase {
        folder: folder.clone(),
        aggregates: unscaled * context.arguments.scale as usize,
        few_aggregates: unscaled / SHARED_PER_OWN,
        segment_bytes: context.amount(2 << 20, 64 << 10),
        shared_stream: 0,
        keys: None,
    };
    let (many, few) = (database.aggregates, database.few_aggregates);
    let postgres = Postgres::start(&folder.join("postgres"), MEMORY_MIB)?;
    std::thread::scope(|scope| -> Result<(), Failure> {
        let tables = scope.spawn(|| load_tables(&postgres, [few, many, few]));
        timed("loading", || database.load())?;
        Ok(tables.join().map_err(|_| "loading PostgreSQL panicked")??)
    })?;
    let tables = postgres.sql("SELECT oid FROM pg_database WHERE datname = current_database()")?;
    let directories = [database.data(), folder.join("postgres/base").join(tables.trim())];
    let (mut rows, mut table) = (Vec::new(), Table::default());
    let mut turns = [Turns::new(0..few), Turns::new(0..many)];
    for state in ["plain", "compressed and encrypted"] {
        if state != "plain" {
            timed("compressing and encrypting", || database.compress_and_encrypt())?;
        }
        database.count_reads(context, state, &mut table)?;
        let server = database.start_server(context)?;
        let servers = (&server, &postgres);
        rows.extend(compare(context, state, servers, &directories, &mut turns)?);
        table.add(format!("{state}: the server's memory"), server.resident_mb()?, "MB");
        server.stop()?;
        eprintln!("{}\n{}", tables::details(&rows, KIMBERLITE), table.markdown());
    }
    let segments = std::fs::read_dir(folder.join("data"))?.flatten();
    let segments = segments.filter(|file| file.file_name().to_string_lossy().starts_with("segm"));
    let mut report = Report::default();
    report.text(&tables::summary(&rows));
    report.text(&format!(
        "{} events of {} aggregates in {} segments, compared with PostgreSQL {}.",
        count(((many + 2 * few) * EVENTS) as f64),
        count((many + 2 * few) as f64),
        segments.count(),
        postgres.sql("SHOW server_version")?
    ));
    report.text(&tables::details(&rows, KIMBERLITE).replacen("language", "database", 1));
    report.table(&table);
    drop(postgres);
    report.part("the cleanup", remove(&folder));
    Ok(report)
}

fn timed(what: &str, work: impl FnOnce() -> Result<(), Failure>) -> Result<(), Failure> {
    let started = Instant::now();
    work().inspect(|()| eprintln!("  {what} took {} s", short(started.elapsed().as_secs_f64())))
}

impl AgedDatabase {
    fn open(&self, storage: Storage) -> Result<Session, Failure> {
        let options = EngineOptions {
            storage,
            segment_bytes: self.segment_bytes,
            index_cache_bytes: INDEX_CACHE_BYTES,
            ..EngineOptions::default()
        };
        let engine = Engine::open(options.with_keys(self.keys.as_ref())?)?;
        engine.ensure_tenant(TENANT)?;
        engine.enable_removal();
        Ok(Session::new(engine))
    }

    fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    fn load(&mut self) -> Result<(), Failure> {
        let mut session = self.open(Storage::Folder(self.data()))?;
        session.connect()?;
        let names = (0..self.few_aggregates).map(|number| format!("account-{number}"));
        let mut own = Vec::new();
        for names in Vec::from_iter(names).chunks(CONCURRENT_APPENDS) {
            own.extend(session.create_streams(names.iter().cloned(), DataClass::NonPhi)?);
        }
        let create = |kind: Kind, class| {
            Ok::<_, Failure>(session.create_streams([kind.table().into()].into_iter(), class)?[0])
        };
        self.shared_stream = create(Kind::Subject, DataClass::NonPhi)?;
        let (phi, step) = (create(Kind::Phi, DataClass::Phi)?, self.aggregates / own.len());
        for version in 0..EVENTS {
            let mut appends = Vec::new();
            for aggregate in 0..self.aggregates {
                let batch =
                    |number| Ok::<_, Failure>(EventBatch::from_events([event(number, version)?])?);
                appends.push((self.shared_stream, batch(aggregate)?));
                if aggregate.is_multiple_of(step) {
                    let few = batch(aggregate / step)?;
                    appends.extend([(own[aggregate / step], few.clone()), (phi, few)]);
                }
                if appends.len() >= CONCURRENT_APPENDS || aggregate + 1 == self.aggregates {
                    session.append(&std::mem::take(&mut appends))?;
                }
            }
        }
        finish_background_work(&session.engine, &self.data())
    }

    fn compress_and_encrypt(&mut self) -> Result<(), Failure> {
        let (key, file) = (KeyRing::generate_key()?, self.folder.join("keys"));
        std::fs::write(&file, key.as_str())?;
        std::fs::set_permissions(&file, PermissionsExt::from_mode(0o600))?;
        self.keys = Some(KeyRing::parse(&format!("{}\nplaintext", key.as_str()))?);
        let engine = self.open(Storage::Folder(self.data()))?.engine;
        engine.compress_now(Duration::ZERO, &mut |_, _| true)?;
        let disk = engine.encrypted_disk().ok_or("the database is not encrypted")?;
        while disk.convert_step()?.is_some() {}
        self.keys = Some(disk.keys().current_only());
        finish_background_work(&engine, &self.data())
    }

    /// Counts what a load by subject reads if the database's own caches are warm, and the page
    /// cache is empty.
    fn count_reads(
        &self,
        context: &BenchContext,
        state: &str,
        table: &mut Table,
    ) -> Result<(), Failure> {
        let session =
            self.open(Storage::Disk(Arc::new(ColdDisk(Arc::new(FsDisk::new(self.data()))))))?;
        let (warm_ups, loads) = context.amount((5000, 1000), (200, 20));
        let load = |number: usize| {
            let subject = format!("account/{}", number * 104_729 % self.aggregates);
            session.read(self.shared_stream, 0, subject)
        };
        (0..warm_ups).try_for_each(load)?;
        let mut sums = [0; 4];
        for number in warm_ups..warm_ups + loads {
            let (loaded, cost) = ColdDisk::measure(|| load(number));
            loaded?;
            let costs = [cost.waits, cost.reads, cost.bytes, cost.opens];
            sums.iter_mut().zip(costs).for_each(|(sum, cost)| *sum += cost);
        }
        for (what, sum) in ["dependent waits", "reads", "bytes read", "opens"].into_iter().zip(sums)
        {
            table.add(format!("{state}: {what}"), sum as f64 / loads as f64, "per load");
        }
        let events = ((self.aggregates + 2 * self.few_aggregates) * EVENTS) as f64;
        for (what, prefix) in [("segments", "segment-"), ("runs", "index-"), ("footers", "footer-")]
        {
            let bytes = file_bytes(&self.data(), prefix)? as f64;
            table.add(format!("{state}: {what}"), bytes / events, "bytes per event");
        }
        Ok(())
    }

    fn start_server(&self, context: &BenchContext) -> Result<Server, Failure> {
        let (config, memory_bytes) = (self.folder.join("server.toml"), MEMORY_MIB << 20);
        let mut settings =
            format!("[removal]\nenabled = true\n[resources]\nmemory_bytes = {memory_bytes}\n");
        if self.keys.is_some() {
            settings += &format!("[encryption]\nkey_file = {:?}\n", self.folder.join("keys"));
        }
        std::fs::write(&config, settings)?;
        let flags = ["--config", &config.to_string_lossy(), "--scrub-mib-per-second", "0"];
        let server = Server::start(&context.arguments.built, &self.folder, &flags)?;
        // Writeback and background indexing must not overlap the measurements.
        wait_until_idle(server.pid())?;
        rustix::fs::syncfs(std::fs::File::open(&self.folder)?)?;
        Ok(server)
    }
}

/// Closes the database once its index has caught up.
fn finish_background_work(engine: &Engine, data: &Path) -> Result<(), Failure> {
    // This compresses nothing, but waits for the last footer.
    engine.compress_now(Duration::MAX, &mut |_, _| true)?;
    while data.join("index.unfinished").exists() {
        std::thread::sleep(Duration::from_millis(100));
    }
    engine.close();
    Ok(())
}

/// `turns` are those of the few aggregates, and of the many.
fn compare(
    context: &BenchContext,
    state: &str,
    (server, postgres): (&Server, &Postgres),
    directories: &[PathBuf; 2],
    turns: &mut [Turns; 2],
) -> Result<Vec<Row>, Failure> {
    let [_, ours, theirs] =
        context.arguments.service.first_chunk().ok_or("--service is missing")?;
    let mut sides = [
        Side::open(ours, &server.address, server.pid())?,
        Side::open(theirs, &postgres.url, postgres.pid)?,
    ];
    let mut rows = PageCache::ALL.map(|_| Vec::new());
    for workload in &WORKLOADS {
        let Some(kind) = workload.kind else { continue };
        let turns = &mut turns[usize::from(matches!(kind, Kind::Subject))];
        // Both fill their own caches, and open their files.
        let warm_up = turns.commands(kind, MAX_CALLERS, context.amount(6400, 40));
        sides.iter_mut().try_for_each(|side| side.measure(&warm_up).map(drop))?;
        for (cache, rows) in PageCache::ALL.into_iter().zip(&mut rows) {
            for (callers, commands) in
                [(1, context.amount(500, 10)), (MAX_CALLERS, context.amount(1280, 40))]
            {
                let mut row = Row::new(&format!("{state}, {}", cache.name()), workload, callers);
                directories.iter().try_for_each(|directory| cache.prepare(directory))?;
                for _ in 0..context.arguments.rounds {
                    let turn = turns.commands(kind, callers, commands);
                    for (index, side) in sides.iter_mut().enumerate() {
                        row.add(index, side.measure(&turn)?);
                    }
                }
                rows.push(row);
            }
        }
    }
    Ok(rows.into_iter().flatten().collect())
}
