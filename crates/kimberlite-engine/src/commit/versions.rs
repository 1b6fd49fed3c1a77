//! Validates the versions of a command's parts, using only memory.

use kimberlite_wire::{Error, ErrorCode, ErrorReason};

use super::sequencer::CommitGroup;
use crate::queue::{CommandGuard, MatchedEvent, VersionGuard, WriteGuards};
use crate::state::TailCache;
use crate::sync::lock;

impl CommitGroup<'_> {
    /// OFFSET_MISMATCH if a part has another version. If a removal may have changed one since the
    /// guards were made, the reason is `HistoryChanged`, and new guards decide.
    pub(super) fn check_versions(
        &mut self,
        tails: &TailCache,
        guards: &WriteGuards,
        command: &CommandGuard,
    ) -> Result<(), Error> {
        for guard in &command.versions {
            if guard.is_outdated {
                return Err(mismatch(guard));
            }
            if self.is_overtaken_by_removal(guard) {
                let detail = format!(
                    "events of stream {} were removed during the command; load it again",
                    guard.stream_id
                );
                let error = Error::new(ErrorCode::Removed, detail);
                return Err(error.with_reason(ErrorReason::HistoryChanged).without_effect());
            }
            // A whole stream has a condition on its next offset instead.
            let Some(index) = guard.condition else { continue };
            let subject = &guards.subjects[index];
            let newest = self.find_subject(tails, subject)?;
            let stream = self.catalogue.stream(guard.stream_id);
            // A tail remembers an erased event while other writes watch its subject.
            let is_new = |offset: &u64| {
                Some(*offset) > guard.last
                    && (*offset >= subject.condition.since_offset
                        || stream.is_some_and(|it| !it.has_removed(*offset..*offset + 1)))
            };
            if let Some(offset) = newest.filter(is_new) {
                let cause = MatchedEvent { stream_id: guard.stream_id, offset, index };
                lock(&guards.matched).cause = Some(cause);
                return Err(mismatch(guard));
            }
            if guard.must_find_last && newest != guard.last {
                return Err(mismatch(guard));
            }
        }
        Ok(())
    }

    fn is_overtaken_by_removal(&self, guard: &VersionGuard) -> bool {
        let stream_id = guard.stream_id;
        if self.is_deleted(stream_id) {
            return true;
        }
        let Some(stream) = self.catalogue.stream(stream_id) else { return true };
        let has_expired = self.first_retained(stream_id) > guard.retained_from
            || self.staged.expiring_ranges.contains_key(&stream_id)
            || stream.ranges_expired_at() != guard.ranges_expired_at;
        let staged = self.staged.erasing.get(&stream_id);
        match (guard.condition, guard.last) {
            (None, _) => {
                has_expired || staged.is_some() || stream.removal_stamp() != guard.erasure_stamp
            }
            (Some(_), None) => false,
            (Some(_), Some(last)) => {
                has_expired
                    || staged.is_some_and(|affected| affected.contains(last))
                    || stream.has_removed(last..last + 1)
                    || stream.erasure_stamp(last) != guard.erasure_stamp
            }
        }
    }
}

/// A version does not return, so no delayed copy of the request can commit either.
fn mismatch(guard: &VersionGuard) -> Error {
    let what = format!("part {} has an outdated version, because its history", guard.part);
    let rest = "has changed; load it and decide again";
    Error::conflict(ErrorCode::OffsetMismatch, &what, guard.stream_id, rest).without_effect()
}
