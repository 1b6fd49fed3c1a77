//! An encrypted database on a simulated clock, and the requests that the workload sends to it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use kimberlite_client::{CallOptions, Config, HistoryReport, block_on, blocking};
use kimberlite_engine::{
    Caller, Clock, CompressionSettings, Engine, EngineOptions, EngineResponse, KeyRing, SystemClock,
};
use kimberlite_proof::Signer;
use kimberlite_wire::{
    AppendRequest, CreateStreamRequest, DataClass, EraseRequest, EventBatch, EventFilter,
    ReadFilteredRequest, Request, Response, Role, SetDeletingPolicyRequest, SetPolicyRequest,
};

use crate::Failure;
use crate::context::remove;

pub const DAY_MS: u64 = 24 * 3_600_000;
const DAY_NS: u64 = DAY_MS * 1_000_000;
const TENANT: u64 = 1;
/// Holds a day's work. With the default size, each simulated day would zero-fill 8 MiB that its
/// compaction then discards.
const SEGMENT_BYTES: u64 = 1 << 20;
const CHUNK_BYTES: usize = 1 << 18;
const VERIFY_TIMEOUT_MS: u64 = 1_200_000;

/// The body of a response to a request of the same name.
macro_rules! body {
    ($response:expr, $kind:ident) => {
        match $response.body {
            Response::$kind(body) => body,
            other => return Err(format!("unexpected response: {other:?}").into()),
        }
    };
}

#[derive(Debug)]
struct SimulatedClock(AtomicU64);

impl Clock for SimulatedClock {
    fn wall_ns(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    fn monotonic_ns(&self) -> u64 {
        self.wall_ns()
    }
}

pub struct Database {
    /// Holds the data directory and the key file.
    folder: PathBuf,
    clock: Arc<SimulatedClock>,
    start_ns: u64,
    scale: u64,
    engine: Engine,
    caller: Arc<Caller>,
    /// The id of today's producer, and its next sequence number.
    producer: (u64, u64),
    /// The newest signed checkpoint.
    pub checkpoint: String,
}

fn open(folder: &Path, clock: &Arc<SimulatedClock>, scale: u64) -> Result<Engine, Failure> {
    let keys = KeyRing::parse(&std::fs::read_to_string(folder.join("keys"))?)?;
    let options = EngineOptions {
        clock: clock.clone(),
        segment_bytes: (SEGMENT_BYTES * scale).min(EngineOptions::default().segment_bytes),
        // Windows follow the real clock, on which all reads of a month would be repeats.
        audit_window_ms: 0,
        ..EngineOptions::folder(folder.join("data"))
    };
    let engine = Engine::open(options.with_keys(Some(&keys))?)?;
    engine.ensure_tenant(TENANT)?;
    engine.enable_removal();
    engine.set_signing_keys(Signer::parse_list(&Signer::key_file("bench.example", &[1; 32])?)?);
    Ok(engine)
}

impl Database {
    /// Creates it in an empty folder. The simulation starts at the present, so a server that opens
    /// a copy finds nothing due by the system clock.
    pub fn create(folder: PathBuf, scale: u64) -> Result<Database, Failure> {
        remove(&folder)?;
        std::fs::create_dir_all(&folder)?;
        std::fs::write(folder.join("keys"), KeyRing::generate_key()?.as_str())?;
        let start_ns = SystemClock.wall_ns();
        let clock = Arc::new(SimulatedClock(start_ns.into()));
        let engine = open(&folder, &clock, scale)?;
        let caller =
            Arc::new(engine.caller("app", TENANT, Role::Admin, true).allowing_removal(true));
        let (producer, checkpoint) = Default::default();
        Ok(Database { folder, clock, start_ns, scale, engine, caller, producer, checkpoint })
    }

    pub fn directory(&self) -> PathBuf {
        self.folder.join("data")
    }

    pub fn key_file(&self) -> PathBuf {
        self.folder.join("keys")
    }

    /// Closes the database for the duration of `work`.
    pub fn while_closed<T>(
        &mut self,
        work: impl FnOnce(&Database) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        self.engine.close();
        let result = work(self)?;
        self.engine = open(&self.folder, &self.clock, self.scale)?;
        Ok(result)
    }

    /// Closes and deletes it.
    pub fn remove(self) -> Result<(), Failure> {
        self.engine.close();
        remove(&self.folder)
    }

    /// Moves the clock to the midnight after a number of days.
    pub fn pass_days(&self, days: u64) {
        self.clock.0.fetch_max(self.start_ns + days * DAY_NS, Ordering::SeqCst);
    }

    /// Opens a producer, as a new client would.
    pub fn connect(&mut self) -> Result<(), Failure> {
        let opened = self.call(Request::OpenProducer(Default::default()))?;
        self.producer = (body!(opened, OpenProducer).producer_id, 1);
        Ok(())
    }

    /// Moves the clock by at most this share of a day. The steps vary, because regular timestamps
    /// would take less space than real ones.
    pub fn pass_time(&self, steps_per_day: u64) {
        let random = self.clock.wall_ns().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16;
        self.clock.0.fetch_add(1 + random % (DAY_NS / steps_per_day), Ordering::SeqCst);
    }

    fn call(&self, request: Request) -> Result<EngineResponse, Failure> {
        Ok(block_on(self.engine.handle_blocking(&self.caller, request, Bytes::new(), None, true))?)
    }

