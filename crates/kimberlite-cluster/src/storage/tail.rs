//! The end of the log in memory: every entry that is not applied yet, and some that are.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard};

use kimberlite_log::{EntryDraft, EntryKind, EntryLocation, LogEnd, LogEntry, LogSpace, Vote};
use kimberlite_wire::{Error, ErrorCode};
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::trust::{HistoryMark, Trust, UNKNOWN_DIGEST};
use crate::election_pace::ElectionPace;
use crate::environment::lock;
use crate::types::{LogId, UNPLACED, entry_bytes, log_id};
use crate::write_times::WriteTimes;

/// Applied entries are dropped beyond this. Members that are further behind get theirs from disk.
const KEPT_BYTES: usize = 32 << 20;
/// A disk with less space than this for appends is reported as full.
const FULL_BELOW_BYTES: u64 = 1 << 20;

/// What the tasks of a member share about its log.
#[derive(Debug)]
pub(crate) struct Tail {
    state: Mutex<TailState>,
    /// Notified when entries are durable, and when the writer ends.
    written: Notify,
    /// Wakes the writer for [`TailState::space_waiters`].
    pub(super) space_wanted: Notify,
}

#[derive(Debug)]
pub(crate) struct TailState {
    /// Never empty: the last applied entry stays.
    entries: VecDeque<TailEntry>,
    bytes: usize,
    segment_bytes: u64,
    /// Of all entries that were added since the start.
    pub added_bytes: u64,
    pub applied: u64,
    /// As the leader, it adds no more entries to this segment.
    pub closed_segment: u64,
    /// The position up to which the log's files are known to be compacted.
    pub compacted: u64,
    pub trust: Trust,
    /// The newest vote, from before it is durable.
    pub vote: Vote,
    /// Since when the writer has been waiting for the disk.
    pub writing_since: Option<Instant>,
    pub write_times: WriteTimes,
    pub election_pace: ElectionPace,
    /// Set while the disk is so full that the reserve is in use.
    pub no_room: Option<Error>,
    /// The last durable index when the space was measured, and the result.
    pub(super) measured_space: (u64, LogSpace),
    /// Notified after the next measurement.
    pub(super) space_waiters: Vec<oneshot::Sender<()>>,
    /// Why nothing more is written.
    pub ended: Option<Error>,
}

#[derive(Debug)]
struct TailEntry {
    entry: LogEntry,
    end: LogEnd,
    /// [`TailState::added_bytes`] once it was added.
    added_bytes: u64,
    /// Known once it is durable.
    location: Option<EntryLocation>,
    /// The engine's history digest, once it is applied.
    digest: u64,
}

/// openraft counts from 0 and our log from 1, so every member has this entry, on no disk.
pub(crate) fn entry_zero() -> LogEntry {
    let draft = Arc::new(EntryDraft::of_kind(EntryKind::Blank));
    LogEntry { term: 0, index: 0, segment: 1, draft }
}

