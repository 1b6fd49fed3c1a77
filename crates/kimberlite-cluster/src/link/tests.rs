//! Whatever bytes a peer sends are refused, or decoded to a message that can be sent again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kimberlite_log::{EntryDraft, EntryKind, LogEntry, Vote};
use kimberlite_wire::codec::Reader;
use kimberlite_wire::{AppendRequest, ChangeClusterRequest, Error, Request as ClientRequest, Role};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, TransferLeaderRequest, VoteRequest, VoteResponse,
};

use super::entries;
use super::frame::MAX_BODY_BYTES;
use super::log_report::LogReport;
use super::relay::{RelayReply, RelayedWrite};
use super::reply::{self, AppendReply, Report, VoteReply};
use super::request::{Addressee, Announcement, CompactionQuery, Request};
use crate::members::{self, MemberInfo, Membership};
use crate::storage::trust::HistoryMark;
use crate::types::{RaftVote, log_id, membership_draft, to_raft_vote};

fn vote() -> RaftVote {
    to_raft_vote(Vote { term: 3, candidate: 7, is_elected: true })
}

fn info() -> MemberInfo {
    MemberInfo { address: "db1:5433".to_string(), ..MemberInfo::default() }
}

fn membership() -> Membership {
    let voters = vec![BTreeSet::from([7]), BTreeSet::from([7, 8])];
    Membership::new(voters, BTreeMap::from([(7, info()), (8, info())])).unwrap()
}

fn requests() -> Vec<Request> {
    let drafts = [EntryDraft::of_kind(EntryKind::Begin), membership_draft(&membership())];
    let entry = |(draft, index)| LogEntry { term: 3, index, segment: 1, draft: Arc::new(draft) };
    let entries = drafts.into_iter().zip(5..).map(entry).map(Into::into).collect();
    let last = Some(log_id(2, 4));
    let append =
        AppendEntriesRequest { vote: vote(), prev_log_id: last, entries, leader_commit: last };
    let announcement =
        Announcement { member_id: 7, info: info(), is_new: true, is_forwarded: false };
    let write = RelayedWrite {
        source: Default::default(),
        principal: "clinic".to_string(),
        tenant_id: 1,
        role: Role::Admin,
        is_admin_of_all: false,
        timeout: Duration::from_secs(1),
        requires_actor: true,
        allows_removal: false,
        grants: Some(vec!["append:vitals/*".to_string()]),
        actor: None,
        request: ClientRequest::Append(AppendRequest::default()).into(),
        payload: Bytes::from_static(b"event"),
    };
    vec![
        Request::Describe,
        Request::Append(append.clone(), 4, None),
        Request::Append(append, 4, Some(HistoryMark { last: log_id(3, 6), applied: 4, digest: 9 })),
        Request::DescribeLog,
        Request::Hello(Duration::from_millis(100)),
        Request::AcceptLoss(vec![1]),
        Request::Roll(3),
        Request::BackupReports { position: 3, obsolete: vec![".backup-1".into()] },
        Request::Compaction(CompactionQuery { tenant_id: Some(2), position: 7, start: true }),
        Request::Vote(VoteRequest::new(vote(), last)),
        Request::PreVote(VoteRequest::new(vote(), None)),
        Request::TakeOver(TransferLeaderRequest::new(vote(), 8, last)),
        Request::Term,
        Request::ReadIndex,
        Request::Forward(vec![1, 2, 3]),
        Request::Announce(announcement),
        Request::Change(ChangeClusterRequest { action: 1, member: "db4:5433".to_string() }),
        Request::Relay(Box::new(write)),
    ]
}

/// The bytes cut short at every place, and with 1 and 8 bytes replaced there by extreme values.
fn variants(bytes: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    (0..bytes.len()).flat_map(move |at| {
        let replace = move |(count, value): (usize, u8)| {
            let mut changed = bytes.to_vec();
            changed[at..].iter_mut().take(count).for_each(|byte| *byte = value);
            changed
        };
        let changes = [(1, 0), (1, 1), (1, 2), (1, 0x80), (1, 0xff), (8, 0), (8, 0xff)];
        changes.map(replace).into_iter().chain([bytes[..at].to_vec()])
    })
}

