//! A member's links, and openraft's messages over them. Entries have a connection of their own to
//! each member, so that heartbeats and votes never wait behind them.
//!
//! openraft sets no deadline for entries, so they fail only when their link does.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{Either, join};
use futures_util::stream::unfold;
use futures_util::{FutureExt, Stream, StreamExt};
use kimberlite_wire::{Error, ErrorCode};
use openraft::alias::SnapshotOf;
use openraft::base::{BoxFuture, BoxStream};
use openraft::entry::RaftEntry;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendEntriesResponse, SnapshotResponse, StreamAppendError,
    StreamAppendResult, TransferLeaderRequest, TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

use crate::environment::{Environment, lock, unavailable};
use crate::link::client::Link;
use crate::link::reply::{AppendReply, VoteReply};
use crate::link::request::{Addressee, Request};
use crate::members::{MemberInfo, Membership};
use crate::runtime::without_deadline;
use crate::stalls::Stalls;
use crate::storage::apply::no_snapshots;
use crate::storage::tail::Tail;
use crate::types::{LogId, RaftLogEntry, RaftTypes, RaftVote};

/// Entries are sent while fewer bytes than this are unanswered, which bounds a follower's memory.
const WINDOW_BYTES: usize = 16 << 20;
const WINDOW_MESSAGES: usize = 64;
const COMMIT_DELAY: Duration = Duration::from_millis(1);
/// Entries of this size are worth a round trip to find out whether the member needs them.
const CHECKED_BYTES: usize = 16 << 10;

type RpcResult<T> = Result<T, RPCError<RaftTypes>>;
type Append = AppendEntriesRequest<RaftTypes>;
type Appended = StreamAppendResult<RaftTypes>;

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

    /// VERSION_MISMATCH if the shared link has found that the member's release is too old.
    pub(crate) fn check_release(&self, member_id: u64) -> Result<(), Error> {
        lock(&self.shared).get(&member_id).and_then(Link::version_mismatch).map_or(Ok(()), Err)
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
        Peer { member_id, links, shared, entries, acknowledged, late: None }
    }
}

impl RaftNetworkFactory<RaftTypes> for Links {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, info: &MemberInfo) -> Peer {
        // It connects only if entries are sent.
        self.peer(target, info, self.open(self.addressee(target), &info.address))
    }

    async fn new_heartbeat_client(&mut self, target: u64, info: &MemberInfo) -> Peer {
        Peer { late: Some(Arc::default()), ..self.peer(target, info, self.to(target, info)) }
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
    /// Set if it carries heartbeats, which openraft sends for one term.
    late: Option<Arc<LateReply>>,
}

/// The last reply that came after its heartbeat had timed out, and its time of arrival.
type LateReply = Mutex<Option<(Instant, Appended)>>;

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

impl Peer {
    /// Queues a message before it returns.
    fn send(&self, request: Append) -> impl Future<Output = RpcResult<Appended>> + use<> {
        self.exchange(request).map(|result| result.map(|(appended, _)| appended))
    }

    /// Like [`Peer::send`]. It also returns the member's last applied entry, if that is one of this
    /// leader's and comes after those in the message, as it does after a copy of files.
    fn exchange(
        &self,
        request: Append,
    ) -> impl Future<Output = RpcResult<(Appended, Option<LogId>)>> + use<> {
        let (peer, before) = (self.clone(), request.prev_log_id);
        let last = request.entries.last().map(RaftEntry::log_id).or(before);
        let (term, (known_term, known)) = (request.vote.leader_id.term, *lock(&peer.acknowledged));
        let mark = peer.links.tail.lock().mark();
        let request = Request::Append(request, if known_term == term { known } else { 0 }, mark);
        let is_stalled = peer.links.stalls.includes(term, peer.member_id);
        let reply = (!is_stalled).then(|| peer.entries.call(request));
        async move {
            let reply =
                reply.ok_or_else(|| unreachable(unavailable("its next entry is damaged")))?;
            let reply =
                reply.await.inspect_err(|error| peer.links.note_error(peer.member_id, error));
            let AppendReply { response: reply, applied, is_copying } =
                reply.map_err(unreachable)?;
            if is_copying && peer.late.is_none() {
                return Err(unreachable(unavailable("it is copying files")));
            }
            if reply.is_conflict() && before.is_none() {
                return Err(unreachable(Error::protocol("a conflict before the first entry")));
            }
            let result = reply.into_stream_result(before, last);
            if let Ok(Some(last)) = &result {
                peer.note_acknowledged(term, *last);
            }
            let is_ahead = |id: &LogId| {
                result.is_ok() && Some(*id) > last && peer.links.tail.lock().has_applied(id)
            };
            let ahead = applied.filter(is_ahead);
            Ok((result, ahead))
        }
    }

