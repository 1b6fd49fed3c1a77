//! Answers the requests of other members.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::Either;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use kimberlite_engine::member::commit_forwarded;
use kimberlite_wire::{Error, ErrorCode};
use openraft::raft::AppendEntriesRequest;
use tokio::io::AsyncWriteExt;
use tokio::task::JoinSet;
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, timeout};

use super::relay::RelayedCallers;
use super::state::{Heard, Node, Role};
use super::{
    accept_loss, backup_reports, changes, compaction, divergence, file_source, reads, recovery,
    repair, role,
};
use crate::environment::{Connection, Environment, lock, unavailable};
use crate::link::frame::{FrameReader, HELLO_ID, frame};
use crate::link::greeting;
use crate::link::reply::{self, AppendReply, Report, VoteReply};
use crate::link::request::{Addressee, Announcement, Request};
use crate::types::RaftTypes;

const MAX_CONNECTIONS: usize = 256;
/// A connection is not read from while this many of its requests are under way.
const MAX_REQUESTS: usize = 4_096;
/// A connection without traffic for so long is closed; a peer that is still there connects again.
const IDLE_TIMEOUT: Duration = Duration::from_secs(300);
const MIN_PULSE_INTERVAL: Duration = Duration::from_millis(10);

/// Who answers at a member's address.
#[derive(Default)]
pub(crate) struct Answerer {
    /// What the server says of itself until it is a member; `None` if its folder is a member's.
    pub forming: Mutex<Option<Report>>,
    pub node: OnceLock<Arc<Node>>,
    /// Whether a cluster has called for one of its members here before there was one.
    pub is_expected: AtomicBool,
}

/// Serves connections until the task is ended.
pub(crate) async fn accept(environment: Arc<dyn Environment>, answerer: Arc<Answerer>) {
    let mut connections = JoinSet::new();
    while let Some(connection) = environment.accept().await {
        while connections.try_join_next().is_some() {}
        if connections.len() < MAX_CONNECTIONS {
            connections.spawn(serve(connection, answerer.clone()));
        }
    }
}

async fn serve(connection: Box<dyn Connection>, answerer: Arc<Answerer>) {
    let mut leader = None;
    if let Err(error) = answer_all(connection, &answerer, &mut leader).await {
        tracing::debug!(%error, "a member's connection has ended");
    }
    // A leader that was killed is known to be gone long before its heartbeats are missed.
    if let Some(node) = answerer.node.get() {
        node.observed().heard.take_if(|heard| Some(heard.leader) == leader);
        role::update(node);
    }
}

async fn answer_all(
    mut connection: Box<dyn Connection>,
    answerer: &Answerer,
    leader: &mut Option<u64>,
) -> io::Result<()> {
    let (mut frames, mut under_way) = (FrameReader::default(), FuturesUnordered::new());
    let mut callers = RelayedCallers::default();
    let (mut idle, mut pulses) =
        (std::pin::pin!(tokio::time::sleep(IDLE_TIMEOUT)), Pulses::default());
    let mut is_receiving_expired = false;
    loop {
        let is_throttled = is_receiving_expired
            && answerer.node.get().is_some_and(|node| compaction::is_packing_behind(node));
        pulses.has_progress |= is_throttled;
        tokio::select! {
            // Each request begins before the next is read, so that entries keep their order.
            biased;
            Some((id, body, is_write)) = under_way.next() => {
                pulses.writes -= usize::from(is_write);
                send(&mut connection, id, body).await?;
            }
            () = pulses.due() => send(&mut connection, HELLO_ID, reply::encode(Ok(true))).await?,
            () = tokio::time::sleep(MIN_PULSE_INTERVAL), if is_throttled => {}
            next = frames.next(&mut connection), if under_way.len() < MAX_REQUESTS && !is_throttled => {
                idle.as_mut().reset(Instant::now() + IDLE_TIMEOUT);
                let Some((id, body)) = next? else {
                    pulses.has_progress = true;
                    continue;
                };
                let request = receive(answerer, &body, leader);
                let is_write = request.as_ref().is_ok_and(is_write);
                is_receiving_expired = request.as_ref().is_ok_and(Request::is_worth_packing);
                let reply = match (request, answerer.node.get()) {
                    (Ok(Request::Hello(period)), _) => {
                        pulses.start(period);
                        continue;
                    }
                    (Ok(Request::Append(append, ..)), Some(node)) => {
                        Either::Left(store_entries(node, append))
                    }
                    (Ok(Request::Relay(write)), Some(node)) => {
                        let done = callers.handle(node, *write);
                        Either::Right(done.map(|done| reply::encode(Ok(done))).boxed())
                    }
                    // Relayed writes that follow a refused one would overtake its repeat.
                    (Err(_), None) if matches!(Request::decode(&body), Ok((_, Request::Relay(_)))) => {
                        return Ok(());
                    }
                    // Without the box, every message with entries would copy this large future.
                    (request, _) => Either::Right(answer(answerer, request).boxed()),
                };
                pulses.writes += usize::from(is_write);
                under_way.push(reply.map(move |body| (id, body, is_write)));
            }
            () = &mut idle => return Ok(()),
        }
    }
}

