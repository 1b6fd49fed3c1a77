//! What members ask of each other: `group 4 | cluster id 16 | member id 8 | kind 1 | fields`.

use std::time::Duration;

use kimberlite_log::{EntryKind, LogEntry, Vote};
use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes};
use kimberlite_wire::{ChangeClusterRequest, Error, ErrorCode};
use openraft::entry::RaftEntry;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest};

use super::entries;
use super::files::FileRequest;
use super::relay::{RelayedWrite, put_relayed, take_relayed};
use crate::members::{self, MemberInfo};
use crate::storage::trust::HistoryMark;
use crate::types::{
    LogId, RaftLogEntry, RaftTypes, RaftVote, from_raft_vote, log_id, term_of, to_raft_vote,
};

/// A database is one Raft group; the number leaves room for more.
const GROUP: u32 = 0;

/// Whom a request is for. Zeroes stand for whoever listens at the address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Addressee {
    pub cluster_id: [u8; 16],
    pub member_id: u64,
}

/// A server's request to be a member, or to be known as it is now.
#[derive(Clone, Debug)]
pub(crate) struct Announcement {
    pub member_id: u64,
    pub info: MemberInfo,
    /// Whether it has never been a member, as far as it knows.
    pub is_new: bool,
    /// Whether a follower has passed it on, which happens once.
    pub is_forwarded: bool,
}

#[derive(Debug)]
pub(crate) enum Request {
    /// Answered with a `Report`, also by a server that is not a member yet.
    Describe,
    /// Returns a `Report` with newly measured space.
    MeasureSpace,
    /// With the highest index that the member has acknowledged to this leader. The mark is
    /// absent while the leader has no digest of its last applied entry.
    Append(AppendEntriesRequest<RaftTypes>, u64, Option<HistoryMark>),
    Vote(VoteRequest<RaftTypes>),
    PreVote(VoteRequest<RaftTypes>),
    TakeOver(TransferLeaderRequest<RaftTypes>),
    /// Answered with the newest term that the member has voted in.
    Term,
    /// Answered by the leader with a position that holds all that was acknowledged.
    ReadIndex,
    /// A write of the member's own, answered with a position that holds it.
    Forward(Vec<u8>),
    /// Answered with whether the server is a member.
    Announce(Announcement),
    /// Answered with the position of the change.
    Change(ChangeClusterRequest),
    /// Answered with the response or the error for the client.
    Relay(Box<RelayedWrite>),
    /// A request of `node::repair`, which defines its format and its reply.
    Repair(Vec<u8>),
    /// Returns a `LogReport`.
    DescribeLog,
    /// Carries the encoded operator. Returns whether the member had a possible loss to accept.
    AcceptLoss(Vec<u8>),
    /// Asks the leader to complete a segment. Returns a position in a later one.
    Roll(u64),
    /// Returns a `MemberCompaction`.
    Compaction(CompactionQuery),
    /// Deletes these report files once the member has applied a position. Returns `ReportFiles`.
    BackupReports {
        position: u64,
        obsolete: Vec<String>,
    },
    /// Asks for pulses at this interval. Each pulse is the reply `true`.
    Hello(Duration),
    /// From a member that is so far behind that it copies files.
    Files(FileRequest),
}

impl Request {
    /// About how long it is.
    pub(crate) fn bytes(&self) -> usize {
        128 + match self {
            Request::Append(append, ..) => append.entries.iter().map(RaftLogEntry::bytes).sum(),
            Request::Forward(write) => write.len(),
            Request::Relay(write) => write.payload.len(),
            _ => 0,
        }
    }

    /// The leader or candidate that sends it, if it is a request of Raft.
    pub(crate) fn raft_sender(&self) -> Option<u64> {
        let vote = match self {
            Request::Append(append, ..) => &append.vote,
            Request::Vote(request) | Request::PreVote(request) => &request.vote,
            Request::TakeOver(transfer) => transfer.from_leader(),
            _ => return None,
        };
        Some(vote.leader_id.voted_for)
    }

    /// Whether it has entries with compacted blocks.
    pub(crate) fn is_worth_packing(&self) -> bool {
        let Request::Append(append, ..) = self else { return false };
        // Only committed entries are compacted, so new ones need no inspection.
        let is_old = |entry: &&RaftLogEntry| {
            append.leader_commit.is_none_or(|committed| entry.index() <= committed.index())
        };
        append.entries.iter().take_while(is_old).any(RaftLogEntry::is_compacted)
    }