    fn note_acknowledged(&self, term: u64, last: LogId) {
        let mut acknowledged = lock(&self.acknowledged);
        *acknowledged = (term, last.index()).max(*acknowledged);
    }

    /// Finds out with empty messages how many of the entries the member has already, for example
    /// from an attempt whose reply was lost. The error is the result of sending them.
    async fn count_stored(&self, request: &Append) -> Result<usize, RpcResult<Appended>> {
        let Append { vote, prev_log_id, leader_commit, ref entries } = *request;
        let ask =
            |prev_log_id| self.send(Append { vote, prev_log_id, entries: vec![], leader_commit });
        let ask_for = |at: usize| {
            ask(Some(entries[at].log_id())).map(|result| match result {
                Ok(Ok(_)) => Ok(true),
                Ok(Err(StreamAppendError::Conflict(_))) => Ok(false),
                failure => Err(failure),
            })
        };
        let (before, has_first) = join(ask(prev_log_id), ask_for(0)).await;
        if !matches!(before, Ok(Ok(_))) {
            return Err(before);
        }
        let (mut least, mut most) = if has_first? { (1, entries.len()) } else { (0, 0) };
        while least < most {
            let middle = (least + most) / 2;
            if ask_for(middle).await? { least = middle + 1 } else { most = middle }
        }
        Ok(least)
    }

    async fn request_vote(&self, request: Request) -> RpcResult<VoteResponse<RaftTypes>> {
        self.links.tail.lock().election_pace.note_request();
        let reply = without_deadline(timeout(self.links.patience, self.shared.call(request))).await;
        let reply = reply.unwrap_or_else(|_| Err(unavailable("the member has not voted in time")));
        reply.map(|VoteReply(reply)| reply).map_err(unreachable)
    }

    /// openraft waits only one interval for a heartbeat's reply, so a leader would lose its majority
    /// whenever entries fill a slow network's queues. A late reply therefore counts for the next
    /// heartbeat. This extends only openraft's lease, on which no read or write relies for safety.
    async fn heartbeat(
        self,
        late: Arc<LateReply>,
        request: Append,
        interval: Duration,
    ) -> RpcResult<Appended> {
        let (before, patience) = (request.prev_log_id, self.links.patience);
        let mut reply = Box::pin(self.send(request));
        if let Ok(result) = timeout(interval * 3 / 4, &mut reply).await {
            return result;
        }
        let earlier = lock(&late).take().filter(|(at, result)| match result {
            // openraft would take it for a conflict with this heartbeat's entry.
            Err(StreamAppendError::Conflict(id)) if Some(*id) != before => false,
            _ => at.elapsed() < interval * 2,
        });
        tokio::spawn(async move {
            if let Ok(Ok(result)) = timeout(patience, reply).await {
                *lock(&late) = Some((Instant::now(), result));
            }
        });
        earlier.map(|(_, result)| result).ok_or_else(|| unreachable(unavailable("no reply yet")))
    }
}

/// The messages that openraft sends to a member until one of them fails.
struct Session {
    peer: Peer,
    window: Arc<Semaphore>,
    /// Whether the member was found to need the entries. Until then, openraft may be searching for
    /// the end of its log, or repeating a message.
    is_needed: AtomicBool,
    /// The index after the last entry that was sent; 0 before the first message.
    next_index: AtomicU64,
    /// Whether a reply has told openraft of later entries, from which it must start again.
    has_skipped: AtomicBool,
}

