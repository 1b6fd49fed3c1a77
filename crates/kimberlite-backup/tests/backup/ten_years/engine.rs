//! What a single node and a cluster share: the clock, the options, and a client without a server,
//! which could not run on that clock.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};

use kimberlite::blocking::Client;
use kimberlite::core::{Chunks, Executor};
use kimberlite_engine::{Caller, Clock, Engine, EngineOptions, Storage, TaggedResponse};
use kimberlite_log::FaultyDisk;
use kimberlite_proof::Signer;
use kimberlite_wire::{Response, Role, Tagged};

const SIGNING_KEY: &str = include_str!("../../../../../test-fixtures/proofs/sign.key");
pub const PUBLIC_KEY: &str = include_str!("../../../../../test-fixtures/proofs/sign.pub");

const TENANT: u64 = 1;
/// Midnight before 1 January 2016, in UTC.
const START_NS: u64 = 1_451_606_400_000_000_000;
const HOUR_NS: u64 = 3_600_000_000_000;

/// The time of an hour on a simulated day.
pub fn time_ns(day: u64, hour: u64) -> u64 {
    START_NS + (24 * day + hour) * HOUR_NS
}

/// The simulated day of a time.
pub fn day_of(timestamp_ns: u64) -> u64 {
    (timestamp_ns - START_NS) / (24 * HOUR_NS)
}

#[derive(Debug, Default)]
pub struct SimulatedClock(AtomicU64);

impl SimulatedClock {
    pub fn advance_to(&self, day: u64, hour: u64) {
        let now_ns = time_ns(day, hour);
        assert!(self.0.swap(now_ns, Ordering::SeqCst) <= now_ns, "the clock goes backwards");
    }
}

impl Clock for SimulatedClock {
    fn wall_ns(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    fn monotonic_ns(&self) -> u64 {
        self.wall_ns()
    }
}

pub fn engine_options(disk: &FaultyDisk, clock: &Arc<SimulatedClock>) -> EngineOptions {
    EngineOptions {
        storage: Storage::Disk(Arc::new(disk.clone())),
        clock: clock.clone(),
        segment_bytes: 1 << 16,
        query_timeout_ms: 3_600_000,
        ..EngineOptions::default()
    }
}

/// Completes the start of an engine.
pub fn configure(engine: &Engine) {
    assert_eq!(engine.rejected_checkpoints(), 0, "recovery rejects a checkpoint");
    engine.enable_removal();
    engine.set_signing_keys(Signer::parse_list(SIGNING_KEY).unwrap());
}

pub fn officer(engine: &Engine) -> Arc<Caller> {
    Arc::new(engine.caller("officer", TENANT, Role::Admin, true).allowing_removal(true))
}

pub fn direct_client(executor: Arc<dyn Executor>, log_id: [u8; 16]) -> Client {
    kimberlite::Client::from(kimberlite::core::Client::direct(executor, TENANT, log_id)).into()
}

/// Converts an engine's response to an executor's.
pub fn with_chunks(response: TaggedResponse) -> (Tagged<Response>, Chunks) {
    let (body, mut payload) = response.split();
    let chunks = move |cx: &mut Context<'_>| match &mut payload {
        Some(payload) => payload.poll_chunk(cx, 1 << 18),
        None => Poll::Ready(None),
    };
    (body, Box::new(chunks))
}
