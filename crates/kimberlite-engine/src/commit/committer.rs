//! Group commit: takes everything that waits, decides on it, writes it as one group, applies it and
//! replies. No reply leaves before the state on which it was decided is durable. A caller's thread
//! can do the same for a small append that nothing else waits with.

use std::collections::VecDeque;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use kimberlite_log::{EntryDraft, EntryLocation, LogSpace, LogWriter, StateMachine};
use kimberlite_wire::{Error, ErrorCode, Response};

use super::decider::{DecidedJob, Decider, apply_entry};
use super::failures::CommitFailures;
use super::sequencer::{CommitGroup, NextEntry, SpaceLimit};
use crate::clock::ClockReading;
use crate::errors;
use crate::queue::{CommitJob, CommitQueue, CommitResult, Wakeup};
use crate::state::{EngineStateMachine, SINGLE_NODE_TERM};
use crate::sync::{Mutex, lock, thread};

/// If a commit takes less than this, waiting for a larger batch is not worth it.
const CHEAP_COMMIT: Duration = Duration::from_micros(50);
/// If a commit takes longer than this, callers leave it to the commit thread: they could not give
/// up waiting at their deadlines.
const FAST_COMMIT: Duration = Duration::from_millis(2);
/// How often the commit thread yields to callers that are about to send more, before it begins a
/// group.
const MAX_YIELDS: usize = 8;
/// A buffer for blocks is reused unless a group made it larger than this.
const MAX_SPARE_BUFFER_BYTES: usize = 32 << 20;

/// Holds the committer while nobody commits; empty once it has ended.
pub(super) type CommitterSlot = Mutex<Option<Committer>>;

/// Writes to the log and the state. One thread uses it at a time.
#[derive(Debug)]
pub(crate) struct Committer {
    pub(super) decider: Decider,
    writer: LogWriter,
    /// The epoch that began when the log was opened, and the number of its last entry.
    epoch: Option<u64>,
    ordinal: u64,
    spare_buffer: Vec<u8>,
    /// How many jobs the last group held.
    last_group: usize,
    /// How long the last group took to be durable.
    last_commit: Duration,
    failures: CommitFailures,
    /// Set when committed entries could not be applied: the state no longer matches the log.
    broken: Option<Error>,
}

impl Committer {
    pub(crate) fn new(decider: Decider, mut writer: LogWriter) -> Committer {
        announce_removal(&mut writer, &decider.machine);
        Committer {
            decider,
            writer,
            epoch: None,
            ordinal: 0,
            spare_buffer: Vec::new(),
            last_group: 0,
            last_commit: Duration::ZERO,
            failures: CommitFailures::default(),
            broken: None,
        }
    }

    /// The work of the commit thread: commits until the queue is closed and empty, then closes the
    /// log. STORAGE if that failed; the defect if a caller's thread met one.
    pub(super) fn run(slot: &CommitterSlot, queue: &CommitQueue) -> Result<(), Error> {
        let mut waiting = VecDeque::new();
        loop {
            let mut wakeup = Wakeup::Idle;
            if waiting.is_empty() {
                let Some(wake_at) = lock(slot).as_ref().map(Committer::wake_at) else { break };
                wakeup = queue.take(wake_at);
            } else {
                queue.take_more(&mut waiting);
            }
            let mut guard = lock(slot);
            let Some(committer) = guard.as_mut() else { break };
            match wakeup {
                Wakeup::Jobs(jobs) => {
                    waiting = jobs;
                    committer.wait_for_group(&mut waiting);
                }
                Wakeup::Idle => {}
                Wakeup::Closed => break,
            }
            committer.decider.run_maintenance(&mut waiting);
            committer.commit_group(&mut waiting);
        }
        // Taken apart from the match, which would hold the lock while the log closes.
        let committer = lock(slot).take();
        match committer {
            Some(committer) => committer.close(waiting),
            None => Err(queue.end_error().unwrap_or_else(errors::closed)),
        }
    }

    /// Commits what is left and closes the log.
    pub(crate) fn close(mut self, mut waiting: VecDeque<CommitJob>) -> Result<(), Error> {
        self.decider.queue.take_more(&mut waiting);
        waiting.extend(self.decider.audit.end_windows(true));
        while !waiting.is_empty() {
            self.commit_group(&mut waiting);
        }
        // A state that lacks committed entries must not be stored.
        let machine = self.broken.is_none().then_some(&self.decider.machine as &dyn StateMachine);
        let proven = self.writer.mark_clean_shutdown();
        self.decider.stats.proven.store(proven.is_ok(), Ordering::Relaxed);
        proven.and_then(|()| self.writer.close_with_checkpoint(machine)).inspect_err(|error| {
            tracing::warn!(%error, "the log was not closed cleanly");
        })
    }