fn encode((to, request): (Addressee, Request)) -> Vec<u8> {
    let mut bytes = Vec::new();
    request.encode(to, &mut bytes);
    bytes
}

#[test]
fn changed_requests_are_refused_or_decoded() {
    for request in requests() {
        let bytes = encode((Addressee { cluster_id: [9; 16], member_id: 8 }, request));
        assert_eq!(encode(Request::decode(&bytes).unwrap()), bytes);
        assert!(Request::decode(&bytes[..bytes.len() - 1]).is_err());
        for decoded in variants(&bytes).flat_map(|changed| Request::decode(&changed)) {
            let again = encode(decoded);
            assert_eq!(encode(Request::decode(&again).unwrap()), again);
        }
    }
}

/// Packed entries of several segments are restored exactly, or refused.
#[test]
fn changed_packed_entries_are_refused_or_decoded() {
    let entry = |(index, segment, byte)| {
        let draft = EntryDraft { command: vec![byte; 1_000], ..membership_draft(&membership()) };
        LogEntry { term: 3, index, segment, draft: Arc::new(draft) }
    };
    let (sent, mut bytes) = ([(5, 1, 0), (6, 1, 0), (7, 2, 9), (8, 4, 0)].map(entry), Vec::new());
    entries::put(&sent, true, &mut bytes);
    assert!(bytes.len() < 2_000, "{}", bytes.len());
    let take = |bytes: &[u8], count| entries::take(&mut Reader::new(bytes), count);
    for count in [None, Some(4)] {
        assert_eq!(take(&bytes, count).unwrap(), sent);
    }
    assert!(take(&bytes, Some(1)).is_err() && take(&bytes, Some(5)).is_err());
    for decoded in variants(&bytes).flat_map(|changed| take(&changed, Some(4))) {
        assert!(decoded.iter().zip(&sent).all(|(a, b)| (a.index, &a.draft) == (b.index, &b.draft)));
    }
    bytes[16..24].copy_from_slice(&(MAX_BODY_BYTES as u64 + 1).to_le_bytes());
    assert!(take(&bytes, None).unwrap_err().detail.contains("exceed"));
}

/// An entry's checksum keeps the changes above from reaching this decoder.
#[test]
fn changed_memberships_are_refused_or_decoded() {
    let bytes = members::encode(&membership());
    assert_eq!(members::decode(&bytes).unwrap(), membership());
    for decoded in variants(&bytes).flat_map(|changed| members::decode(&changed)) {
        assert_eq!(members::decode(&members::encode(&decoded)).unwrap(), decoded);
    }
}

/// Every reply is also taken for every other kind.
#[test]
fn changed_replies_are_refused_or_decoded() {
    fn check<T: kimberlite_wire::codec::Field>(bytes: &[u8]) -> bool {
        let Ok(decoded) = reply::decode::<T>(bytes) else { return false };
        let again = reply::encode(Ok(decoded));
        assert_eq!(reply::encode(reply::decode::<T>(&again)), again);
        true
    }
    let checks = [
        check::<Report>,
        check::<AppendReply>,
        check::<VoteReply>,
        check::<RelayReply>,
        check::<LogReport>,
    ];
    let granted = VoteResponse { vote: vote(), last_log_id: None, vote_granted: true };
    let replies = [
        reply::encode(Ok(Report { info: info(), listed: vec!["a:1".into()], ..Report::default() })),
        reply::encode(Ok(AppendReply {
            response: AppendEntriesResponse::HigherVote(vote()),
            applied: None,
            is_copying: true,
        })),
        reply::encode(Ok(VoteReply(granted))),
        reply::encode(Ok(RelayReply(Err(Error::invalid("no"))))),
        reply::encode(Ok(LogReport { membership: Some(membership()), ..LogReport::default() })),
    ];
    for (bytes, own_check) in replies.iter().zip(checks) {
        assert!(own_check(bytes));
        variants(bytes).for_each(|changed| checks.iter().for_each(|check| _ = check(&changed)));
    }
}
