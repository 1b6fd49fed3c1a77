//! The committer of a cluster's member. It decides and applies as a single node's does, but the
//! cluster stores the entries in between, so it has no thread and no method that waits.

use std::collections::{HashMap, VecDeque};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use kimberlite_log::{EntryDraft, EntryLocation, LogEntry, LogSpace, MemberLog, StateMachine};
use kimberlite_wire::{Error, ErrorCode};

use super::decider::{DecidedJob, Decider, apply_entry};
use super::forwarding;
use super::sequencer::{GROUP_BYTES, NextEntry, SpaceLimit};
use crate::caller::Caller;
use crate::queue::CommitJob;
use crate::state::ClusterHistory;

/// Decides on the writes of a member that leads, and applies committed entries on every member.
#[derive(Debug)]
pub struct MemberCommitter {
    decider: Decider,
    waiting: VecDeque<CommitJob>,
    /// The callers of whom an append was turned away or left in doubt, by address. Their later
    /// appends are turned away too, or they would overtake its repetition.
    turned_away: HashMap<usize, Weak<Caller>>,
}

/// Writes whose results hold once the entries that were decided with them are applied.
#[derive(Debug)]
pub struct DecidedWrites(Vec<DecidedJob>);

/// The log space that a group of waiting writes needs.
#[derive(Clone, Copy, Debug)]
pub struct GroupSize {
    /// The estimated size of its entries.
    pub bytes: u64,
    /// Whether all of them may use the reserve.
    pub may_use_reserve: bool,
    writes: usize,
}

/// A write that only the leader can make.
#[derive(Debug)]
pub struct ForwardedWrite {
    /// What the leader's [`crate::member::commit_forwarded`] takes.
    pub bytes: Vec<u8>,
    job: CommitJob,
}

impl ForwardedWrite {
    /// Answers whoever waits for it, once this member has applied it or has given up.
    pub fn finish(self, result: Result<(), Error>) {
        self.job.reply.send(result.map(|()| None));
    }
}

impl MemberCommitter {
    pub(crate) fn new(decider: Decider) -> MemberCommitter {
        MemberCommitter { decider, waiting: VecDeque::new(), turned_away: HashMap::new() }
    }

    /// The members and terms of the applied entries.
    pub fn history(&self) -> ClusterHistory {
        self.decider.machine.cluster.clone().unwrap_or_default()
    }

    /// A digest of all applied events. Members at the same position have the same one.
    pub fn history_digest(&self) -> u64 {
        self.decider.machine.history_digest
    }

    /// Whether every applied block that was compacted has its ledger record. Until then, the
    /// history digest can differ from that of other members.
    pub fn is_complete(&self) -> bool {
        self.decider.machine.applied.catalogue().removals.is_complete()
    }

    /// Sets the address of a member that has not announced format 5. While there is one, writes
    /// fail with VERSION_MISMATCH, except those that reads and membership changes need.
    pub fn set_outdated_member(&mut self, address: Option<String>) {
        self.decider.machine.outdated_member = address;
    }

    /// Sets the address of a member below format 6. While there is one, only the features that need
    /// that format are unavailable, unless the log has it already.
    pub fn set_member_below_format_6(&mut self, address: Option<String>) {
        let address = address.filter(|_| !self.has_format_6());
        *crate::sync::lock(&self.decider.machine.applied.member_below_format_6) = address;
    }

    /// Whether the log has entries that members below format 6 cannot apply.
    pub fn has_format_6(&self) -> bool {
        self.decider.machine.applied.catalogue().has_format_6
    }

    /// Whether it would give times by its clock, which it does not after a long jump ahead.
    pub fn accepts_clock(&self) -> bool {
        self.decider.clock.read(self.decider.machine.applied.last_timestamp_ns()).check().is_ok()
    }

    /// Treats its clock's lead over the log as a jump, which other members have witnessed.
    pub fn assume_clock_jump(&self) {
        self.decider.clock.assume_jump(self.decider.machine.applied.last_timestamp_ns());
    }

    /// How many writes wait.
    pub fn waiting(&mut self) -> usize {
        self.decider.queue.take_more(&mut self.waiting);
        self.waiting.len()
    }

    /// Ready once at least this many writes wait.
    pub fn poll_waiting(&mut self, cx: &mut Context<'_>, least: usize) -> Poll<()> {
        self.decider.queue.poll_take(&mut self.waiting, least, cx.waker())
    }