impl Tail {
    /// `stored` are the last applied entry, if there is one, and all after it.
    pub(crate) fn new(
        stored: Vec<(LogEntry, EntryLocation)>,
        (applied, digest): (u64, u64),
        trust: Trust,
        vote: Vote,
        segment_bytes: u64,
    ) -> Tail {
        let zero = TailEntry {
            entry: entry_zero(),
            end: LogEnd::START,
            added_bytes: 0,
            location: None,
            digest: 0,
        };
        let stored = stored.into_iter().map(|(entry, location)| TailEntry {
            entry,
            end: LogEnd::of(location),
            added_bytes: 0,
            location: Some(location),
            digest,
        });
        let entries: VecDeque<_> =
            (applied == 0).then_some(zero).into_iter().chain(stored).collect();
        let state = TailState {
            bytes: entries.iter().map(|kept| entry_bytes(&kept.entry.draft)).sum(),
            entries,
            segment_bytes,
            added_bytes: 0,
            applied,
            closed_segment: 0,
            compacted: 0,
            trust,
            vote,
            writing_since: None,
            write_times: WriteTimes::default(),
            election_pace: ElectionPace::default(),
            no_room: None,
            measured_space: (applied, LogSpace::UNLIMITED),
            space_waiters: Vec::new(),
            ended: None,
        };
        Tail { state: Mutex::new(state), written: Notify::new(), space_wanted: Notify::new() }
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, TailState> {
        lock(&self.state)
    }

    /// Notes that entries are durable. Some may have been cut from the tail meanwhile.
    pub(crate) fn set_written(&self, locations: &[EntryLocation]) {
        let mut state = self.lock();
        let first = state.first_index();
        for location in locations {
            if let Some(kept) = state.entries.get_mut((location.index - first) as usize) {
                kept.location = Some(*location);
                if kept.entry.segment == location.segment {
                    // The estimate omits empty frames, and the padding in an encrypted segment.
                    kept.end = LogEnd::of(*location);
                }
            }
        }
        self.written.notify_waiters();
    }

    /// Asks the writer to update [`TailState::space`]; the result completes when it has.
    pub(crate) fn measure_space(&self) -> oneshot::Receiver<()> {
        let (sender, measured) = oneshot::channel();
        self.lock().space_waiters.push(sender);
        self.space_wanted.notify_one();
        measured
    }

    /// Notes that nothing more is written; the first reason stays.
    pub(crate) fn end(&self, why: Error) {
        self.lock().ended.get_or_insert(why);
        self.written.notify_waiters();
    }

    /// Stops the member permanently, because its history contradicts the leader's.
    pub(crate) fn diverge(&self, why: impl std::fmt::Display) -> Error {
        let detail = format!(
            "this member's history contradicts its leader's: {why}; move its data directory away \
             for inspection, and start it with an empty one"
        );
        let error = Error::new(ErrorCode::Corruption, detail);
        self.lock().trust.integrity.is_diverged = true;
        self.end(error.clone());
        error
    }

    /// Compares a leader's digest with this member's, now or when it has applied that entry.
    pub(crate) fn compare(&self, mark: HistoryMark) -> Result<(), Error> {
        let mut state = self.lock();
        let differs = |own| own != mark.digest && ![own, mark.digest].contains(&UNKNOWN_DIGEST);
        if mark.applied > state.applied {
            state.trust.expected.get_or_insert(mark);
        } else if state.digest_at(mark.applied).is_some_and(differs) {
            drop(state);
            return Err(self.diverge(format!("the events up to entry {} differ", mark.applied)));
        }
        Ok(())
    }

    /// Notes that an entry is applied, with the resulting history digest.
    pub(crate) fn set_applied(&self, id: LogId, digest: u64) -> Result<(), Error> {
        let mut state = self.lock();
        let at = (id.index() - state.first_index()) as usize;
        state.entries[at].digest = digest;
        state.set_applied(id.index());
        state.trust.note_applied(id);
        let due = state.trust.expected.take_if(|mark| mark.applied <= id.index());
        drop(state);
        due.map_or(Ok(()), |mark| self.compare(mark))
    }

    /// Waits until an entry that is not applied yet is durable.
    pub(crate) async fn location(&self, index: u64) -> Result<EntryLocation, Error> {
        loop {
            let written = self.written.notified();
            {
                let state = self.lock();
                let kept = state.entries.get((index - state.first_index()) as usize);
                if let Some(location) = kept.and_then(|kept| kept.location) {
                    return Ok(location);
                }
                state.ended.clone().map_or(Ok(()), Err)?;
            }
            written.await;
        }
    }
}

impl TailState {
    pub(crate) fn first_index(&self) -> u64 {
        self.entries[0].entry.index
    }

    fn back(&self) -> &TailEntry {
        &self.entries[self.entries.len() - 1]
    }

    pub(crate) fn last(&self) -> &LogEntry {
        &self.back().entry
    }

    pub(crate) fn last_id(&self) -> LogId {
        log_id(self.last().term, self.last().index)
    }

    /// Whether this member has applied the entry.
    pub(crate) fn has_applied(&self, id: &LogId) -> bool {
        id.index() <= self.applied && !self.trust.contradicts(id)
    }

    /// Whether a possible loss permits this member to be a candidate.
    pub(crate) fn may_stand(&self) -> bool {
        self.trust.may_elect(Some(self.last_id()))
    }

    fn digest_at(&self, index: u64) -> Option<u64> {
        Some(self.entries.get(index.checked_sub(self.first_index())? as usize)?.digest)
    }