    pub(crate) fn encode(self, to: Addressee, out: &mut Vec<u8>) {
        let is_packed = self.is_worth_packing();
        GROUP.put(out);
        to.cluster_id.put(out);
        to.member_id.put(out);
        match self {
            Request::Describe => out.push(1),
            Request::MeasureSpace => true.put(kind(1, out)),
            Request::Append(append, acknowledged, mark) => {
                put_append(append, is_packed, kind(2, out));
                acknowledged.put(out);
                if let Some(HistoryMark { last, applied, digest }) = mark {
                    [term_of(&last), last.index(), applied, digest].iter().for_each(|n| n.put(out));
                }
            }
            Request::Vote(vote) => put_vote_request(&vote, kind(3, out)),
            Request::PreVote(vote) => put_vote_request(&vote, kind(4, out)),
            Request::TakeOver(transfer) => {
                put_vote(transfer.from_leader(), kind(5, out));
                transfer.to_node_id().put(out);
                put_log_id(transfer.last_log_id(), out);
            }
            Request::Term => out.push(6),
            Request::ReadIndex => out.push(7),
            Request::Forward(write) => put_bytes(kind(8, out), &write),
            Request::Announce(Announcement { member_id, info, is_new, is_forwarded }) => {
                member_id.put(kind(9, out));
                info.put(out);
                is_new.put(out);
                is_forwarded.put(out);
            }
            Request::Change(change) => change.encode(kind(10, out)),
            Request::Relay(write) => put_relayed(&write, kind(11, out)),
            Request::Repair(body) => put_bytes(kind(12, out), &body),
            Request::DescribeLog => out.push(13),
            Request::AcceptLoss(operator) => put_bytes(kind(14, out), &operator),
            Request::Roll(segment) => segment.put(kind(15, out)),
            Request::Compaction(CompactionQuery { tenant_id, position, start }) => {
                position.put(kind(16, out));
                start.put(out);
                tenant_id.unwrap_or(0).put(out);
            }
            Request::BackupReports { position, obsolete } => {
                position.put(kind(17, out));
                obsolete.put(out);
            }
            Request::Hello(pulse) => (pulse.as_millis() as u32).put(kind(18, out)),
            Request::Files(request) => request.put(kind(19, out)),
        }
    }

    pub(crate) fn decode(body: &[u8]) -> Result<(Addressee, Request), Error> {
        let reader = &mut Reader::new(body);
        let group: u32 = reader.required("group")?;
        let (cluster_id, member_id) =
            (reader.required("cluster_id")?, reader.required("member_id")?);
        let request = match (group, reader.required::<u8>("kind")?) {
            (GROUP, 1) => match reader.field("measures_space")? {
                true => Request::MeasureSpace,
                false => Request::Describe,
            },
            (GROUP, 2) => Request::Append(
                take_append(reader)?,
                reader.required("acknowledged")?,
                take_mark(reader)?,
            ),
            (GROUP, 3) => Request::Vote(take_vote_request(reader)?),
            (GROUP, 4) => Request::PreVote(take_vote_request(reader)?),
            (GROUP, 5) => Request::TakeOver(TransferLeaderRequest::new(
                take_vote(reader)?,
                reader.required("to")?,
                take_log_id(reader)?,
            )),
            (GROUP, 6) => Request::Term,
            (GROUP, 7) => Request::ReadIndex,
            (GROUP, 8) => Request::Forward(reader.take_bytes()?.to_vec()),
            (GROUP, 9) => Request::Announce(Announcement {
                member_id: reader.required("member_id")?,
                info: reader.required("info")?,
                is_new: reader.required("is_new")?,
                is_forwarded: reader.required("is_forwarded")?,
            }),
            (GROUP, 10) => {
                Request::Change(ChangeClusterRequest::decode(reader.take(reader.len())?)?)
            }
            (GROUP, 11) => Request::Relay(Box::new(take_relayed(reader)?)),
            (GROUP, 12) => Request::Repair(reader.take_bytes()?.to_vec()),
            (GROUP, 13) => Request::DescribeLog,
            (GROUP, 14) => Request::AcceptLoss(reader.take_bytes()?.to_vec()),
            (GROUP, 15) => Request::Roll(reader.required("segment")?),
            (GROUP, 16) => Request::Compaction(CompactionQuery {
                position: reader.required("position")?,
                start: reader.required("start")?,
                tenant_id: Some(reader.field("tenant_id")?).filter(|tenant_id| *tenant_id != 0),
            }),
            (GROUP, 17) => Request::BackupReports {
                position: reader.required("position")?,
                obsolete: reader.required("obsolete")?,
            },
            (GROUP, 18) => {
                Request::Hello(Duration::from_millis(reader.required::<u32>("pulse_ms")?.into()))
            }
            (GROUP, 19) => Request::Files(reader.required("request")?),
            (group, kind) => {
                let detail =
                    format!("request {kind} of group {group} is unknown; upgrade this member");
                return Err(Error::new(ErrorCode::VersionMismatch, detail));
            }
        };
        Ok((Addressee { cluster_id, member_id }, request))
    }
}

