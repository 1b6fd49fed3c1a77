//! How far a member trusts its own log: whom it may vote for after a possible loss, and whether its
//! applied entries match the leader's.

use kimberlite_engine::member::MemberCommitter;
use kimberlite_log::LogIntegrity;

use crate::types::{LogId, log_id, term_of};

/// Matches any digest.
pub(super) const UNKNOWN_DIGEST: u64 = u64::MAX;

/// Expired blocks have no hashes, so there is no digest until their records are applied.
pub(super) fn history_digest(committer: &MemberCommitter) -> u64 {
    if committer.is_complete() { committer.history_digest() } else { UNKNOWN_DIGEST }
}

/// What a leader says about its log in every message of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct HistoryMark {
    pub last: LogId,
    pub applied: u64,
    /// The engine's history digest at `applied`.
    pub digest: u64,
}

#[derive(Debug)]
pub(crate) struct Trust {
    /// The writer task saves it whenever it differs from `saved`.
    pub integrity: LogIntegrity,
    pub saved: LogIntegrity,
    /// A log that reaches this entry contains whatever was lost and still matters.
    recovery_point: LogId,
    /// The most advanced log among the voters, once all of them have been compared.
    pub best_log: Option<LogId>,
    /// What recovery is waiting for.
    pub waiting: String,
    /// The last applied entry of each term.
    term_ends: Vec<LogId>,
    /// A leader's mark that this member has not reached yet.
    pub expected: Option<HistoryMark>,
}

impl Trust {
    pub(crate) fn new(integrity: LogIntegrity, term_ends: Vec<LogId>) -> Trust {
        Trust {
            // Leaders of later terms have all committed entries of the earlier ones.
            recovery_point: log_id(integrity.loss.map_or(0, |loss| loss.term + 1), 0),
            saved: integrity.clone(),
            integrity,
            best_log: None,
            waiting: "it is comparing logs with the other members".into(),
            term_ends,
            expected: None,
        }
    }

    pub(crate) fn last_applied(&self) -> Option<LogId> {
        self.term_ends.last().copied()
    }

    pub(crate) fn is_recovering(&self) -> bool {
        self.integrity.loss.is_some()
    }

    /// Whether a candidate whose log ends with `last` has every committed entry that this member
    /// may have lost. The rule also applies to the member's vote for itself.
    pub(crate) fn may_elect(&self, last: Option<LogId>) -> bool {
        let least = self.best_log.unwrap_or(self.recovery_point).min(self.recovery_point);
        !self.is_recovering() || last >= Some(least)
    }

    /// Notes an entry of the leader's own term that is not before any that this member has
    /// acknowledged to that leader.
    pub(crate) fn note_leader_log(&mut self, last: LogId) {
        if self.integrity.loss.is_some_and(|loss| loss.term <= term_of(&last)) {
            self.recovery_point = self.recovery_point.min(last);
        }
        self.finish_recovery();
    }

    pub(super) fn note_applied(&mut self, id: LogId) {
        self.term_ends.pop_if(|end| term_of(end) == term_of(&id));
        self.term_ends.push(id);
        self.finish_recovery();
    }

    fn finish_recovery(&mut self) {
        if self.term_ends.last() >= Some(&self.recovery_point) {
            self.integrity.loss = None;
        }
    }

    /// Whether this member has applied an entry with this index but another term.
    pub(crate) fn contradicts(&self, id: &LogId) -> bool {
        let at = self.term_ends.partition_point(|end| end.index() < id.index());
        self.term_ends.get(at).is_some_and(|end| term_of(end) != term_of(id))
    }
}