    /// See [`LogWriter::roll`].
    pub(super) fn roll(&mut self, position: u64) -> Result<(), Error> {
        self.writer.roll(position)
    }

    /// When maintenance is due next.
    fn wake_at(&self) -> Option<Instant> {
        self.decider.audit.next_end().into_iter().chain([self.decider.next_expiry]).min()
    }

    /// Whether a caller may commit these jobs on its own thread: they must not start a segment, and
    /// with a disk the caller must be likely to be alone and done soon.
    pub(super) fn allows_inline(&self, jobs: &VecDeque<CommitJob>, has_disk: bool) -> bool {
        let bytes: usize = jobs.iter().map(CommitJob::bytes).sum();
        let is_fast = self.last_group <= 1 && self.last_commit < FAST_COMMIT;
        bytes as u64 * 2 < self.writer.free_segment_bytes() && (is_fast || !has_disk)
    }

    /// After a large group, the callers that got their replies are just sending their next
    /// requests. Yields to them while more comes: a group of the first few would make all others
    /// wait for one more write. A single caller never waits.
    fn wait_for_group(&mut self, waiting: &mut VecDeque<CommitJob>) {
        if self.last_commit < CHEAP_COMMIT {
            return;
        }
        for _ in 0..MAX_YIELDS {
            if waiting.len() * 2 > self.last_group {
                break;
            }
            thread::yield_now();
            let before = waiting.len();
            self.decider.queue.take_more(waiting);
            if waiting.len() == before {
                break;
            }
        }
    }

    /// Takes as many jobs as one group holds, and commits them.
    pub(super) fn commit_group(&mut self, waiting: &mut VecDeque<CommitJob>) {
        if waiting.is_empty() {
            return;
        }
        let next_entry = match self.next_entry(waiting.iter()) {
            Ok(next_entry) => next_entry,
            Err(error) => {
                let error = error.without_effect();
                // A clock that has jumped must not block the step that precedes its confirmation.
                let is_rejected = |job: &CommitJob| self.broken.is_some() || job.is_requested();
                let (rejected, own): (VecDeque<_>, _) = waiting.drain(..).partition(is_rejected);
                *waiting = own;
                rejected.into_iter().for_each(|job| job.reply.send(Err(error.clone())));
                return;
            }
        };
        let now = Instant::now();
        let buffer = std::mem::take(&mut self.spare_buffer);
        let (drafts, next_entry, decided) = self.decider.decide(waiting, next_entry, buffer, None);
        self.last_group = decided.len();
        let had_failed = self.writer.failure().is_some();
        match self.write(drafts, next_entry, false) {
            Ok(()) => {
                self.decider.stats.group_requests.observe(decided.len() as u64);
                self.note_success(&decided, now);
                self.decider.reply(decided);
            }
            Err(error) => {
                let has_failed = self.writer.failure().is_some() || self.broken.is_some();
                let is_unknown = (has_failed && !had_failed) || self.writer.is_in_doubt();
                let decided = self.reply_durable(decided);
                self.commit_reserved(decided, &error, is_unknown);
            }
        }
    }

    /// Commits one group of a migration, which starts at a supplied time instead of the clock's.
    pub(super) fn commit_supplied(
        &mut self,
        timestamp_ns: u64,
        stage: impl FnOnce(&mut CommitGroup<'_>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if let Some(error) = &self.broken {
            return Err(error.clone());
        }
        let next_entry = NextEntry {
            index: self.writer.next_index(),
            epoch: self.epoch,
            ordinal: self.ordinal,
            timestamp_ns,
            clock: ClockReading::default(),
        };
        let mut group = CommitGroup::new(&self.decider.machine, next_entry, Vec::new());
        stage(&mut group)?;
        let (drafts, next_entry) = group.finish();
        self.write(drafts, next_entry, false)
    }

    /// Logs that a failure is over, unless only jobs succeeded that a full disk does not stop.
    fn note_success(&mut self, decided: &[DecidedJob], now: Instant) {
        let is_proof = |(job, result): &DecidedJob| result.is_ok() && !job.may_use_reserve();
        if decided.iter().any(is_proof)
            && let Some(refused) = self.failures.end(now)
        {
            tracing::warn!(refused, "commits have resumed");
        }
    }

