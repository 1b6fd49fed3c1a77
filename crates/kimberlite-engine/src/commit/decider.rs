//! What committing needs wherever the entries are stored: deciding, applying and replying.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Waker;
use std::time::{Duration, Instant};

use kimberlite_log::{ENTRY_HEADER_BYTES, EntryDraft, EntryLocation, REQUEST_ROW_BYTES};
use kimberlite_wire::{Error, ErrorCode};

use super::sequencer::{CommitGroup, NextEntry, SpaceLimit};
use crate::audit::AuditRecorder;
use crate::clock::CommitClock;
use crate::options::EngineOptions;
use crate::queue::{CommitJob, CommitQueue, CommitResult, WriteOperation};
use crate::state::{Command, EngineStateMachine, EntryToApply};
use crate::stats::CommitStats;

/// How often idle producers are looked for.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(3_600);

/// A job with the result that it gets once its group is durable.
pub(super) type DecidedJob = (CommitJob, CommitResult);

/// Owns the state, and turns the queue's jobs into entries.
#[derive(Debug)]
pub(crate) struct Decider {
    pub(crate) machine: EngineStateMachine,
    pub(crate) queue: Arc<CommitQueue>,
    pub(crate) audit: Arc<AuditRecorder>,
    pub(crate) clock: Arc<CommitClock>,
    pub(crate) stats: Arc<CommitStats>,
    pub(super) next_expiry: Instant,
}

impl Decider {
    pub(crate) fn new(machine: EngineStateMachine, options: &EngineOptions) -> Decider {
        let queue = Arc::new(CommitQueue::default());
        let log_ns = machine.applied.last_timestamp_ns();
        let clock = Arc::new(CommitClock::new(options.clock.clone(), log_ns));
        Decider {
            audit: Arc::new(AuditRecorder::new(&queue, &machine.applied, &clock, options)),
            machine,
            queue,
            clock,
            stats: Arc::new(CommitStats::new()),
            next_expiry: Instant::now() + EXPIRY_INTERVAL,
        }
    }

    /// Adds the jobs that are due: the ends of audit windows, and the expiry of idle producers.
    pub(super) fn run_maintenance(&mut self, waiting: &mut VecDeque<CommitJob>) {
        waiting.extend(self.audit.end_windows(false));
        let now = Instant::now();
        if now < self.next_expiry {
            return;
        }
        self.next_expiry = now + EXPIRY_INTERVAL;
        let last_ns = self.machine.applied.last_timestamp_ns();
        if !self.machine.producers.idle(self.clock.now_ns(last_ns)).is_empty() {
            waiting.push_back(CommitJob::internal(WriteOperation::ExpireProducers));
        }
    }

    /// Decides on as many jobs as one group holds; its blocks go into `buffer`. Returns its entries,
    /// what the entry after them gets, and the jobs.
    pub(super) fn decide(
        &self,
        waiting: &mut VecDeque<CommitJob>,
        next_entry: NextEntry,
        buffer: Vec<u8>,
        mut limit: Option<SpaceLimit<'_>>,
    ) -> (Vec<EntryDraft>, NextEntry, Vec<DecidedJob>) {
        let now = Instant::now();
        let mut decided = Vec::with_capacity(waiting.len());
        let mut group = CommitGroup::new(&self.machine, next_entry, buffer);
        while !group.is_full() {
            let Some(job) = waiting.pop_front() else { break };
            if job.deadline.is_some_and(|deadline| deadline <= now) {
                job.reply.send(Err(deadline_passed()));
                continue;
            }
            if job.operation.needs_own_group() {
                group.is_ended = true;
                if !decided.is_empty() {
                    waiting.push_front(job);
                    break;
                }
            }
            let result = match &mut limit {
                Some(limit) => group.add_within(&job, limit),
                None => group.add(&job.operation),
            };
            decided.push((job, result));
        }
        let has_room = limit.is_none_or(|limit| limit.left.holds(ENTRY_HEADER_BYTES as u64, false));
        let may_add = !decided.is_empty() && !group.is_full() && has_room;
        if may_add
            && self.machine.outdated_member.is_none()
            && self.machine.applied.awaits_format_5()
        {
            group.push_command(&Command::RequireFormat5);
        }
        let (drafts, next_entry) = group.finish();
        (drafts, next_entry, decided)
    }

    /// Counts jobs whose group is durable, and replies to them.
    pub(super) fn reply(&self, decided: impl IntoIterator<Item = DecidedJob>) {
        let add = |counter: &AtomicU64, count: u32| {
            counter.fetch_add(u64::from(count), Ordering::Relaxed);
        };
        let delivered = decided.into_iter().filter_map(|(job, result)| {
            match (&job.operation, &result) {
                (
                    WriteOperation::Audit { events, .. } | WriteOperation::OwnAudit { events, .. },
                    Ok(_),
                ) => {
                    add(&self.stats.audit_records, events.count());
                }
                (operation, Ok(_)) => {
                    if let Some(request) = operation.events_request() {
                        add(&self.stats.appends, 1);
                        add(&self.stats.events, request.count);
                    }
                }
                _ => {}
            }
            job.reply.deliver(result)
        });
        let wakers: Vec<Waker> = delivered.collect();
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// Applies an entry that the log has stored at this location.
pub(super) fn apply_entry(
    machine: &mut EngineStateMachine,
    term: u64,
    draft: &EntryDraft,
    location: EntryLocation,
) -> Result<(), Error> {
    let before_blocks = ENTRY_HEADER_BYTES + draft.rows.len() * REQUEST_ROW_BYTES;
    machine.apply(EntryToApply {
        kind: draft.kind,
        term,
        index: location.index,
        epoch: draft.epoch,
        ordinal: draft.ordinal,
        timestamp_ns: draft.timestamp_ns,
        rows: draft.rows.iter().copied(),
        command: &draft.command,
        blocks: &draft.blocks,
        segment: location.segment,
        blocks_start: location.position + before_blocks as u64,
    })
}

fn deadline_passed() -> Error {
    let detail =
        "the deadline passed while the request waited to be committed; nothing was written";
    Error::new(ErrorCode::Timeout, detail)
}
