//! The client's side of the protocol, without I/O.
//!
//! A [`Session`] is one client with all its connections, so that retries, failover, deadlines and
//! exactly-once are the same under tokio, in a browser and in a simulation. A driver passes in
//! bytes and time. After every input it performs what [`Session::poll_action`] returns until
//! nothing is left, and asks [`Session::next_wake_ms`] when to call [`Session::tick`].

mod address_list;
mod append_queues;
mod calls;
mod connection;
mod connection_map;
mod connections;
mod creation_queues;
mod failover;
mod leadership;
mod lookups;
mod member_names;
mod name_cache;
mod named_stream;
mod payload;
mod receive;
mod response_check;
mod send;
mod token_offers;
mod types;
mod util;

pub use name_cache::NameCache;
pub use named_stream::NamedStream;
pub use payload::CollectedPayload;
pub use types::{Action, Answer, Call, CallId, CallKind, ConnectionId, SessionConfig};

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::BytesMut;

use self::address_list::AddressList;
use self::append_queues::AppendQueues;
use self::calls::{CallOwner, CallState};
use self::connection::{Connection, ConnectionPhase};
use self::connection_map::ConnectionMap;
use self::creation_queues::CreationQueues;
use self::leadership::Leadership;
use self::token_offers::TokenOffer;
use self::util::{IdMap, Random};
use crate::error::Error;
use crate::generated_contract::ErrorCode;
use crate::generated_messages::{Actor, HelloResponse, Response};
use crate::producer::ProducerTable;
use crate::tagged::Tagged;

/// At most this many times a tick checks the connections.
const MAX_CHECKS: usize = 4;

/// A caller that waits for the first connection.
#[derive(Clone, Copy, Debug)]
struct PendingConnect {
    call: CallId,
    deadline_ms: u64,
    /// Rounds of dialling that had failed when it began.
    failed_rounds: u64,
}

/// One client's protocol state.
#[derive(Debug)]
pub struct Session {
    config: SessionConfig,
    closed: bool,
    /// A caller needs a connection, and since then no server has refused the client for good.
    needs_connection: bool,
    /// Why the servers last rejected this client. Calls that expire before the next handshake
    /// report it rather than an outage.
    rejection: Option<Error>,
    /// New tokens, which are tried one at a time.
    offers: VecDeque<TokenOffer>,

    calls: IdMap<CallState>,
    next_call: u64,
    deadlines: BTreeSet<(u64, CallId)>,
    /// Refused calls, with the time at which they are sent again.
    delayed: BTreeSet<(u64, CallId)>,
    /// Calls that wait to be sent, except for appends.
    waiting: BTreeSet<CallId>,
    append_queues: AppendQueues,
    /// Appends whose stream names are being looked up.
    unresolved_appends: BTreeSet<CallId>,
    names: NameCache,
    creations: CreationQueues,
    /// Callers that wait for the first connection. They are few, and each type of map adds
    /// kilobytes to the WebAssembly module.
    connects: Vec<PendingConnect>,

    producers: ProducerTable,

    connections: ConnectionMap,
    next_connection: u64,
    /// Connections that accept requests, all to one server.
    usable: Vec<ConnectionId>,
    /// The stream whose appends use the first of them. Other streams follow in the order of ids.
    first_stream_id: u64,
    /// A connection was busy, so the pool may grow.
    grow: bool,
    /// A connection is silent although callers wait.
    has_suspects: bool,
    addresses: AddressList,
    last_dial_ms: u64,
    /// The address of the leader, if it is not the one in use: appends are best sent there.
    leader: Option<usize>,
    /// When it may be dialled.
    leader_due_ms: u64,
    /// When a leader was last dialled.
    leader_dialled_ms: Option<u64>,
    leadership: Leadership,
    log_id: Option<[u8; 16]>,
    welcome: Option<HelloResponse>,

    /// Each with the tagged fields of the response that it carries.
    actions: VecDeque<Tagged<Action>>,
    /// Connections with data to write.
    unsent: BTreeSet<ConnectionId>,
}

