//! A database whose aggregates are spread over many segments, and what it costs to store and erase.

use std::collections::HashSet;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use kimberlite_engine::{Engine, EngineOptions, KeyRing, Storage};
use kimberlite_log::{ColdDisk, FsDisk};
use kimberlite_wire::{DataClass, EraseRequest, EventBatch, NewEvent, Request, SetPolicyRequest};

use super::EVENTS;
use super::service::{EVENT_TYPE, Kind, body};
use crate::Failure;
use crate::context::BenchContext;
use crate::cpu::{io_counter, wait_until_idle};
use crate::server::Server;
use crate::session::{Session, TENANT};
use crate::table::Table;

/// Kimberlite's memory budget, and PostgreSQL's shared buffers. Both also use the page cache.
pub const MEMORY_MIB: u64 = 512;
/// The server's share of that for the index.
const INDEX_CACHE_BYTES: u64 = (MEMORY_MIB << 20) / 12;
/// A scrub's CPU time would count as that of the commands.
pub const NO_SCRUB: [&str; 2] = ["--scrub-mib-per-second", "0"];
const CONCURRENT_APPENDS: usize = 1000;
/// Of this many aggregates, one has its own stream, and one is a subject of the PHI stream. The
/// others are subjects of one shared stream.
const GROUP: usize = 22;

/// Whether a kind of command works on an aggregate.
pub fn is_for(kind: Kind, aggregate: usize) -> bool {
    match aggregate % GROUP {
        0 => matches!(kind, Kind::Id | Kind::Name),
        1 => matches!(kind, Kind::Phi),
        _ => matches!(kind, Kind::Subject),
    }
}

pub struct AgedDatabase {
    pub folder: PathBuf,
    pub aggregates: usize,
    /// The events in each append to the shared stream.
    pub batch: usize,
    /// The length to which each event is filled up with hexadecimal digits.
    pub event_bytes: usize,
    segment_bytes: u64,
    shared_stream: u64,
    keys: Option<KeyRing>,
}

impl AgedDatabase {
    pub fn new(context: &BenchContext, folder: PathBuf, aggregates: usize) -> AgedDatabase {
        let segment_bytes = context.amount(2 << 20, 64 << 10);
        let (batch, event_bytes, shared_stream, keys) = (1, 0, 0, None);
        AgedDatabase { folder, aggregates, batch, event_bytes, segment_bytes, shared_stream, keys }
    }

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

    pub fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    fn event(&self, aggregate: usize, version: usize) -> Result<NewEvent, Failure> {
        let (mut data, mut random) = (body(aggregate, version)?, aggregate * EVENTS + version);
        while data.len() < self.event_bytes {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            data.push(b"0123456789abcdef"[random >> 60]);
        }
        Ok(NewEvent::new(data).event_type(EVENT_TYPE).subject(format!("account/{aggregate}")))
    }

    /// Appends all events, and then compresses and encrypts the database.
    pub fn load(&mut self) -> Result<(), Failure> {
        let mut session = self.open(Storage::Folder(self.data()))?;
        session.engine.configure_index_copies(Some(true))?;
        session.connect()?;
        let names = (0..self.aggregates).step_by(GROUP).map(|number| format!("account-{number}"));
        let mut own = Vec::new();
        for names in Vec::from_iter(names).chunks(CONCURRENT_APPENDS) {
            own.extend(session.create_streams(names.iter().cloned(), DataClass::NonPhi)?);
        }
        let create = |kind: Kind, class| {
            Ok::<_, Failure>(session.create_streams([kind.table().into()].into_iter(), class)?[0])
        };
        self.shared_stream = create(Kind::Subject, DataClass::NonPhi)?;
        let phi = create(Kind::Phi, DataClass::Phi)?;
        if self.batch > 1 {
            // With removal enabled, each subject would otherwise get its own block.
            let (stream_id, pack_blocks) = (self.shared_stream, true);
            let policy = SetPolicyRequest { stream_id, pack_blocks, ..Default::default() };
            session.call(Request::SetPolicy(policy))?;
        }
        let (mut appends, mut batch) = (Vec::new(), Vec::new());
        for number in 0..EVENTS * self.aggregates {
            let (aggregate, is_last) =
                (number % self.aggregates, number + 1 == EVENTS * self.aggregates);
            let event = self.event(aggregate, number / self.aggregates)?;
            if self.batch > 1 || is_for(Kind::Subject, aggregate) {
                batch.push(event);
            } else {
                let stream =
                    if is_for(Kind::Phi, aggregate) { phi } else { own[aggregate / GROUP] };
                appends.push((stream, EventBatch::from_events([event])?));
            }
            if batch.len() == self.batch || is_last && !batch.is_empty() {
                appends.push((self.shared_stream, EventBatch::from_events(batch.drain(..))?));
            }
            if appends.len() * self.batch >= CONCURRENT_APPENDS || is_last {
                session.append(&std::mem::take(&mut appends))?;
            }
        }
        finish_background_work(&session.engine)?;
        self.compress_and_encrypt()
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
        finish_background_work(&engine)
    }