/// Whether the sender should wait however long the request takes, because repeating it would only
/// transfer its data again.
fn is_write(request: &Request) -> bool {
    match request {
        Request::Append(append, ..) => !append.entries.is_empty(),
        request => matches!(request, Request::Relay(_) | Request::Files(_)),
    }
}

/// Decides when to tell the peer that its requests are making progress.
#[derive(Default)]
struct Pulses {
    /// `None` until the peer has asked for pulses.
    ticks: Option<Interval>,
    /// Whether a part of a request has arrived since the last pulse.
    has_progress: bool,
    /// The requests under way for which [`is_write`] holds.
    writes: usize,
}

impl Pulses {
    /// The first pulse is due immediately, as the reply to `Hello`.
    fn start(&mut self, period: Duration) {
        let ticks = self.ticks.insert(interval(period.max(MIN_PULSE_INTERVAL)));
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        self.has_progress = true;
    }

    async fn due(&mut self) {
        while let Some(ticks) = &mut self.ticks {
            ticks.tick().await;
            if std::mem::take(&mut self.has_progress) || self.writes > 0 {
                return;
            }
        }
        std::future::pending().await
    }
}

/// Fails only if the peer takes no bytes for [`IDLE_TIMEOUT`].
async fn send(connection: &mut Box<dyn Connection>, id: u64, body: Vec<u8>) -> io::Result<()> {
    let frame = frame(id, body.len(), |out| out.extend(&body));
    let mut rest = &frame[..];
    while !rest.is_empty() {
        match timeout(IDLE_TIMEOUT, connection.write(rest)).await?? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => rest = &rest[written..],
        }
    }
    timeout(IDLE_TIMEOUT, connection.flush()).await?
}

/// Decodes a request, and checks that it is meant for this server.
fn receive(answerer: &Answerer, body: &Bytes, leader: &mut Option<u64>) -> Result<Request, Error> {
    let (to, request) = Request::decode(body)?;
    let is_inquiry = to == Addressee::default() && matches!(request, Request::Describe);
    if is_inquiry || matches!(request, Request::Hello(_)) {
        return Ok(request);
    }
    let Some(node) = answerer.node.get() else {
        answerer.is_expected.fetch_or(to.member_id != 0, Ordering::Relaxed);
        return Err(starting());
    };
    let is_for_any =
        to.member_id == 0 && matches!(request, Request::Announce(_) | Request::DescribeLog);
    if to.cluster_id != node.links.cluster_id || !(to.member_id == node.id || is_for_any) {
        let address = &node.info.address;
        return Err(unavailable(format!("another member or cluster is at {address} now")));
    }
    {
        let tail = node.tail.lock();
        tail.ended.clone().filter(|_| tail.trust.integrity.is_diverged).map_or(Ok(()), Err)?;
    }
    if let Request::Announce(from) = &request {
        greeting::check_release(&from.info, node.info.format)?;
    }
    if let Some(sender) = request.raft_sender() {
        node.links.check_release(sender)?;
    }
    check_election(node, &request)?;
    if let Request::Append(append, acknowledged, mark) = &request {
        divergence::check(&node.tail, append, *acknowledged, *mark)?;
        *leader = Some(append.vote.leader_id.voted_for);
        hear(node, append);
    }
    Ok(request)
}

