//! Measures a closed database: its files, its contents, a server's start, and a member's join.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use kimberlite_client::{At, CallOptions, ClusterChange};
use kimberlite_proof::Checkpoint;

use super::database::Database;
use crate::Failure;
use crate::cluster::{Cluster, ClusterSetup};
use crate::context::{BenchContext, remove};
use crate::cpu::{CpuTimer, cpu_time};
use crate::server::Server;

const CALL: &CallOptions =
    &CallOptions { timeout_ms: Some(600_000), min_position: 0, stale: false };

/// Elapsed and CPU time, in milliseconds.
#[derive(Clone, Copy)]
pub struct Timing {
    pub wall_ms: f64,
    pub cpu_ms: f64,
}

/// Times work in this process, including its background threads.
pub struct Stopwatch(Instant, Duration);

fn own_cpu_time() -> Duration {
    cpu_time(std::process::id()).expect("this process is running")
}

impl Stopwatch {
    pub fn start() -> Stopwatch {
        Stopwatch(Instant::now(), own_cpu_time())
    }

    pub fn read(&self) -> Timing {
        let [wall_ms, cpu_ms] =
            [self.0.elapsed(), own_cpu_time() - self.1].map(|t| t.as_secs_f64() * 1e3);
        Timing { wall_ms, cpu_ms }
    }
}

/// The lengths of a directory's files in bytes, without the space that is allocated in advance:
/// the reserve, the spare and the active segment.
#[derive(Clone, Copy, Default)]
pub struct DiskUse {
    pub segments: f64,
    pub footers: f64,
    /// Only the newest one.
    pub checkpoint: f64,
    pub files: f64,
}

impl DiskUse {
    pub fn of(directory: &Path) -> Result<DiskUse, Failure> {
        let mut files = Vec::new();
        for entry in std::fs::read_dir(directory)? {
            let entry = entry?;
            files.push((entry.file_name().to_string_lossy().into_owned(), entry.metadata()?.len()));
        }
        // The numbers in the names have a fixed width.
        files.sort();
        let newest_first = |prefix: &'static str| {
            let named = files.iter().rev().filter(move |(name, _)| name.starts_with(prefix));
            named.map(|(_, bytes)| *bytes as f64)
        };
        Ok(DiskUse {
            segments: newest_first("segment-").skip(1).sum(),
            footers: newest_first("footer-").chain(newest_first("index-")).sum(),
            checkpoint: newest_first("state-").next().unwrap_or(0.0),
            files: files.len() as f64,
        })
    }
}

/// What a database retains.
pub struct Contents {
    pub streams: u64,
    /// Includes the tombstones of erased events.
    pub events: u64,
    pub audit_records: u64,
    pub ledger_records: u64,
}

impl Contents {
    pub fn of(database: &Database) -> Result<Contents, Failure> {
        let sql = "SELECT count(*), sum(next_offset - first_offset), (SELECT count(*) FROM _audit) \
                   FROM _streams WHERE name NOT GLOB '_*'";
        let result = database.reader()?.query(sql, &[], At::Now, CALL)?;
        let row = result.row(0).ok_or("the query returned no row")?;
        let count = |column| Ok::<_, Failure>(u64::try_from(row.i64(column)?)?);
        let ledger_records = Checkpoint::parse_unverified(&database.checkpoint)?.size;
        Ok(Contents {
            streams: count(0)?,
            events: count(1)?,
            audit_records: count(2)?,
            ledger_records,
        })
    }
}

/// A copy of the database, which servers can change without affecting the simulation.
pub struct ServerCopy<'a> {
    context: &'a BenchContext,
    settings: String,
}

impl<'a> ServerCopy<'a> {
    const FOLDER: &'static str = "years-copy";

    pub fn new(context: &'a BenchContext, database: &Database) -> Result<Self, Failure> {
        let folder = context.path(Self::FOLDER);
        remove(&folder)?;
        std::fs::create_dir_all(folder.join("data"))?;
        for entry in std::fs::read_dir(database.directory())? {
            let entry = entry?;
            std::fs::copy(entry.path(), folder.join("data").join(entry.file_name()))?;
        }
        let key_file = std::path::absolute(database.key_file())?;
        let settings =
            format!("[removal]\nenabled = true\n[encryption]\nkey_file = {key_file:?}\n");
        std::fs::write(folder.join("server.toml"), &settings)?;
        Ok(ServerCopy { context, settings })
    }

    /// Starts a server. Returns the time until its first response, and its resident memory in MB.
    pub fn start(&self) -> Result<(Timing, f64), Failure> {
        let folder = self.context.path(Self::FOLDER);
        let (file, started) = (folder.join("server.toml"), Instant::now());
        let flags = ["--config", &file.to_string_lossy()];
        let server = Server::start(&self.context.arguments.built, &folder, &flags)?;
        self.context.client(&server)?.query("SELECT 1", &[], At::Now, CALL)?;
        let wall_ms = started.elapsed().as_secs_f64() * 1e3;
        let cpu_ms = cpu_time(server.pid()).ok_or("the server has exited")?.as_secs_f64() * 1e3;
        let resident_mb = server.resident_mb()?;
        server.stop()?;
        Ok((Timing { wall_ms, cpu_ms }, resident_mb))
    }

    /// Makes the copy a cluster's only member, and adds an empty one. Returns the time until that
    /// votes, with the CPU time of both, and the bytes that they have exchanged.
    pub fn join(self) -> Result<(Timing, u64), Failure> {
        let (folder, link_bytes) = (self.context.path(Self::FOLDER), Arc::new(AtomicU64::new(0)));
        let setup = ClusterSetup {
            members: 1,
            database: Some(&folder.join("data")),
            settings: &self.settings,
            link_bytes: Some(link_bytes.clone()),
            ..Default::default()
        };
        let mut cluster = Cluster::start_with(self.context, setup)?;
        let (client, spare) = (cluster.client()?, cluster.start_spare()?);
        let timers = cluster.members.iter().map(|member| CpuTimer::start(member.pid()));
        let (timers, started) = (timers.collect::<Result<Vec<_>, _>>()?, Instant::now());
        client.change_cluster(ClusterChange::Add, &spare, CALL)?;
        cluster.wait_for_voters(2)?;
        let wall_ms = started.elapsed().as_secs_f64() * 1e3;
        let cpu_ms = timers.iter().map(|timer| timer.elapsed().as_secs_f64() * 1e3).sum();
        let bytes = link_bytes.load(Ordering::Relaxed);
        cluster.remove()?;
        remove(&folder)?;
        Ok((Timing { wall_ms, cpu_ms }, bytes))
    }
}
