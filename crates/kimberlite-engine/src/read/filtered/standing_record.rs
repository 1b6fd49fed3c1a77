//! The audit records of a subscription whose filter names both subjects and types.
//!
//! A match would tell an auditor that the patient had an event of that type, also after an erasure.
//! These records therefore follow a schedule that depends only on the subscription's age.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use kimberlite_wire::{Error, EventFilter, Operation};

use super::merge::BlockMerge;
use crate::audit::{MAX_WINDOW_MS, RecordedFilter, TypeSearch};
use crate::caller::Caller;
use crate::read::read_path::ReadPath;
use crate::response::BoxFuture;

/// A record covers at least this long, also if reads share no windows.
const MIN_SPAN: Duration = Duration::from_secs(1);

pub(super) struct StandingRecord {
    caller: Arc<Caller>,
    filter: RecordedFilter,
    started: Instant,
    renew_at: Instant,
    /// The last timestamp that a durable record covers; `None` while no PHI stream is in scope.
    until_ns: Option<u64>,
    pending: Option<BoxFuture<'static, Result<u64, Error>>>,
}

impl StandingRecord {
    pub(super) fn new(caller: Arc<Caller>, filter: RecordedFilter) -> StandingRecord {
        debug_assert!(filter.hides_matches());
        let started = Instant::now();
        StandingRecord { caller, filter, started, renew_at: started, until_ns: None, pending: None }
    }

    /// States that PHI is about to be sent, possibly from a stream that is new in the scope.
    pub(super) fn require(&mut self) {
        self.until_ns.get_or_insert(0);
    }

    /// Ready once a durable record covers every event that is in the log now.
    pub(super) fn poll_covered(
        &mut self,
        cx: &mut Context<'_>,
        reads: &ReadPath,
        merge: &BlockMerge,
        filter: &EventFilter,
    ) -> Poll<Result<(), Error>> {
        if self.pending.is_none() && self.is_due(reads) {
            // Longer spans bound the number of records. Each overstates the subscription's life
            // by at most its age.
            let span = self.started.elapsed().max(Duration::from_millis(reads.audit.window_ms()));
            let span = span.clamp(MIN_SPAN, Duration::from_millis(MAX_WINDOW_MS));
            self.renew_at = Instant::now() + span / 2;
            if let Some(subscriber) = &merge.subscriber {
                subscriber.wake_at(self.renew_at);
            }
            if self.until_ns.is_some() || merge.includes_phi(reads, filter) {
                let stream = merge.stream().map(|it| &it.identity);
                let search = TypeSearch {
                    operation: Operation::Follow.audit_name(),
                    stream: stream.map(|it| (it.stream_id, &it.name[..])),
                    filter: &self.filter,
                    rows: 0,
                    may_block: false,
                };
                self.pending = Some(reads.audit.standing_search(&self.caller, &search, span));
            }
        }
        if let Some(pending) = &mut self.pending {
            let written = ready!(pending.as_mut().poll(cx));
            self.pending = None;
            self.until_ns = Some(written?);
        }
        Poll::Ready(Ok(()))
    }

    fn is_due(&self, reads: &ReadPath) -> bool {
        // The log's time can jump ahead of the schedule.
        self.until_ns.is_some_and(|until_ns| reads.applied.last_timestamp_ns() > until_ns)
            || Instant::now() >= self.renew_at
    }
}