/// Keeps a recovering member from helping to elect a leader that may lack what it has lost.
fn check_election(node: &Node, request: &Request) -> Result<(), Error> {
    let is_safe = match request {
        Request::Vote(vote) | Request::PreVote(vote) => {
            node.tail.lock().trust.may_elect(vote.last_log_id)
        }
        Request::TakeOver(to) => *to.to_node_id() != node.id || node.tail.lock().may_stand(),
        _ => true,
    };
    if is_safe { Ok(()) } else { Err(unavailable("the member may have lost acknowledged entries")) }
}

fn hear(node: &Node, append: &AppendEntriesRequest<RaftTypes>) {
    let from = append.vote.leader_id;
    if from.term >= node.tail.lock().vote.term {
        let committed = append.leader_commit.map(|committed| committed.index());
        node.observed().heard =
            Some(Heard { leader: from.voted_for, committed, at: Instant::now() });
    }
}

fn starting() -> Error {
    unavailable("the server is not a member yet, or is still opening its directory")
}

fn ended(why: impl std::fmt::Display) -> Error {
    Error::new(ErrorCode::ClusterUnavailable, format!("the member has stopped: {why}"))
}

/// Passes a leader's message to Raft, and returns the reply once its entries are durable.
async fn store_entries(node: &Node, append: AppendEntriesRequest<RaftTypes>) -> Vec<u8> {
    let describe = |response| AppendReply {
        response,
        applied: node.tail.lock().trust.last_applied(),
        is_copying: node.file_copy.borrow().declines_entries(),
    };
    reply::encode(node.raft.append_entries(append).await.map(describe).map_err(ended))
}

async fn answer(answerer: &Answerer, request: Result<Request, Error>) -> Vec<u8> {
    let (node, request) = match (answerer.node.get(), request) {
        (_, Err(error)) => return reply::encode::<bool>(Err(error)),
        (None, Ok(_)) => {
            return reply::encode(lock(&answerer.forming).clone().ok_or_else(starting));
        }
        (Some(node), Ok(request)) => (node, request),
    };
    let raft = &node.raft;
    let leads = || match node.role() {
        Role::Leader { .. } => Ok(()),
        _ => Err(node.refusal()),
    };
    match request {
        Request::Describe => reply::encode(Ok(node.report())),
        Request::MeasureSpace => reply::encode(node.measured_report().await),
        Request::Vote(vote) => reply::encode(raft.vote(vote).await.map(VoteReply).map_err(ended)),
        Request::PreVote(vote) => {
            reply::encode(raft.pre_vote(vote).await.map(VoteReply).map_err(ended))
        }
        Request::TakeOver(transfer) => {
            let taken = raft.handle_transfer_leader(transfer).await;
            reply::encode(taken.map(|taken| taken.is_ok()).map_err(ended))
        }
        Request::Term => reply::encode(Ok(node.tail.lock().vote.term)),
        Request::ReadIndex => reply::encode(
            async {
                leads()?;
                reads::read_position(node).await
            }
            .await,
        ),
        Request::Forward(write) => reply::encode(
            async {
                leads()?;
                commit_forwarded(&node.engine, &write).await
            }
            .await,
        ),
        Request::Announce(from) => reply::encode(announced(node, from).await),
        Request::Change(change) => reply::encode(changes::change(node, &change).await),
        Request::Repair(body) => repair::serve(node, body).await,
        Request::Files(request) => file_source::serve(node, request).await,
        Request::Roll(segment) => reply::encode(compaction::roll(node, segment).await),
        Request::Compaction(query) => reply::encode(Ok(compaction::local_status(node, query))),
        Request::BackupReports { position, obsolete } => {
            reply::encode(backup_reports::serve(node, position, obsolete).await)
        }
        Request::DescribeLog => reply::encode(Ok(recovery::log_report(node))),
        Request::AcceptLoss(by) => reply::encode(Ok(accept_loss::accept_here(node, by))),
        // Its connection has handled it already.
        Request::Append(..) | Request::Relay(_) | Request::Hello(_) => {
            reply::encode::<bool>(Err(node.refusal()))
        }
    }
}

async fn announced(node: &Node, from: Announcement) -> Result<bool, Error> {
    match node.role() {
        Role::Leader { .. } => changes::welcome(node, from).await,
        Role::Follower { leader } if !from.is_forwarded => {
            let from = Announcement { is_forwarded: true, ..from };
            node.link(leader)?.call(Request::Announce(from)).await
        }
        _ => Err(node.refusal()),
    }
}