    /// Sends requests concurrently, so that they can share a sync.
    fn call_all(&self, requests: Vec<(Request, Bytes)>) -> Result<Vec<EngineResponse>, Failure> {
        let is_alone = requests.len() == 1;
        let send = |(request, payload)| {
            self.engine.handle_blocking(&self.caller, request, payload, None, is_alone)
        };
        let sent: Vec<_> = requests.into_iter().map(send).collect();
        Ok(sent.into_iter().map(block_on).collect::<Result<_, _>>()?)
    }

    /// Sets a policy, which also deletes emptied streams if they expire as a whole.
    pub fn set_policy(&self, request: SetPolicyRequest) -> Result<(), Failure> {
        if !request.whole_stream {
            return self.call(Request::SetPolicy(request)).map(drop);
        }
        let mut policy = Vec::new();
        request.encode(&mut policy);
        self.call(Request::SetDeletingPolicy(SetDeletingPolicyRequest { policy })).map(drop)
    }

    pub fn create_streams(
        &self,
        names: impl Iterator<Item = String>,
        class: DataClass,
    ) -> Result<Vec<u64>, Failure> {
        let create = |name| CreateStreamRequest { name, data_class: class.number() };
        let requests = names.map(|name| (Request::CreateStream(create(name)), Bytes::new()));
        let created = self.call_all(requests.collect())?.into_iter();
        created.map(|response| Ok(body!(response, CreateStream).stream_id)).collect()
    }

    /// Appends each batch to its stream, concurrently.
    pub fn append(&mut self, batches: &[(u64, EventBatch)]) -> Result<(), Failure> {
        let (producer_id, acked_below) = self.producer;
        self.producer.1 += batches.len() as u64;
        let requests = batches.iter().zip(acked_below..).map(|((stream_id, batch), sequence)| {
            let request = AppendRequest {
                stream_id: *stream_id,
                expected_offset: u64::MAX,
                producer_id,
                sequence,
                acked_below,
                count: batch.count(),
                payload_crc: batch.crc(),
            };
            (Request::Append(request), batch.payload().clone())
        });
        self.call_all(requests.collect()).map(drop)
    }

    /// Reads the events of a subject, from an offset on.
    pub fn read(&self, stream_id: u64, from_offset: u64, subject: String) -> Result<(), Failure> {
        let request = ReadFilteredRequest {
            stream_id,
            from_offset,
            filter: EventFilter { subjects: vec![subject], ..Default::default() },
            max_events: u64::MAX,
            ..Default::default()
        };
        let response = self.call(Request::ReadFiltered(request))?;
        let mut payload = response.payload.ok_or("a read has no payload")?;
        while let Some(chunk) =
            block_on(std::future::poll_fn(|cx| payload.poll_chunk(cx, CHUNK_BYTES)))
        {
            chunk?;
        }
        Ok(())
    }

    /// Erases a subject in all streams, and returns the number of its events.
    pub fn erase(&self, reference: String, subject: String) -> Result<u64, Failure> {
        let request = EraseRequest { reference, subject, ..Default::default() };
        Ok(body!(self.call(Request::Erase(request))?, Erase).erased)
    }

    pub fn sign(&mut self) -> Result<(), Failure> {
        let signed = self.call(Request::SignLedger(Default::default()))?;
        self.checkpoint = body!(signed, SignLedger).checkpoint;
        Ok(())
    }

    pub fn compact(&self) -> Result<(), Failure> {
        Ok(self.engine.compact_now()?)
    }

    /// Does a day's background work at once, without the rate limits of a server.
    pub fn maintain(&self) -> Result<(), Failure> {
        block_on(self.engine.run_expiry())?;
        self.compact()?;
        Ok(self.engine.compress_now(CompressionSettings::default().after, &mut |_, _| true)?)
    }

    /// Converts every file to a new key, and destroys the old one.
    pub fn rotate_key(&self) -> Result<(), Failure> {
        let disk = self.engine.encrypted_disk().ok_or("the database is not encrypted")?;
        let (new, old) = (KeyRing::generate_key()?, std::fs::read_to_string(self.key_file())?);
        disk.set_keys(KeyRing::parse(&format!("{}\n{old}", new.as_str()))?)?;
        while disk.convert_step()?.is_some() {}
        disk.set_keys(disk.keys().current_only())?;
        Ok(std::fs::write(self.key_file(), new.as_str())?)
    }

    /// Opens the directory as another program would, without changing it.
    pub fn reader(&self) -> Result<blocking::Client, Failure> {
        let folder = self.folder.display();
        let address = format!("embedded:{folder}/data?read_only=true&key_file={folder}/keys");
        Ok(blocking::Client::connect(Config::new([address]).tenant(TENANT))?)
    }

    /// Verifies all retained events and the ledger against a signed checkpoint.
    pub fn verify(&mut self) -> Result<HistoryReport, Failure> {
        self.sign()?;
        let public_key = self.engine.public_keys().pop().ok_or("there is no signing key")?;
        let call = CallOptions { timeout_ms: Some(VERIFY_TIMEOUT_MS), ..Default::default() };
        let report = self.while_closed(|database| {
            Ok(database.reader()?.verify_history(&database.checkpoint, &public_key, &call)?)
        })?;
        match report.unverifiable.len() {
            0 => Ok(report),
            ranges => Err(format!("{ranges} ranges of events are unverifiable").into()),
        }
    }
}