impl Session {
    /// A session without a connection. It dials with the first call.
    pub fn new(config: SessionConfig, now_ms: u64) -> Session {
        let random = Random::new(config.seed);
        let backoff_ms = config.options.reconnect_backoff_ms;
        let addresses = AddressList::new(&config.addresses, backoff_ms, random);
        let leadership = Leadership::new(backoff_ms, Random::new(!config.seed));
        Session {
            config,
            closed: false,
            needs_connection: false,
            rejection: None,
            offers: VecDeque::new(),
            calls: IdMap::default(),
            next_call: 0,
            deadlines: BTreeSet::new(),
            delayed: BTreeSet::new(),
            waiting: BTreeSet::new(),
            append_queues: AppendQueues::default(),
            unresolved_appends: BTreeSet::new(),
            names: NameCache::default(),
            creations: CreationQueues::default(),
            connects: Vec::new(),
            producers: ProducerTable::new(),
            connections: ConnectionMap::default(),
            next_connection: 0,
            usable: Vec::new(),
            first_stream_id: 0,
            grow: false,
            has_suspects: false,
            addresses,
            last_dial_ms: now_ms,
            leader: None,
            leader_due_ms: 0,
            leader_dialled_ms: None,
            leadership,
            log_id: None,
            welcome: None,
            actions: VecDeque::new(),
            unsent: BTreeSet::new(),
        }
    }

    /// An address by the index in [`Action::Dial`]. Members that a server named follow those of the
    /// configuration. The index of one that is no longer named may come to mean another.
    pub fn address(&self, index: usize) -> &str {
        self.addresses.text(index)
    }

    /// The identity of the database, once a server was reached.
    pub const fn log_id(&self) -> Option<[u8; 16]> {
        self.log_id
    }

    /// The last server's response to Hello, once a server was reached.
    pub const fn welcome(&self) -> Option<&HelloResponse> {
        self.welcome.as_ref()
    }

    /// How many calls are pending.
    pub fn pending_calls(&self) -> usize {
        self.calls.len() + self.connects.len()
    }

    /// Waits until a server is reached, and ends with its response to Hello. CONNECTION_FAILED once
    /// every address was tried. If a server rejected the token, the tenant or the version, that
    /// error is returned instead.
    pub fn connect(&mut self, deadline_ms: u64, now_ms: u64) -> CallId {
        let id = self.next_call_id();
        if self.closed {
            self.actions.push_back(Action::Done { call: id, result: Err(client_closed()) }.into());
            return id;
        }
        if let Some(welcome) = self.welcome.clone().filter(|_| !self.usable.is_empty()) {
            let answer = Answer { body: Response::Hello(welcome), payload: Vec::new(), cut: false };
            self.actions.push_back(Action::Done { call: id, result: Ok(answer) }.into());
            return id;
        }
        self.needs_connection = true;
        let failed_rounds = self.addresses.failed_rounds;
        self.connects.push(PendingConnect { call: id, deadline_ms, failed_rounds });
        self.deadlines.insert((deadline_ms, id));
        self.advance(now_ms);
        id
    }

    /// Reports that the transport of a dialled connection is open.
    pub fn connected(&mut self, id: ConnectionId, now_ms: u64) {
        self.send_hello(id, now_ms);
        self.advance(now_ms);
    }

    /// Reports received bytes, which are copied.
    pub fn received(&mut self, id: ConnectionId, bytes: &[u8], now_ms: u64) {
        if let Some(conn) = self.receiving(id) {
            conn.decoder.push(bytes);
            self.receive(id, now_ms);
            self.advance(now_ms);
        }
    }

    /// Reports received bytes. They are not copied if they continue the last ones in the same
    /// allocation, as the results of `BytesMut::split` do when one buffer is reused.
    pub fn received_buffer(&mut self, id: ConnectionId, bytes: BytesMut, now_ms: u64) {
        if let Some(conn) = self.receiving(id) {
            conn.decoder.push_buffer(bytes);
            self.receive(id, now_ms);
            self.advance(now_ms);
        }
    }

    fn receiving(&mut self, id: ConnectionId) -> Option<&mut Connection> {
        self.connections.get_mut(&id).filter(|conn| conn.phase != ConnectionPhase::Dialing)
    }

    /// Reports that a connection could not be opened or was lost, and why.
    pub fn disconnected(&mut self, id: ConnectionId, error: Error, now_ms: u64) {
        self.lost(id, error, now_ms);
        self.advance(now_ms);
    }

    /// Starts a call. It ends with exactly one [`Action::Done`] or [`Action::End`].
    pub fn call(&mut self, call: Call, now_ms: u64) -> CallId {
        self.call_for(None, call, now_ms)
    }