    fn subject(&self, number: usize) -> String {
        format!(
            "account/{}",
            number * 104_729 % (self.aggregates / GROUP) * GROUP + 2 + number % 20
        )
    }

    /// Counts what a load by subject reads if the database's own caches are warm, and the page
    /// cache is empty.
    pub fn count_reads(&self, context: &BenchContext, table: &mut Table) -> Result<(), Failure> {
        let session =
            self.open(Storage::Disk(Arc::new(ColdDisk(Arc::new(FsDisk::new(self.data()))))))?;
        let (warm_ups, loads) = context.amount((20_000, 1000), (200, 20));
        let load = |number| session.read(self.shared_stream, 0, self.subject(number));
        (0..warm_ups).try_for_each(load)?;
        let mut sums = [0; 3];
        for number in warm_ups..warm_ups + loads {
            let (loaded, cost) = ColdDisk::measure(|| load(number));
            loaded?;
            let costs = [cost.waits, cost.reads, cost.bytes];
            sums.iter_mut().zip(costs).for_each(|(sum, cost)| *sum += cost);
        }
        for (what, sum) in ["dependent waits", "reads", "bytes read"].into_iter().zip(sums) {
            table.add(what, sum as f64 / loads as f64, "per load");
        }
        Ok(())
    }

    /// The bytes per event of all files and of the runs, the same without copies, and the MB of the
    /// index that erasing one subject writes. The database has no copies afterwards.
    pub fn measure_storage(&self) -> Result<[f64; 5], Failure> {
        let sizes = || {
            let per_event = |prefixes: &[&str]| {
                let bytes = prefixes.iter().map(|prefix| file_bytes(&self.data(), prefix));
                Ok::<_, Failure>(
                    bytes.sum::<Result<u64, _>>()? as f64 / (self.aggregates * EVENTS) as f64,
                )
            };
            Ok::<_, Failure>([
                per_event(&["segment-", "footer-", "index-"])?,
                per_event(&["index-"])?,
            ])
        };
        let [all, runs] = sizes()?;
        let session = self.open(Storage::Folder(self.data()))?;
        let (before, written) = (versions(&self.data())?, io_counter(std::process::id(), "wchar"));
        let (reference, subject) = ("request".into(), self.subject(0));
        session.call(Request::Erase(EraseRequest { reference, subject, ..Default::default() }))?;
        session.engine.compact_now()?;
        let written = io_counter(std::process::id(), "wchar") - written;
        // Patches are deleted again, so the index counts for all that other files do not explain.
        let after = versions(&self.data())?;
        let others = after.difference(&before).filter(|(name, ..)| !name.starts_with("index-"));
        let erasure = written.saturating_sub(others.map(|(_, len, _)| len).sum());
        session.engine.configure_index_copies(Some(false))?;
        finish_background_work(&session.engine)?;
        let [all_without, runs_without] = sizes()?;
        Ok([all, runs, all_without, runs_without, erasure as f64 / 1e6])
    }

    /// The configuration of a server for this database.
    pub fn settings(&self) -> String {
        let memory_bytes = MEMORY_MIB << 20;
        let key_file = self.folder.join("keys");
        format!(
            "[removal]\nenabled = true\n[resources]\nmemory_bytes = {memory_bytes}\n\
             [encryption]\nkey_file = {key_file:?}\n"
        )
    }

    pub fn start_server(
        &self,
        context: &BenchContext,
        settings: &str,
        flags: &[&str],
    ) -> Result<Server, Failure> {
        let config = self.folder.join("server.toml");
        std::fs::write(&config, format!("{settings}{}", self.settings()))?;
        let config = config.to_string_lossy();
        let mut all_flags = vec!["--config", &*config];
        all_flags.extend(NO_SCRUB);
        all_flags.extend_from_slice(flags);
        let server = Server::start(&context.arguments.built, &self.folder, &all_flags)?;
        // Writeback and background indexing must not overlap the measurements.
        wait_until_idle(server.pid())?;
        rustix::fs::syncfs(std::fs::File::open(&self.folder)?)?;
        Ok(server)
    }
}

/// The size of the directory's files whose names begin with `prefix`.
fn file_bytes(data: &Path, prefix: &str) -> Result<u64, Failure> {
    let files = versions(data)?;
    Ok(files.iter().filter(|(name, ..)| name.starts_with(prefix)).map(|(_, len, _)| len).sum())
}

/// The name, length and modification time of each file.
fn versions(data: &Path) -> Result<HashSet<(String, u64, SystemTime)>, Failure> {
    let version = |entry: std::fs::DirEntry| {
        let metadata = entry.metadata().ok()?;
        Some((entry.file_name().into_string().ok()?, metadata.len(), metadata.modified().ok()?))
    };
    Ok(std::fs::read_dir(data)?.flatten().filter_map(version).collect())
}

/// Closes the database once its index has caught up.
fn finish_background_work(engine: &Engine) -> Result<(), Failure> {
    // This compresses nothing, but waits for the indexer.
    engine.compress_now(Duration::MAX, &mut |_, _| true)?;
    engine.close();
    Ok(())
}
