//! A member's links, and openraft's messages over them. Entries have a connection of their own to
//! each member, so that heartbeats and votes never wait behind them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::stream::unfold;
use futures_util::{Stream, StreamExt};
use kimberlite_wire::{Error, ErrorCode};
use openraft::alias::SnapshotOf;
use openraft::base::{BoxFuture, BoxStream};
use openraft::entry::RaftEntry;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendResult,
    TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::environment::{Environment, lock, unavailable};
use crate::link::client::Link;
use crate::link::reply::{AppendReply, VoteReply};
use crate::link::request::{Addressee, Request};
use crate::members::{MemberInfo, Membership};
use crate::stalls::Stalls;
use crate::storage::apply::no_snapshots;
use crate::storage::tail::Tail;
use crate::types::{RaftTypes, RaftVote};

/// Entries are sent while fewer bytes than this are unanswered, which bounds a follower's memory.
const WINDOW_BYTES: usize = 16 << 20;
const WINDOW_MESSAGES: usize = 64;
const COMMIT_DELAY: Duration = Duration::from_millis(1);

type RpcResult<T> = Result<T, RPCError<RaftTypes>>;

/// The highest index that a member has acknowledged to this one, behind the term in which it did.
type Acknowledged = Arc<Mutex<(u64, u64)>>;

/// The links of one member.
#[derive(Clone, Debug)]
pub(crate) struct Links {
    environment: Arc<dyn Environment>,
    pub cluster_id: [u8; 16],
    patience: Duration,
    shared: Arc<Mutex<BTreeMap<u64, Link>>>,
    acknowledged: Arc<Mutex<BTreeMap<u64, Acknowledged>>>,
    tail: Arc<Tail>,
    /// The members that have stopped because their history contradicts the leader's.
    diverged: Arc<Mutex<BTreeSet<u64>>>,
    pub stalls: Arc<Stalls>,
}

impl Links {
    pub(crate) fn new(
        environment: Arc<dyn Environment>,
        cluster_id: [u8; 16],
        patience: Duration,
        tail: Arc<Tail>,
    ) -> Links {
        Links {
            environment,
            cluster_id,
            patience,
            shared: Arc::default(),
            acknowledged: Arc::default(),
            tail,
            diverged: Arc::default(),
            stalls: Arc::default(),
        }
    }

    /// The link to a member that all short messages share.
    pub(crate) fn to(&self, member_id: u64, info: &MemberInfo) -> Link {
        let open = || self.open(self.addressee(member_id), &info.address);
        lock(&self.shared).entry(member_id).or_insert_with(open).clone()
    }

    /// A new link to whichever member of this cluster has the address.
    pub(crate) fn any_at(&self, address: &str) -> Link {
        self.open(self.addressee(0), address)
    }

    pub(crate) fn open(&self, to: Addressee, address: &str) -> Link {
        Link::new(self.environment.clone(), address, to, self.patience)
    }

    /// A new link to a member that ends with its first connection.
    pub(crate) fn once(&self, member_id: u64, info: &MemberInfo) -> Link {
        Link::once(
            self.environment.clone(),
            &info.address,
            self.addressee(member_id),
            self.patience,
        )
    }

    /// Remembers a member that reports its divergence, because its process exits soon afterwards.
    pub(crate) fn note_error(&self, member_id: u64, error: &Error) {
        if error.code == ErrorCode::Corruption && lock(&self.diverged).insert(member_id) {
            let member = format!("{member_id:016x}");
            tracing::error!(member, error.detail, "another member has diverged");
        }
    }

    pub(crate) fn diverged(&self) -> BTreeSet<u64> {
        lock(&self.diverged).clone()
    }

    fn addressee(&self, member_id: u64) -> Addressee {
        Addressee { cluster_id: self.cluster_id, member_id }
    }

    /// Closes the shared links to all others.
    pub(crate) fn retain(&self, members: &Membership) {
        lock(&self.diverged).retain(|id| members.get_node(id).is_some());
        lock(&self.shared).retain(|id, _| members.get_node(id).is_some());
        lock(&self.acknowledged).retain(|id, _| members.get_node(id).is_some());
    }

    fn peer(&self, member_id: u64, info: &MemberInfo, entries: Link) -> Peer {
        let acknowledged = lock(&self.acknowledged).entry(member_id).or_default().clone();
        let (shared, links) = (self.to(member_id, info), Arc::new(self.clone()));
        Peer { member_id, links, shared, entries, acknowledged }
    }
}