impl Session {
    fn new(peer: &Peer) -> Arc<Session> {
        let window = Arc::new(Semaphore::new(WINDOW_BYTES));
        let (is_needed, next_index, has_skipped) = Default::default();
        Arc::new(Session { peer: peer.clone(), window, is_needed, next_index, has_skipped })
    }

    /// Sends entries once the window has room; the result waits for the reply.
    async fn send(
        self: Arc<Self>,
        mut request: Append,
    ) -> impl Future<Output = RpcResult<Appended>> {
        let bytes: usize = request.entries.iter().map(RaftLogEntry::bytes).sum();
        // The first message may be a probe, for which openraft accepts no later entry.
        let last = request.entries.last().map(RaftEntry::log_id).or(request.prev_log_id);
        let next_index = last.map_or(0, |last| last.index()) + 1;
        let (mut stored, may_skip) = (0, self.next_index.swap(next_index, Ordering::Relaxed) > 0);
        if bytes >= CHECKED_BYTES && !self.is_needed.load(Ordering::Relaxed) {
            stored = match self.peer.count_stored(&request).await {
                Ok(stored) => stored,
                Err(result) => return Either::Left(std::future::ready(result)),
            };
            let last_stored = request.entries.drain(..stored).next_back();
            request.prev_log_id = last_stored.map(|last| last.log_id()).or(request.prev_log_id);
            self.is_needed.store(!request.entries.is_empty(), Ordering::Relaxed);
        }
        let term = request.vote.leader_id.term;
        let room = self.window.clone().acquire_many_owned(bytes.min(WINDOW_BYTES) as u32).await;
        Either::Right(self.peer.exchange(request).map(move |result| {
            drop(room);
            let is_unsent = |id: LogId| id.index() >= self.next_index.load(Ordering::Relaxed);
            match result? {
                // openraft expects a conflict only before the entries that it has chosen.
                (Err(StreamAppendError::Conflict(_)), _) if stored > 0 => {
                    Err(unreachable(unavailable("it has lost entries")))
                }
                (_, Some(ahead)) if may_skip && is_unsent(ahead) => {
                    self.peer.note_acknowledged(term, ahead);
                    self.has_skipped.store(true, Ordering::Relaxed);
                    Ok(Ok(Some(ahead)))
                }
                (appended, _) => Ok(appended),
            }
        }))
    }
}

impl RaftNetworkV2<RaftTypes> for Peer {
    type SnapshotData = ();

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<RaftTypes>,
        _: RPCOption,
    ) -> RpcResult<AppendEntriesResponse<RaftTypes>> {
        Session::new(self).send(request).await.await.map(Into::into)
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        option: RPCOption,
    ) -> BoxFuture<'s, RpcResult<BoxStream<'s, RpcResult<StreamAppendResult<RaftTypes>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<RaftTypes>> + Send + Unpin + 'static,
    {
        if let Some(late) = self.late.clone() {
            let (peer, interval) = (self.clone(), option.hard_ttl());
            let send = move |request| peer.clone().heartbeat(late.clone(), request, interval);
            let replies: BoxStream<'s, _> = Box::pin(requests.then(send));
            return Box::pin(std::future::ready(Ok(replies)));
        }
        let session = Session::new(self);
        let requests = unfold((requests.fuse(), true), |(mut requests, is_first)| async move {
            Some((next_request(&mut requests, is_first).await?, (requests, false)))
        });
        let ending = session.clone();
        let requests = requests
            .take_while(move |_| std::future::ready(!ending.has_skipped.load(Ordering::Relaxed)));
        let sent = requests.then(move |request| session.clone().send(request));
        let replies: BoxStream<'s, _> = Box::pin(sent.buffered(WINDOW_MESSAGES));
        Box::pin(std::future::ready(Ok(replies)))
    }

    async fn vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<RaftTypes>> {
        let started = Instant::now();
        let response = self.request_vote(Request::Vote(request)).await?;
        let mut tail = self.links.tail.lock();
        // The election did not need a vote that arrives after its end.
        if !tail.vote.is_elected {
            tail.election_pace.note_response(started.elapsed());
        }
        Ok(response)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<RaftTypes>,
        _: RPCOption,
    ) -> RpcResult<VoteResponse<RaftTypes>> {
        self.request_vote(Request::PreVote(request)).await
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
