//! What a session knows about who leads a cluster, and when it asks the members again.

use super::util::Random;
use crate::error::Error;

/// A member that knows no leader keeps Hello waiting for longer than this. So a Welcome that comes
/// sooner and names no leader is the leader's.
const LEADER_WELCOME_MS: u64 = 500;
/// After this long without a response to any write, the other members are asked who leads. An
/// election takes longer, so the search has begun by its end.
const STALL_MS: u64 = 200;
/// For this long an election may be under way, and the pause between searches stays short.
const ELECTION_MS: u64 = 3000;

/// What a member is, as far as its responses tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MemberRole {
    Leader,
    /// It named another member as the leader, and would refuse writes.
    Follower,
    /// It knew no leader. It keeps requests waiting until it does.
    Undecided,
}

impl MemberRole {
    /// The role of a member whose Welcome came this long after Hello.
    pub(super) const fn of(names_another: bool, waited_ms: u64) -> MemberRole {
        match (names_another, waited_ms < LEADER_WELCOME_MS) {
            (true, _) => MemberRole::Follower,
            (false, true) => MemberRole::Leader,
            (false, false) => MemberRole::Undecided,
        }
    }
}

/// The session's view of a cluster's leadership.
#[derive(Debug)]
pub(super) struct Leadership {
    /// The role of the member in use.
    pub(super) role: MemberRole,
    /// Why the cluster seems unable to serve; `None` once it has served again.
    pub(super) outage: Option<Error>,
    /// Callers' writes that have not ended.
    writes: usize,
    /// Since when writes have been waiting, or failing, without a response from a leader.
    unanswered_since_ms: Option<u64>,
    /// When the last write began.
    last_write_ms: u64,
    /// The members are not asked again before this time.
    next_search_ms: u64,
    backoff_ms: u64,
    random: Random,
}

impl Leadership {
    pub(super) const fn new(backoff_ms: u64, random: Random) -> Leadership {
        Leadership {
            role: MemberRole::Leader,
            outage: None,
            writes: 0,
            unanswered_since_ms: None,
            last_write_ms: 0,
            next_search_ms: 0,
            backoff_ms,
            random,
        }
    }

    pub(super) fn write_began(&mut self, now_ms: u64) {
        let was_idle = self.writes == 0 && self.last_write_ms.saturating_add(ELECTION_MS) < now_ms;
        match self.unanswered_since_ms {
            None => self.unanswered_since_ms = Some(now_ms),
            // The last write failed long ago: the search begins at once, with short pauses.
            Some(_) if was_idle => self.unanswered_since_ms = Some(now_ms.saturating_sub(STALL_MS)),
            Some(_) => {}
        }
        self.writes += 1;
        self.last_write_ms = now_ms;
    }

    pub(super) const fn write_ended(&mut self) {
        self.writes -= 1;
    }

    /// Notes that a leader has answered a write, which has ended or waits for another attempt, or
    /// that a leader was reached.
    pub(super) fn heard_from_leader(&mut self, now_ms: u64) {
        self.unanswered_since_ms = (self.writes > 0).then_some(now_ms);
        self.next_search_ms = 0;
        self.outage = None;
    }

    /// Whether writes have had no response for long enough to doubt the member in use.
    pub(super) fn is_stalled(&self, now_ms: u64) -> bool {
        self.unanswered_since_ms.is_some_and(|since_ms| since_ms.saturating_add(STALL_MS) <= now_ms)
    }

    /// When the members are asked who leads; `None` while no write waits. `is_patient` lets the member
    /// in use, or the leader that it named, answer first.
    pub(super) fn search_due_ms(&self, is_patient: bool) -> Option<u64> {
        let since_ms = self.unanswered_since_ms.filter(|_| self.writes > 0)?;
        let patience_ms = if is_patient { STALL_MS } else { 0 };
        Some(since_ms.saturating_add(patience_ms).max(self.next_search_ms))
    }

    /// Notes that the members were asked. The pause grows once an election would be over.
    pub(super) fn searched(&mut self, now_ms: u64) {
        let waited_ms = now_ms.saturating_sub(self.unanswered_since_ms.unwrap_or(now_ms));
        let doublings = u32::try_from(waited_ms / ELECTION_MS).unwrap_or(u32::MAX);
        let pause_ms = self.random.backoff_ms(self.backoff_ms, doublings.saturating_add(1));
        self.next_search_ms = now_ms.saturating_add(pause_ms.max(1));
    }
}