impl RaftNetworkFactory<RaftTypes> for Links {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, info: &MemberInfo) -> Peer {
        // It connects only if entries are sent.
        self.peer(target, info, self.open(self.addressee(target), &info.address))
    }

    async fn new_heartbeat_client(&mut self, target: u64, info: &MemberInfo) -> Peer {
        self.peer(target, info, self.to(target, info))
    }
}

/// Another member, as openraft calls it.
#[derive(Clone)]
pub(crate) struct Peer {
    member_id: u64,
    links: Arc<Links>,
    shared: Link,
    entries: Link,
    acknowledged: Acknowledged,
}

fn unreachable(error: Error) -> RPCError<RaftTypes> {
    RPCError::Unreachable(Unreachable::new(&error))
}

/// The next request to send. One that only says what is committed waits a moment for the next
/// entries, which say it too; that halves the messages of a busy leader.
async fn next_request<S>(
    requests: &mut S,
    is_first: bool,
) -> Option<AppendEntriesRequest<RaftTypes>>
where
    S: Stream<Item = AppendEntriesRequest<RaftTypes>> + Unpin,
{
    let request = requests.next().await?;
    if is_first || !request.entries.is_empty() {
        return Some(request);
    }
    Some(timeout(COMMIT_DELAY, requests.next()).await.ok().flatten().unwrap_or(request))
}

/// Sends entries once the window has room; the result waits for the reply.
async fn send_entries(
    peer: Peer,
    window: Arc<Semaphore>,
    request: AppendEntriesRequest<RaftTypes>,
) -> impl Future<Output = RpcResult<StreamAppendResult<RaftTypes>>> {
    let before = request.prev_log_id;
    let last = request.entries.last().map(RaftEntry::log_id).or(before);
    let (term, (known_term, known)) = (request.vote.leader_id.term, *lock(&peer.acknowledged));
    let mark = peer.links.tail.lock().mark();
    let request = Request::Append(request, if known_term == term { known } else { 0 }, mark);
    let room = window.acquire_many_owned(request.bytes().min(WINDOW_BYTES) as u32).await;
    let is_stalled = peer.links.stalls.includes(term, peer.member_id);
    let reply = (!is_stalled).then(|| peer.entries.call(request));
    async move {
        let reply = reply.ok_or_else(|| unreachable(unavailable("its next entry is damaged")))?;
        let reply = reply.await.inspect_err(|error| peer.links.note_error(peer.member_id, error));
        let AppendReply(reply) = reply.map_err(unreachable)?;
        drop(room);
        if reply.is_conflict() && before.is_none() {
            return Err(unreachable(Error::protocol("a conflict before the first entry")));
        }
        let result = reply.into_stream_result(before, last);
        if let Ok(Some(last)) = &result {
            let mut acknowledged = lock(&peer.acknowledged);
            *acknowledged = (term, last.index()).max(*acknowledged);
        }
        Ok(result)
    }
}

impl RaftNetworkV2<RaftTypes> for Peer {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<RaftTypes>,
        _: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<RaftTypes>> {
        let window = Arc::new(Semaphore::new(WINDOW_BYTES));
        send_entries(self.clone(), window, request).await.await.map(Into::into)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<StreamAppendResult<RaftTypes>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes>> + Send + Unpin + 'static,
    {
        let (peer, window) = (self.clone(), Arc::new(Semaphore::new(WINDOW_BYTES)));
        let requests = unfold((requests.fuse(), true), |(mut requests, is_first)| async move {
            Some((next_request(&mut requests, is_first).await?, (requests, false)))
        });
        let sent =
            requests.then(move |request| send_entries(peer.clone(), window.clone(), request));
        let replies: BoxStream<'s, _> = Box::pin(sent.buffered(WINDOW_MESSAGES));
        Box::pin(std::future::ready(Ok(replies)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<RaftTypes>> {
        let reply = self.shared.call(Request::Vote(request)).await;
        reply.map(|VoteReply(reply)| reply).map_err(unreachable)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<RaftTypes>> {
        let reply = self.shared.call(Request::PreVote(request)).await;
        reply.map(|VoteReply(reply)| reply).map_err(unreachable)
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<RaftTypes>,
        _: RPCOption,
    ) -> RpcResult<TransferLeaderResponse<RaftTypes>> {
        let reply = self.shared.call::<bool>(Request::TakeOver(request)).await;
        reply.map(|_| Ok(())).map_err(unreachable)
    }

    async fn full_snapshot(
        &mut self,
        _: RaftVote,
        _: SnapshotOf<RaftTypes, ()>,
        _: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<RaftTypes>, StreamingError<RaftTypes>> {
        Err(StreamingError::Unreachable(Unreachable::new(&no_snapshots())))
    }
}