    /// [`Session::call`] on behalf of a person.
    pub fn call_for(&mut self, actor: Option<Arc<Actor>>, call: Call, now_ms: u64) -> CallId {
        self.call_named(actor, None, call, now_ms)
    }

    /// Like [`Session::call_for`], but a name replaces the stream id of a read or an append. The
    /// deadline includes the lookup.
    pub fn call_named(
        &mut self,
        actor: Option<Arc<Actor>>,
        stream: Option<Arc<NamedStream>>,
        call: Call,
        now_ms: u64,
    ) -> CallId {
        self.call_tagged(actor, stream, call.into(), now_ms)
    }

    /// [`Session::call_named`] for a request with tagged fields.
    #[doc(hidden)]
    pub fn call_tagged(
        &mut self,
        actor: Option<Arc<Actor>>,
        stream: Option<Arc<NamedStream>>,
        call: Tagged<Call>,
        now_ms: u64,
    ) -> CallId {
        if self.closed {
            let id = self.next_call_id();
            self.actions.push_back(Action::Done { call: id, result: Err(client_closed()) }.into());
            return id;
        }
        self.needs_connection = true;
        let id = self.add_call(call, actor, stream, CallOwner::Caller, now_ms);
        self.advance(now_ms);
        id
    }

    /// Cancels a call: it ends with CANCELLED at once, and the server is asked to stop. This has no
    /// effect on a call that has ended.
    pub fn cancel(&mut self, id: CallId, now_ms: u64) {
        let error = Error::new(ErrorCode::Cancelled, "");
        if self.is_connect(id) {
            self.fail_connect(id, error);
        } else if self.calls.get(&id.0).is_some_and(|call| call.owner == CallOwner::Caller) {
            self.fail(id, error);
            self.drop_clogged(now_ms);
        }
        self.advance(now_ms);
    }

    /// Acts on what is due: deadlines, retries, pings and dials.
    pub fn tick(&mut self, now_ms: u64) {
        // A call that this sends may tolerate less silence than earlier ones, so the connections
        // are checked again. The number is limited because at the largest time everything stays
        // due.
        for _ in 0..MAX_CHECKS {
            self.check_connections(now_ms);
            self.drop_clogged(now_ms);
            self.advance(now_ms);
            if !self.is_check_due(now_ms) {
                return;
            }
        }
    }

    /// After every input: ends overdue calls and sends what can be sent.
    fn advance(&mut self, now_ms: u64) {
        if !self.closed {
            self.expire(now_ms);
            self.settle_offers(now_ms);
            self.send_ready(now_ms);
            while self.resume_unblocked() {
                self.send_ready(now_ms);
            }
        }
    }

    /// Ends each pending call with CLOSED, and each later one too. Further calls of this have no
    /// effect.
    pub fn close(&mut self, now_ms: u64) {
        self.closed = true;
        while let Some(connect) = self.connects.first() {
            self.fail_connect(connect.call, client_closed());
        }
        for id in self.calls_where(|_| true) {
            self.fail(id, client_closed());
        }
        for (&id, _) in std::mem::take(&mut self.connections).iter() {
            self.actions.push_back(Action::Drop { connection: id }.into());
        }
        self.usable.clear();
        self.unsent.clear();
        self.advance(now_ms);
    }

    /// The next action for the driver, with the tagged fields of the response that it carries.
    pub fn poll_action(&mut self) -> Option<Tagged<Action>> {
        // Writing comes first, so that the server can work while the driver handles the rest.
        while let Some(id) = self.unsent.pop_first() {
            let pieces = self.connections.get_mut(&id).map(Connection::take_output);
            if let Some(pieces) = pieces.filter(|pieces| !pieces.is_empty()) {
                return Some(Action::Send { connection: id, pieces }.into());
            }
        }
        self.actions.pop_front()
    }

    /// When to call [`Session::tick`] at the latest, in the driver's milliseconds.
    pub fn next_wake_ms(&self) -> Option<u64> {
        if self.closed {
            return None;
        }
        let deadline = self.deadlines.first().map(|(at_ms, _)| *at_ms);
        let delayed = self.delayed.first().map(|(at_ms, _)| *at_ms);
        let wakes =
            [deadline, delayed, self.append_queues.next_wake_ms(), self.connections_wake_ms()];
        wakes.into_iter().flatten().min().filter(|at_ms| *at_ms != u64::MAX)
    }
}

/// CLOSED.
fn client_closed() -> Error {
    Error::new(ErrorCode::Closed, "the client is closed")
}