    pub(crate) fn mark(&self) -> Option<HistoryMark> {
        let (last, applied) = (self.last_id(), self.applied);
        Some(HistoryMark { last, applied, digest: self.digest_at(applied)? })
    }

    /// An index, and the space after that entry as of the last measurement.
    pub(crate) fn space(&self) -> (u64, LogSpace) {
        let (index, space) = self.measured_space;
        (index, if self.no_room.is_some() { LogSpace { bytes: 0, ..space } } else { space })
    }

    pub(crate) fn is_full(&self) -> bool {
        self.space().1.bytes < FULL_BELOW_BYTES
    }

    /// The size of the entries that were added after this one, as far as the tail holds them.
    pub(crate) fn bytes_after(&self, index: u64) -> u64 {
        let kept = self.entries.get(index.saturating_sub(self.first_index()) as usize);
        kept.map_or(0, |kept| self.back().added_bytes - kept.added_bytes)
    }

    /// The entries of a range that the tail holds.
    pub(crate) fn range(&self, indexes: Range<u64>) -> impl Iterator<Item = &LogEntry> {
        let place = |index: u64| {
            index.saturating_sub(self.first_index()).min(self.entries.len() as u64) as usize
        };
        let start = place(indexes.start);
        self.entries.range(start..place(indexes.end).max(start)).map(|kept| &kept.entry)
    }

    /// Adds the next entry. The leader's own gets its segment here, and a time unless it has one,
    /// so that it is the same bytes in the same file on every member.
    pub(crate) fn push(&mut self, mut entry: LogEntry) -> LogEntry {
        let last = self.back();
        if entry.segment == UNPLACED {
            entry.segment = last.end.segment_for(&entry.draft, self.segment_bytes);
            entry.segment += u64::from(entry.segment == self.closed_segment);
            if entry.draft.timestamp_ns == 0 {
                Arc::make_mut(&mut entry.draft).timestamp_ns = last.entry.draft.timestamp_ns;
            }
        }
        let end = last.end.after(&entry);
        self.bytes += entry_bytes(&entry.draft);
        self.added_bytes += entry_bytes(&entry.draft) as u64;
        let added_bytes = self.added_bytes;
        let kept = TailEntry { entry: entry.clone(), end, added_bytes, location: None, digest: 0 };
        self.entries.push_back(kept);
        entry
    }

    /// Drops the entries after this one, unless they are applied; the log refuses that.
    pub(crate) fn cut_after(&mut self, index: u64) {
        while self.last().index > index.max(self.applied) {
            self.bytes -= self.entries.pop_back().map_or(0, |cut| entry_bytes(&cut.entry.draft));
        }
    }

    /// Drops the entries that compaction may have changed, so that no member gets removed events.
    pub(crate) fn forget_before(&mut self, compacted: u64) {
        self.compacted = compacted;
        while self.first_index() < compacted.min(self.applied) {
            self.bytes -= self.entries.pop_front().map_or(0, |old| entry_bytes(&old.entry.draft));
        }
    }

    fn set_applied(&mut self, index: u64) {
        self.applied = index;
        while self.bytes > KEPT_BYTES && self.first_index() < index {
            self.bytes -= self.entries.pop_front().map_or(0, |old| entry_bytes(&old.entry.draft));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Different events under equal terms and indexes are detected, whichever member is ahead.
    #[test]
    fn digests_are_compared_at_equal_positions() {
        for (mark_comes_first, digest) in [(true, 7), (true, 8), (false, 7), (false, 8)] {
            let trust = Trust::new(Default::default(), vec![log_id(0, 0)]);
            let tail = Tail::new(Vec::new(), (0, 0), trust, Vote::default(), 1 << 20);
            let mark = HistoryMark { last: log_id(1, 2), applied: 1, digest };
            let mut results = Vec::from_iter(mark_comes_first.then(|| tail.compare(mark)));
            for (index, digest) in [(1, 7), (2, 8)] {
                tail.lock().push(LogEntry { term: 1, index, ..entry_zero() });
                results.push(tail.set_applied(log_id(1, index), digest));
            }
            results.extend((!mark_comes_first).then(|| tail.compare(mark)));
            assert_eq!(results.iter().any(Result::is_err), digest != 7);
            assert_eq!(tail.lock().trust.integrity.is_diverged, digest != 7);
        }
    }
}
