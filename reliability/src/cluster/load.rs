//! What runs beside the clients of the history: batches, a subscription to them, and reads at each
//! member. All of it is paced, so that many runs fit on a small machine.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use kimberlite_client::blocking::Client;
use kimberlite_client::{
    AppendOptions, CallOptions, DataClass, Error, ErrorCode, EventBatch, ExpectedOffset, StreamId,
};

use super::faults::sleep_ms;
use crate::callers::History;
use crate::history_client::{ReadState, connect, failed};
use crate::ledger::{Append, AppendOutcome, Ledger};
use crate::random::Random;
use crate::server::TOKEN;
use crate::workers::create;

/// What the batches of a run may hold before full disks no longer make them larger.
const MAX_FLOOD_BYTES: u64 = 40 << 20;
/// How long an append's outcome may stay unknown; every fault ends far sooner.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(90);

/// What the threads of a run share.
pub struct Load {
    /// Sends the batches and follows them.
    pub client: Client,
    /// The stream of the history.
    pub small: StreamId,
    /// The stream of the batches.
    pub batches: StreamId,
    /// A stream of health data, whose reads make followers hand audit records to the leader.
    health: StreamId,
    /// The calls on `small`.
    pub history: History,
    /// The appends to `batches`.
    pub ledger: Ledger,
    /// Set while a disk is full; only large batches reach the end of what is allocated.
    pub is_disk_full: AtomicBool,
    /// Set to end the load.
    pub stop: AtomicBool,
    next_id: AtomicU64,
    sent_bytes: AtomicU64,
}

impl Load {
    /// Creates the streams.
    pub fn new(client: Client) -> Result<Load, Error> {
        let small = create(&client, "history", DataClass::NonPhi)?;
        let batches = create(&client, "batches", DataClass::NonPhi)?;
        let health = create(&client, "health", DataClass::Phi)?;
        let events = EventBatch::from_events(["x"])?;
        client.append(health, ExpectedOffset::Any, events, &CallOptions::default())?;
        let (ledger, is_disk_full, stop, next_id, sent_bytes) = Default::default();
        let history = History::new();
        Ok(Load {
            client,
            small,
            batches,
            health,
            history,
            ledger,
            is_disk_full,
            stop,
            next_id,
            sent_bytes,
        })
    }

    /// Pauses for a random time of up to `max_ms`; returns whether the load goes on.
    pub fn pace(&self, max_ms: u64, random: &mut Random) -> bool {
        sleep_ms(random.between(0, max_ms));
        !self.stop.load(Ordering::SeqCst)
    }

    /// Appends batches, some with deadlines so short that their outcome must be settled by key.
    pub fn append_batches(&self, mut random: Random) -> Result<(), String> {
        while self.pace(400, &mut random) {
            let floods = self.is_disk_full.load(Ordering::SeqCst)
                && self.sent_bytes.load(Ordering::SeqCst) < MAX_FLOOD_BYTES;
            let append = Append {
                id: self.next_id.fetch_add(1, Ordering::SeqCst),
                stream: self.batches,
                count: random.between(1, 20) as u32,
                padding: random.between(0, if floods { 60_000 } else { 2_000 }) as usize,
                client: 0,
            };
            let bytes = u64::from(append.count) * append.padding as u64;
            self.sent_bytes.fetch_add(bytes, Ordering::SeqCst);
            self.ledger.begin(&append);
            let outcome = self.send(&append, *random.pick(&[2, 200, 10_000, 10_000]));
            self.ledger.end(append.id, outcome.map_err(|e| format!("batch {}: {e}", append.id))?);
        }
        Ok(())
    }

    fn send(&self, append: &Append, timeout_ms: u64) -> Result<AppendOutcome, Error> {
        let (events, any) = (|| EventBatch::from_events(append.events()), ExpectedOffset::Any);
        let options = CallOptions::timeout_ms(timeout_ms);
        let key = match self.client.append(append.stream, any, events()?, &options) {
            Ok(appended) => return Ok(AppendOutcome::Done(appended.first_offset)),
            Err(Error { outcome_unknown: Some(key), .. }) => key,
            Err(error) if is_expected(&error) => return Ok(AppendOutcome::Rejected),
            Err(error) => return Err(error),
        };
        let (start, options) = (Instant::now(), CallOptions::timeout_ms(10_000));
        loop {
            match self.client.append_with(
                append.stream,
                events()?,
                &AppendOptions::default().key(key),
                &options,
            ) {
                Ok(appended) => return Ok(AppendOutcome::Done(appended.first_offset)),
                Err(error) if is_expected(&error) && start.elapsed() < SETTLE_TIMEOUT => {
                    sleep_ms(100)
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// One subscription must deliver every batch once and in order, through all faults. `end` gives
    /// the stream's end once nobody appends any more.
    pub fn follow(&self, end: impl Fn() -> Option<u64>) -> Result<(), String> {
        let failed = |error| format!("the subscription: {error}");
        let subscription = self.client.subscribe(self.batches, 0, &CallOptions::default());
        let (subscription, mut next) = (subscription.map_err(failed)?, 0);
        let mut ended_at = None;
        while end().is_none_or(|end| next < end) {
            if end().is_some()
                && ended_at.get_or_insert_with(Instant::now).elapsed() > SETTLE_TIMEOUT
            {
                return Err(format!("the subscription stands still at {next}"));
            }
            let page = subscription.next(Some(Duration::from_millis(200))).map_err(failed)?;
            let Some(page) = page else { continue };
            if page.first_offset() != next {
                let first = page.first_offset();
                return Err(format!("the subscription continued at {first} instead of {next}"));
            }
            next = page.resume_offset();
            self.ledger.saw(self.batches, next);
        }
        Ok(())
    }

    /// Reads as client `number` of the history, each time through a new connection to one member.
    /// Clients that stay connected leave a deposed leader before it could give a stale answer.
    pub fn probe(&self, number: usize, address: &str, mut random: Random) -> Result<(), String> {
        let mut state = ReadState::new();
        while self.pace(800, &mut random) {
            let client = match connect(address, TOKEN, 1_000) {
                Ok(client) => client,
                Err(error) if is_expected(&error) => continue,
                Err(error) => return Err(format!("connecting to {address}: {error}")),
            };
            let read = || Ok(state.read(&client, self.small).unwrap_or_else(|e| failed(&e)));
            self.history.record(number, None, read)?;
            match client.read(self.health, 0, 1, 0, &CallOptions::default()) {
                Err(error) if !is_expected(&error) => return Err(format!("health data: {error}")),
                _ => {}
            }
        }
        Ok(())
    }
}

/// Whether a fault explains the error.
fn is_expected(error: &Error) -> bool {
    use ErrorCode::{ClusterUnavailable, ConnectionFailed, Overloaded, Storage, Timeout};
    matches!(error.code, ClusterUnavailable | ConnectionFailed | Overloaded | Storage | Timeout)
}