/// Asks whether the removals up to a position have left a member's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CompactionQuery {
    /// `None` for all tenants. A member of 0.1.1 omits and ignores it, so it may confirm later than
    /// necessary, but never earlier.
    pub tenant_id: Option<u64>,
    pub position: u64,
    /// Makes the removals due.
    pub start: bool,
}

fn kind(number: u8, out: &mut Vec<u8>) -> &mut Vec<u8> {
    out.push(number);
    out
}

fn put_append(append: AppendEntriesRequest<RaftTypes>, is_packed: bool, out: &mut Vec<u8>) {
    put_vote(&append.vote, out);
    put_log_id(append.prev_log_id.as_ref(), out);
    put_log_id(append.leader_commit.as_ref(), out);
    (append.entries.len() as u64).put(out);
    entries::put(&Vec::from_iter(append.entries.into_iter().map(LogEntry::from)), is_packed, out);
}

fn take_append(reader: &mut Reader<'_>) -> Result<AppendEntriesRequest<RaftTypes>, Error> {
    let vote = take_vote(reader)?;
    let (prev_log_id, leader_commit) = (take_log_id(reader)?, take_log_id(reader)?);
    let count: u64 = reader.required("count")?;
    let (mut entries, mut before) = (Vec::new(), prev_log_id);
    for entry in entries::take(reader, Some(count))? {
        let follows = before.map_or(entry.index == 0, |before| {
            before.index().checked_add(1) == Some(entry.index) && term_of(&before) <= entry.term
        });
        if !follows || entry.term > vote.leader_id.term {
            return Err(Error::protocol(format!("entry {} is out of order", entry.index)));
        }
        if entry.draft.kind == EntryKind::Membership {
            members::decode(&entry.draft.command)?;
        }
        before = Some(log_id(entry.term, entry.index));
        entries.push(entry.into());
    }
    Ok(AppendEntriesRequest { vote, prev_log_id, entries, leader_commit })
}

fn take_mark(reader: &mut Reader<'_>) -> Result<Option<HistoryMark>, DecodeError> {
    if reader.is_empty() {
        return Ok(None);
    }
    Ok(Some(HistoryMark {
        last: log_id(reader.required("last_term")?, reader.required("last_index")?),
        applied: reader.required("applied")?,
        digest: reader.required("digest")?,
    }))
}

fn put_vote_request(request: &VoteRequest<RaftTypes>, out: &mut Vec<u8>) {
    put_vote(&request.vote, out);
    put_log_id(request.last_log_id.as_ref(), out);
    request.leadership_transfer.put(out);
}

fn take_vote_request(reader: &mut Reader<'_>) -> Result<VoteRequest<RaftTypes>, DecodeError> {
    Ok(VoteRequest {
        vote: take_vote(reader)?,
        last_log_id: take_log_id(reader)?,
        leadership_transfer: reader.required("is_transfer")?,
    })
}

pub(super) fn put_vote(vote: &RaftVote, out: &mut Vec<u8>) {
    let Vote { term, candidate, is_elected } = from_raft_vote(vote);
    term.put(out);
    candidate.put(out);
    is_elected.put(out);
}

pub(super) fn take_vote(reader: &mut Reader<'_>) -> Result<RaftVote, DecodeError> {
    let (term, candidate) = (reader.required("term")?, reader.required("candidate")?);
    Ok(to_raft_vote(Vote { term, candidate, is_elected: reader.required("is_elected")? }))
}

pub(super) fn put_log_id(id: Option<&LogId>, out: &mut Vec<u8>) {
    id.is_some().put(out);
    if let Some(id) = id {
        term_of(id).put(out);
        id.index().put(out);
    }
}

pub(super) fn take_log_id(reader: &mut Reader<'_>) -> Result<Option<LogId>, DecodeError> {
    if !reader.required::<bool>("has_entry")? {
        return Ok(None);
    }
    Ok(Some(log_id(reader.required("term")?, reader.required("index")?)))
}