    fn next_entry<'a>(
        &self,
        jobs: impl Iterator<Item = &'a CommitJob>,
    ) -> Result<NextEntry, Error> {
        if let Some(error) = &self.broken {
            return Err(error.clone());
        }
        let log_ns = self.writer.last_timestamp_ns();
        let demand = jobs.map(CommitJob::time_demand).max().unwrap_or_default();
        let (timestamp_ns, clock) = self.decider.clock.stamp(log_ns, demand)?;
        Ok(NextEntry {
            index: self.writer.next_index(),
            epoch: self.epoch,
            ordinal: self.ordinal,
            timestamp_ns,
            clock,
        })
    }

    /// After a failure: commits the jobs that may use the log's reserved space in a group of their
    /// own, and refuses all others. If the write itself failed (`is_unknown`), refused appends may
    /// have happened all the same; otherwise nothing of them was written.
    fn commit_reserved(&mut self, decided: Vec<DecidedJob>, error: &Error, is_unknown: bool) {
        let (again, mut refused): (Vec<_>, Vec<_>) =
            decided.into_iter().partition(|(job, _)| job.may_use_reserve());
        if !is_unknown {
            refused = self.reply_without_entries(refused, error);
        }
        // A read-only log refuses every group, which is no failure.
        if error.code != ErrorCode::PermissionDenied
            && let Some(refused) = self.failures.begin_or_continue(refused.len(), Instant::now())
        {
            tracing::error!(%error, refused, "a group could not be committed");
        }
        for (job, result) in refused {
            // A refusal was decided on a state that did not come to be, so it is replaced as well.
            let mut error = error.clone();
            if is_unknown && result.is_ok() {
                error.outcome_unknown = job.operation.append_key();
            } else {
                error.no_effect = true;
            }
            job.reply.send(Err(error));
        }
        if again.is_empty() {
            return;
        }
        let results = self.next_entry(again.iter().map(|(job, _)| job)).and_then(|next_entry| {
            let mut group = CommitGroup::new(&self.decider.machine, next_entry, Vec::new());
            let results: Vec<_> = again.iter().map(|(job, _)| group.add(&job.operation)).collect();
            let (drafts, next_entry) = group.finish();
            self.write(drafts, next_entry, true).map(|()| results)
        });
        let jobs = again.into_iter().map(|(job, _)| job);
        match results {
            Ok(results) => self.decider.reply(jobs.zip(results)),
            Err(error) => jobs.for_each(|job| job.reply.send(Err(error.clone()))),
        }
    }

    /// Replies to the jobs of a rejected group that need no entry; returns the others.
    fn reply_without_entries(&self, decided: Vec<DecidedJob>, error: &Error) -> Vec<DecidedJob> {
        let Ok(next_entry) = self.next_entry(decided.iter().map(|(job, _)| job)) else {
            return decided;
        };
        let mut group = CommitGroup::new(&self.decider.machine, next_entry, Vec::new());
        let mut limit = SpaceLimit { left: LogSpace { bytes: 0, bytes_with_reserve: 0 }, error };
        let (mut rest, mut done) = (Vec::new(), Vec::new());
        for (job, _) in decided {
            let result = group.add_within(&job, &mut limit);
            let needs_entry = group.has_denied_space.take() && result.is_err();
            let jobs = if needs_entry { &mut rest } else { &mut done };
            jobs.push((job, result));
        }
        drop(group);
        self.decider.reply(done);
        rest
    }

    /// Replies to the jobs of a rejected group whose entries are in the log, from an earlier group
    /// or because the disk became full in the middle of this one; returns the others.
    fn reply_durable(&self, decided: Vec<DecidedJob>) -> Vec<DecidedJob> {
        let last = self.decider.machine.applied.position();
        let is_durable = |result: &CommitResult| match result {
            Ok(Some(response)) => position_of(response).is_some_and(|position| position <= last),
            _ => false,
        };
        let (durable, rest): (Vec<_>, Vec<_>) =
            decided.into_iter().partition(|(_, result)| is_durable(result));
        self.decider.reply(durable);
        rest
    }

    /// Makes the entries durable and applies them. If that fails, applies those that became durable
    /// all the same.
    fn write(
        &mut self,
        mut drafts: Vec<EntryDraft>,
        next_entry: NextEntry,
        use_reserve: bool,
    ) -> Result<(), Error> {
        if drafts.is_empty() {
            return Ok(());
        }
        let started = Instant::now();
        let written = if use_reserve {
            self.writer.commit_reserved(&drafts)
        } else {
            self.writer.commit(&drafts)
        };
        self.last_commit = started.elapsed();
        self.count_group(&drafts, written.as_deref().unwrap_or(&[]));
        let (durable, locations) = match &written {
            Ok(locations) => {
                (self.epoch, self.ordinal) = (next_entry.epoch, next_entry.ordinal);
                (&drafts[..], &locations[..])
            }
            Err(_) => {
                // Entries after a refusal belong to a new epoch: if refused ones turn up in the log
                // after all, they must be void.
                self.epoch = None;
                let locations = self.writer.durable_prefix();
                (&drafts[..locations.len()], locations)
            }
        };
        apply_entries(&mut self.decider.machine, durable, locations)
            .inspect_err(|error| self.broken = Some(error.clone()))?;
        announce_removal(&mut self.writer, &self.decider.machine);
        // Memory that was written before is much faster to write, so the next group reuses the
        // largest buffer.
        let buffers = drafts.iter_mut().map(|draft| std::mem::take(&mut draft.blocks));
        if let Some(mut largest) = buffers.max_by_key(Vec::capacity)
            && largest.capacity() <= MAX_SPARE_BUFFER_BYTES
        {
            largest.clear();
            self.spare_buffer = largest;
        }
        written.map(drop)
    }

    /// Counts what became durable; without locations, nothing did.
    fn count_group(&self, drafts: &[EntryDraft], locations: &[EntryLocation]) {
        self.decider.stats.failed.store(self.writer.failure().is_some(), Ordering::Relaxed);
        let Some(last) = locations.last() else { return };
        let block_bytes = drafts.iter().map(|draft| draft.blocks.len() as u64).sum();
        self.decider.stats.groups.fetch_add(1, Ordering::Relaxed);
        self.decider.stats.block_bytes.fetch_add(block_bytes, Ordering::Relaxed);
        self.decider.stats.commit.observe_duration(self.last_commit);
        self.decider.stats.sync.observe_duration(self.writer.last_sync());
        self.decider.stats.segment.store(last.segment, Ordering::Relaxed);
    }
}

