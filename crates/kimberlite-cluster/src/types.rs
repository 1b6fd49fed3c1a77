//! Our entries and votes as openraft sees them. None of its types reaches a disk or a link.

use std::fmt;
use std::sync::Arc;

use kimberlite_log::{EntryDraft, EntryKind, LogEntry, Vote};
use openraft::EntryPayload;
use openraft::alias::{EntryPayloadOf, LogIdOf, VoteOf};
use openraft::entry::RaftEntry;
use openraft::vote::leader_id_std::{CommittedLeaderId, LeaderId};

use crate::members::{self, MemberInfo, Membership};
use crate::runtime::RaftRuntime;

openraft::declare_raft_types!(
    pub(crate) RaftTypes:
        D = Proposal,
        R = (),
        NodeId = u64,
        Node = MemberInfo,
        LeaderId = LeaderId<u64, u64>,
        Entry = RaftLogEntry,
        AsyncRuntime = RaftRuntime,
);

pub(crate) type LogId = LogIdOf<RaftTypes>;
pub(crate) type RaftVote = VoteOf<RaftTypes>;

/// The segment of an entry that its leader has not placed in the log yet.
pub(crate) const UNPLACED: u64 = 0;

pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new(CommittedLeaderId::new(term), index)
}

pub(crate) fn term_of(log_id: &LogId) -> u64 {
    log_id.committed_leader_id().term
}

pub(crate) fn from_raft_vote(vote: &RaftVote) -> Vote {
    let LeaderId { term, voted_for: candidate } = vote.leader_id;
    Vote { term, candidate, is_elected: vote.committed }
}

pub(crate) fn to_raft_vote(Vote { term, candidate, is_elected }: Vote) -> RaftVote {
    RaftVote { leader_id: LeaderId { term, voted_for: candidate }, committed: is_elected }
}

/// An entry that the leader asks the cluster to store. It prints without its content.
pub(crate) struct Proposal(pub EntryDraft);

impl fmt::Debug for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl fmt::Display for Proposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {}", self.0.kind, self.0.ordinal)
    }
}

/// An entry of the log. It prints without its content, which holds events.
#[derive(Clone)]
pub(crate) struct RaftLogEntry {
    log_id: LogId,
    segment: u64,
    draft: Arc<EntryDraft>,
}

impl From<LogEntry> for RaftLogEntry {
    fn from(LogEntry { term, index, segment, draft }: LogEntry) -> RaftLogEntry {
        RaftLogEntry { log_id: log_id(term, index), segment, draft }
    }
}

impl From<RaftLogEntry> for LogEntry {
    fn from(RaftLogEntry { log_id, segment, draft }: RaftLogEntry) -> LogEntry {
        LogEntry { term: term_of(&log_id), index: log_id.index(), segment, draft }
    }
}

impl fmt::Display for RaftLogEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {:?}", self.log_id, self.draft.kind)
    }
}

impl fmt::Debug for RaftLogEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl RaftEntry for RaftLogEntry {
    type CommittedLeaderId = CommittedLeaderId<u64>;
    type Payload = EntryPayloadOf<RaftTypes>;

    fn new(log_id: LogId, payload: Self::Payload) -> RaftLogEntry {
        let draft = match payload {
            EntryPayload::Blank => EntryDraft::of_kind(EntryKind::Blank),
            EntryPayload::Normal(Proposal(draft)) => draft,
            EntryPayload::Membership(membership) => membership_draft(&membership),
        };
        RaftLogEntry { log_id, segment: UNPLACED, draft: Arc::new(draft) }
    }

    fn log_id_parts(&self) -> (&CommittedLeaderId<u64>, u64) {
        (self.log_id.committed_leader_id(), self.log_id.index())
    }

    fn set_log_id(&mut self, new: LogId) {
        self.log_id = new;
    }

    fn get_membership(&self) -> Option<Membership> {
        // Links and the log's opening refuse a body that cannot be decoded.
        let is_membership = self.draft.kind == EntryKind::Membership;
        is_membership.then(|| members::decode(&self.draft.command).ok()).flatten()
    }
}

pub(crate) fn membership_draft(membership: &Membership) -> EntryDraft {
    EntryDraft {
        command: members::encode(membership),
        ..EntryDraft::of_kind(EntryKind::Membership)
    }
}

/// About how much memory an entry takes, or how many bytes on a link.
pub(crate) fn entry_bytes(draft: &EntryDraft) -> usize {
    256 + size_of_val(&draft.rows[..]) + draft.command.len() + draft.blocks.len()
}

impl RaftLogEntry {
    pub(crate) fn bytes(&self) -> usize {
        entry_bytes(&self.draft)
    }

    pub(crate) fn is_compacted(&self) -> bool {
        LogEntry::from(self.clone()).is_compacted()
    }
}