    /// Does what is due: ends calls at their deadlines, and queues maintenance. Call it often.
    pub fn tick(&mut self) {
        let mut due = VecDeque::new();
        self.decider.run_maintenance(&mut due);
        self.decider.queue.push_own(due);
        self.decider.queue.wake_overdue();
        self.turned_away.retain(|_, caller| caller.strong_count() > 0);
    }

    /// Queues the totals of all audit windows, before a shutdown. Returns whether any write waits.
    pub fn end_audit_windows(&mut self) -> bool {
        self.decider.queue.push_own(self.decider.audit.end_windows(true).into());
        !self.waiting.is_empty() || self.decider.queue.bytes() > 0
    }

    /// The size of the next group.
    pub fn next_group(&mut self) -> GroupSize {
        self.decider.queue.take_more(&mut self.waiting);
        self.group_upto(GROUP_BYTES as u64)
    }

    /// The first write is included even if it exceeds `max_bytes`.
    fn group_upto(&self, max_bytes: u64) -> GroupSize {
        let mut size = GroupSize { bytes: 0, may_use_reserve: true, writes: 0 };
        for job in &self.waiting {
            let bytes = size.bytes + job.bytes() as u64;
            if size.writes > 0 && bytes > max_bytes {
                break;
            }
            let may_use_reserve = size.may_use_reserve && job.may_use_reserve();
            size = GroupSize { bytes, may_use_reserve, writes: size.writes + 1 };
        }
        size
    }

    /// Decides on a group from [`MemberCommitter::next_group`]. The last applied entry must be the
    /// last of the log, in an epoch that this member has begun. Writes whose entries exceed `space`
    /// get `error`.
    pub fn decide_within(
        &mut self,
        size: GroupSize,
        space: LogSpace,
        error: &Error,
    ) -> (Vec<EntryDraft>, DecidedWrites) {
        let limit = Some(SpaceLimit { left: space, error });
        if !self.turned_away.is_empty() {
            let why = "an earlier append on this connection was rejected; reconnect";
            let error = Error::new(ErrorCode::ClusterUnavailable, why);
            let turned_away = std::mem::take(&mut self.turned_away);
            let is_late = |caller: &Arc<Caller>| turned_away.contains_key(&address_of(caller));
            self.refuse_if(&error, |job| appender(job).is_some_and(is_late));
            self.turned_away = turned_away;
        }
        if let Some(address) = &self.decider.machine.outdated_member {
            let detail = format!(
                "the write was rejected, because the cluster member at {address} last ran a \
                 release that cannot read new entries. Start that member with this release, or \
                 remove it with `kimberlite cluster remove {address}`"
            );
            let error = Error::new(ErrorCode::VersionMismatch, detail);
            self.refuse_if(&error, |job| !job.suits_every_format());
        }
        let machine = &self.decider.machine;
        let demand = self.waiting.iter().map(CommitJob::time_demand).max().unwrap_or_default();
        match self.decider.clock.stamp(machine.applied.last_timestamp_ns(), demand) {
            Ok((timestamp_ns, clock)) => {
                let (epoch, ordinal) = (Some(machine.sequence.epoch), machine.sequence.ordinal);
                let index = machine.applied.position() + 1;
                let next_entry = NextEntry { index, epoch, ordinal, timestamp_ns, clock };
                let mut later = self.waiting.split_off(self.group_upto(size.bytes).writes);
                let (drafts, _, decided) =
                    self.decider.decide(&mut self.waiting, next_entry, vec![], limit);
                self.waiting.append(&mut later);
                (drafts, DecidedWrites(decided))
            }
            Err(error) => {
                self.refuse_if(&error, CommitJob::is_requested);
                (Vec::new(), DecidedWrites(Vec::new()))
            }
        }
    }

    /// Answers writes whose entries are applied, or whose state a majority has confirmed. Returns
    /// how many they were.
    pub fn confirm(&mut self, writes: DecidedWrites, took: Duration) -> usize {
        let (stats, count) = (&self.decider.stats, writes.0.len());
        stats.groups.fetch_add(1, Ordering::Relaxed);
        stats.group_requests.observe(count as u64);
        stats.commit.observe_duration(took);
        self.decider.reply(writes.0);
        count
    }

    /// Lets writes wait again that have logged nothing, because their state was not confirmed.
    pub fn retract(&mut self, writes: DecidedWrites) {
        writes.0.into_iter().rev().for_each(|(job, _)| self.waiting.push_front(job));
    }

