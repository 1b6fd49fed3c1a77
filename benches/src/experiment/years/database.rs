//! An encrypted database on a simulated clock, and the requests that the workload sends to it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use kimberlite_client::{CallOptions, Config, HistoryReport, block_on, blocking};
use kimberlite_engine::{Clock, CompressionSettings, Engine, EngineOptions, KeyRing, SystemClock};
use kimberlite_proof::Signer;
use kimberlite_wire::{EraseRequest, Request, SetPolicyRequest, Tagged, tag};

use crate::Failure;
use crate::context::remove;
use crate::session::{Session, TENANT, body};
use crate::simulated_clock::SimulatedClock;

pub const DAY_MS: u64 = 24 * 3_600_000;
const DAY_NS: u64 = DAY_MS * 1_000_000;
/// Holds a day's work. With the default size, each simulated day would zero-fill 8 MiB that its
/// compaction then discards.
const SEGMENT_BYTES: u64 = 1 << 20;
const VERIFY_TIMEOUT_MS: u64 = 1_200_000;

pub struct Database {
    /// Holds the data directory and the key file.
    folder: PathBuf,
    clock: Arc<SimulatedClock>,
    start_ns: u64,
    scale: u64,
    pub session: Session,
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
        let clock = Arc::new(SimulatedClock::new(start_ns));
        let engine = open(&folder, &clock, scale)?;
        let (session, checkpoint) = (Session::new(engine), Default::default());
        Ok(Database { folder, clock, start_ns, scale, session, checkpoint })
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
        self.session.engine.close();
        let result = work(self)?;
        self.session.engine = open(&self.folder, &self.clock, self.scale)?;
        Ok(result)
    }

    /// Closes and deletes it.
    pub fn remove(self) -> Result<(), Failure> {
        self.session.engine.close();
        remove(&self.folder)
    }

    /// Moves the clock to the midnight after a number of days.
    pub fn pass_days(&self, days: u64) {
        self.clock.advance_to(self.start_ns + days * DAY_NS);
    }

    /// Moves the clock by at most this share of a day. The steps vary, because regular timestamps
    /// would take less space than real ones.
    pub fn pass_time(&self, steps_per_day: u64) {
        let random = self.clock.wall_ns().wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 16;
        self.clock.advance_by(1 + random % (DAY_NS / steps_per_day));
    }

    /// Sets a policy, which also deletes emptied streams if they expire as a whole.
    pub fn set_policy(&self, request: SetPolicyRequest) -> Result<(), Failure> {
        let deletes_empty = request.whole_stream;
        let request = Tagged::from(Request::SetPolicy(request));
        self.session.call(request.with(tag::DELETE_EMPTY, deletes_empty)).map(drop)
    }

    /// Erases a subject in all streams, and returns the number of its events.
    pub fn erase(&self, reference: String, subject: String) -> Result<u64, Failure> {
        let request = EraseRequest { reference, subject, ..Default::default() };
        Ok(body!(self.session.call(Request::Erase(request))?, Erase).erased)
    }

    pub fn sign(&mut self) -> Result<(), Failure> {
        let signed = self.session.call(Request::SignLedger(Default::default()))?;
        self.checkpoint = body!(signed, SignLedger).checkpoint;
        Ok(())
    }

    pub fn compact(&self) -> Result<(), Failure> {
        Ok(self.session.engine.compact_now()?)
    }

    /// Does a day's background work at once, without the rate limits of a server.
    pub fn maintain(&self) -> Result<(), Failure> {
        block_on(self.session.engine.run_expiry())?;
        self.compact()?;
        Ok(self
            .session
            .engine
            .compress_now(CompressionSettings::default().after, &mut |_, _| true)?)
    }

    /// Converts every file to a new key, and destroys the old one.
    pub fn rotate_key(&self) -> Result<(), Failure> {
        let disk = self.session.engine.encrypted_disk().ok_or("the database is not encrypted")?;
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
        let public_key =
            self.session.engine.public_keys().pop().ok_or("there is no signing key")?;
        let call = CallOptions { timeout_ms: Some(VERIFY_TIMEOUT_MS), ..Default::default() };
        self.while_closed(|database| {
            Ok(database.reader()?.verify_history(&database.checkpoint, &public_key, &call)?)
        })
    }
}