fn announce_removal(writer: &mut LogWriter, machine: &EngineStateMachine) {
    let position = machine.applied.catalogue().removals.last_position;
    writer.announce_removal(position);
}

/// Applies entries that the log has stored at these locations.
pub(super) fn apply_entries(
    machine: &mut EngineStateMachine,
    drafts: &[EntryDraft],
    locations: &[EntryLocation],
) -> Result<(), Error> {
    if drafts.len() != locations.len() {
        let detail = format!("the log stored {} of {} entries", locations.len(), drafts.len());
        return Err(Error::new(ErrorCode::Internal, detail));
    }
    for (draft, location) in drafts.iter().zip(locations) {
        apply_entry(machine, SINGLE_NODE_TERM, draft, *location)?;
    }
    if let Some(last) = locations.last() {
        machine.publish(last.index);
    }
    Ok(())
}

/// The position by which the operation is in the log; `None` for a response without one.
fn position_of(response: &Response) -> Option<u64> {
    match response {
        Response::Append(done) => Some(done.position),
        Response::Transact(done) => Some(done.position),
        Response::ClaimReader(done) => Some(done.position),
        Response::CommitReader(done) => Some(done.position),
        Response::GroupHeartbeat(done) => Some(done.position),
        Response::ResolveParked(done) => Some(done.position),
        Response::RewindReader(done) => Some(done.position),
        Response::DeleteReader(done) => Some(done.position),
        Response::SetView(done) => Some(done.position),
        Response::SetIndex(done) => Some(done.position),
        Response::SetAppendRule(done) => Some(done.position),
        Response::SetQuota(done) => Some(done.position),
        Response::SetPolicy(done) => Some(done.position),
        Response::PlaceHold(done) => Some(done.position),
        Response::ReleaseHold(done) => Some(done.position),
        Response::CreateStream(done) => Some(done.position),
        Response::OpenProducer(done) => Some(done.position),
        Response::CreateTenant(done) => Some(done.position),
        Response::DeleteTenant(done) => Some(done.position),
        _ => None,
    }
}