    /// Gives up on writes whose entries may or may not be committed later. Those of clients end
    /// with CLOSED; the engine's own wait again, because a repeat of them is harmless.
    pub fn abandon(&mut self, writes: DecidedWrites) {
        let why = "this member lost its majority during the write";
        for (job, _) in writes.0.into_iter().rev() {
            if forwarding::encode(&job.operation).is_some() {
                self.waiting.push_front(job);
            } else {
                let mut error = Error::new(ErrorCode::Closed, why);
                error.outcome_unknown = job.operation.append_key();
                self.fail(job, error);
            }
        }
    }

    /// Takes the writes that another leader must make for this member, and refuses all others.
    pub fn take_forwarded(&mut self, refusal: &Error) -> Vec<ForwardedWrite> {
        self.decider.queue.take_more(&mut self.waiting);
        let mut forwarded = Vec::new();
        for job in std::mem::take(&mut self.waiting) {
            match forwarding::encode(&job.operation) {
                Some(bytes) => forwarded.push(ForwardedWrite { bytes, job }),
                None => self.fail(job, refusal.clone().without_effect()),
            }
        }
        forwarded
    }

    /// Refuses the writes whose deadlines end within `margin`; without one, all that wait.
    pub fn refuse(&mut self, refusal: &Error, margin: Option<Duration>) {
        self.decider.queue.take_more(&mut self.waiting);
        match margin.and_then(|margin| Instant::now().checked_add(margin)) {
            Some(soon) => self.refuse_if(refusal, |job| job.deadline.is_some_and(|at| at <= soon)),
            None => self.refuse_if(refusal, |_| true),
        }
    }

    fn refuse_if(&mut self, refusal: &Error, is_refused: impl Fn(&CommitJob) -> bool) {
        let (refused, rest): (VecDeque<_>, _) = self.waiting.drain(..).partition(is_refused);
        self.waiting = rest;
        refused.into_iter().for_each(|job| self.fail(job, refusal.clone().without_effect()));
    }

    fn fail(&mut self, job: CommitJob, error: Error) {
        if let Some(caller) = appender(&job)
            && matches!(error.code, ErrorCode::ClusterUnavailable | ErrorCode::Closed)
        {
            self.turned_away.insert(address_of(caller), Arc::downgrade(caller));
        }
        job.reply.send(Err(error));
    }

    /// Applies the next committed entry, which this member's log holds at `location`, and makes it
    /// visible. After an error the member must stop.
    pub fn apply(&mut self, entry: &LogEntry, location: EntryLocation) -> Result<(), Error> {
        let Decider { machine, stats, .. } = &mut self.decider;
        apply_entry(machine, entry.term, &entry.draft, location)
            .inspect_err(|error| machine.applied.fail(error.clone()))?;
        machine.publish(location.index);
        stats.block_bytes.fetch_add(entry.draft.blocks.len() as u64, Ordering::Relaxed);
        stats.segment.store(location.segment, Ordering::Relaxed);
        Ok(())
    }

    /// Takes no more writes. Whoever waits for one that is dropped from now on gets CLOSED.
    pub fn close_queue(&self) {
        self.decider.queue.close();
    }

    /// Ends the engine and closes its log.
    pub fn close(&mut self, mut log: MemberLog) -> Result<(), Error> {
        let applied = self.decider.machine.applied.clone();
        // A state that may lack a part of an entry must not be stored.
        let is_whole = applied.check_open().is_ok();
        self.end();
        log.commit_upto(applied.position())?;
        log.close(is_whole.then_some(&self.decider.machine as &dyn StateMachine))
    }

    /// Ends the engine: everything that waits or comes later fails.
    pub fn end(&mut self) {
        let applied = self.decider.machine.applied.clone();
        applied.close();
        self.refuse(&applied.end_error(), None);
        self.decider.queue.abandon(None);
    }
}

impl Drop for MemberCommitter {
    fn drop(&mut self) {
        self.end();
    }
}

fn appender(job: &CommitJob) -> Option<&Arc<Caller>> {
    job.operation.events_request().map(|request| request.caller.connection())
}

/// A weak reference keeps the allocation, so that no other caller gets its address.
fn address_of(caller: &Arc<Caller>) -> usize {
    Arc::as_ptr(caller).addr()
}
