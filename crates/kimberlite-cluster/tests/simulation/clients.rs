//! The clients, which note what they are told and check at once that nothing of it is stale.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use kimberlite_engine::Clock;
use kimberlite_proof::Checkpoint;
use kimberlite_wire::{
    AppendRequest, AppendResponse, AtKind, CreateStreamRequest, CreateTenantRequest, DataClass,
    Error, ErrorCode, OpenProducerRequest, QueryRequest, ReadRequest, Request, Response, Value,
};
use tokio::task::JoinSet;
use tracing::debug;

use crate::connection::{Connection, TENANT, only_cell};
use crate::corruption;
use crate::history::History;
use crate::machine::{Server, machine_at};
use crate::random::{index, number, one_in, within};
use crate::signing;
use crate::trace::{count, lock, now};

pub const STREAMS: [(&str, DataClass); 3] =
    [("orders", DataClass::NonPhi), ("charts", DataClass::Phi), ("ledger", DataClass::NonPhi)];
pub const ORDERS: usize = 0;
pub const CHARTS: usize = 1;
/// Appends to it name their offset.
const LEDGER: usize = 2;

#[derive(Default)]
pub struct Clients {
    pub stream_ids: OnceLock<Vec<u64>>,
    state: Mutex<ClientsState>,
}

#[derive(Default)]
pub struct ClientsState {
    /// By machine.
    pub servers: Vec<Option<Server>>,
    pub history: History,
    /// The newest signed checkpoint.
    pub checkpoint: Option<Checkpoint>,
    /// Clients begin nothing new.
    pub is_ending: bool,
    pub clocks_may_jump: bool,
    /// Whether an append may be refused alone, while those around it are made.
    pub disks_may_fill: bool,
}

pub async fn pause(longest_ms: u64) {
    tokio::time::sleep(Duration::from_millis(within(1..=longest_ms))).await;
}

/// Whether a client must turn to another member.
fn is_connection_lost(error: &Error) -> bool {
    check_error(error);
    error.code != ErrorCode::Storage
}

fn check_error(error: &Error) {
    use ErrorCode::{Closed, ClusterUnavailable, Storage};
    assert!(matches!(error.code, ClusterUnavailable | Closed | Storage), "a client got {error}");
}

/// Reads of damaged entries fail until the member has repaired them.
pub fn check_read_error(error: &Error) {
    if error.code != ErrorCode::Corruption || !corruption::has_happened() {
        check_error(error);
    }
}

/// Most appends are small, and some fill a good part of a segment.
fn some_size() -> u64 {
    if one_in(16) { 24 << 10 } else { 200 }
}

impl Clients {
    pub fn state(&self) -> MutexGuard<'_, ClientsState> {
        lock(&self.state)
    }

    /// Creates tenant and streams, and works until it is told to end and every append is settled.
    pub async fn run(self: Arc<Self>) {
        self.insist(Request::CreateTenant(CreateTenantRequest { tenant_id: TENANT })).await;
        let mut stream_ids = Vec::new();
        for (name, class) in STREAMS {
            let request = CreateStreamRequest { name: name.into(), data_class: class.number() };
            let response = self.insist(Request::CreateStream(request)).await;
            let Response::CreateStream(created) = response else { panic!("{response:?}") };
            stream_ids.push(created.stream_id);
        }
        self.stream_ids.get_or_init(|| stream_ids);
        let mut tasks = JoinSet::new();
        tasks.spawn(signing::sign_until_the_end(self.clone()));
        for stream in [ORDERS, CHARTS] {
            tasks.spawn(self.clone().produce(stream));
            tasks.spawn(self.clone().keep_ledger());
        }
        while !self.state().is_ending {
            // None waits for another, so that a member that is paused keeps getting requests.
            match within(1..=20) {
                1 => tasks.spawn(self.clone().count_as_of()),
                _ => tasks.spawn(self.clone().read()),
            };
            pause(50).await;
        }
        tasks.join_all().await;
    }

    pub fn stream_id(&self, stream: usize) -> u64 {
        self.stream_ids.get().expect("the streams exist")[stream]
    }

    pub async fn any_server(&self) -> Server {
        loop {
            let servers = self.state().servers.clone();
            if let Some(server) = servers[index(servers.len())].clone() {
                return server;
            }
            pause(10).await;
        }
    }

    /// Connects to any member, and mostly goes on to the leader that it names.
    pub async fn connect(&self) -> Connection {
        pause(20).await;
        let asked = self.any_server().await;
        if one_in(4) {
            return Connection::relayed(asked, "writer");
        }
        let named = asked.member.leader_address().filter(|_| !one_in(8));
        let leader = named.and_then(|address| self.state().servers[machine_at(&address)].clone());
        Connection::new(leader.unwrap_or(asked), "writer")
    }

    /// Repeats a request until it succeeds.
    async fn insist(&self, request: Request) -> Response {
        loop {
            match self.connect().await.call(request.clone()).await {
                Ok((response, _)) => return response,
                Err(error) => check_error(&error),
            }
        }
    }

    fn send_append(
        &self,
        connection: &Connection,
        append: usize,
        key: AppendRequest,
    ) -> impl Future<Output = Result<AppendResponse, Error>> + use<> {
        let state = self.state();
        let sent = &state.history.appends[append];
        let request = AppendRequest {
            stream_id: self.stream_id(sent.stream),
            expected_offset: sent.expected_offset.unwrap_or(u64::MAX),
            count: sent.events.count(),
            payload_crc: sent.events.crc(),
            ..key
        };
        debug!("append {append} goes to {:?}", connection.server.member);
        let reply = connection.send(Request::Append(request), sent.events.payload().clone());
        async move {
            let reply = reply.await;
            debug!("append {append}: {reply:?}");
            let (Response::Append(response), _) = reply? else { panic!("another response") };
            Ok(response)
        }
    }

    /// Sends several appends at a time, and those without an outcome again on a new connection.
    async fn produce(self: Arc<Self>, stream: usize) {
        let opened = self.insist(Request::OpenProducer(OpenProducerRequest {})).await;
        let Response::OpenProducer(opened) = opened else { panic!("{opened:?}") };
        let (mut connection, mut open) = (self.connect().await, VecDeque::<OpenAppend>::new());
        let (producer_id, mut sequences) = (opened.producer_id, 1..);
        while !(open.is_empty() && self.state().is_ending) {
            for sequence in sequences.by_ref().take(index(5).saturating_sub(open.len())) {
                let history = &mut self.state().history;
                let append = history.new_append(stream, some_size());
                history.appends[append].producer_id = Some(producer_id);
                open.push_back(OpenAppend { append, sequence, is_in_doubt: false });
            }
            let (acked_below, mut replies) = (open.front().map_or(0, |a| a.sequence), Vec::new());
            for OpenAppend { append, sequence, .. } in open.clone() {
                let key =
                    AppendRequest { producer_id, sequence, acked_below, ..Default::default() };
                replies.push(tokio::spawn(self.send_append(&connection, append, key)));
                if one_in(2) {
                    pause(8).await;
                }
            }
            let mut is_lost = false;
            for (sent, reply) in std::mem::take(&mut open).into_iter().zip(replies) {
                let reply = reply.await.unwrap();
                is_lost |= reply.as_ref().is_err_and(is_connection_lost);
                open.extend(self.settle(sent, reply));
            }
            if is_lost {
                connection = self.connect().await;
            } else {
                pause(80).await;
            }
        }
    }

    /// Notes an outcome, or returns the append if it is to be sent again.
    fn settle(&self, sent: OpenAppend, reply: Result<AppendResponse, Error>) -> Option<OpenAppend> {
        let mut state = self.state();
        match reply {
            Ok(response) => {
                if sent.is_in_doubt {
                    count("appends settled by a repeat");
                }
                state.history.acknowledge(sent.append, response);
            }
            Err(error) if !error.no_effect => {
                if state.disks_may_fill {
                    // The refusal may have been the answer that was lost.
                    state.history.appends[sent.append].producer_id = None;
                }
                return Some(OpenAppend { is_in_doubt: true, ..sent });
            }
            Err(_) if sent.is_in_doubt => return Some(sent),
            Err(error) if is_connection_lost(&error) && !one_in(4) => return Some(sent),
            Err(_) => state.history.refuse(sent.append),
        }
        None
    }

    /// Appends at the offset that it has last heard of, without repeats.
    async fn keep_ledger(self: Arc<Self>) {
        let (mut connection, mut expected) = (self.connect().await, 0);
        while !self.state().is_ending {
            let (append, least) = {
                let history = &mut self.state().history;
                let append = history.new_append(LEDGER, some_size());
                history.appends[append].expected_offset = Some(expected);
                (append, history.end(LEDGER))
            };
            match self.send_append(&connection, append, AppendRequest::default()).await {
                Ok(response) => {
                    expected = response.first_offset + u64::from(response.count);
                    self.state().history.acknowledge(append, response);
                }
                Err(error) if error.code == ErrorCode::OffsetMismatch => {
                    expected = error.value;
                    assert!(expected >= least, "a stale mismatch: {expected} after {least}");
                    self.state().history.refuse(append);
                    self.state().history.tell_end(LEDGER, expected);
                }
                Err(error) => {
                    self.note_error(append, &error);
                    connection = self.connect().await;
                }
            }
            pause(120).await;
        }
    }

    fn note_error(&self, append: usize, error: &Error) {
        check_error(error);
        if error.no_effect {
            self.state().history.refuse(append);
        }
    }

    /// Sends one append to this member; returns whether it was acknowledged.
    pub async fn append_once(self: Arc<Self>, server: Server, max_bytes: u64) -> bool {
        let append = self.state().history.new_append(ORDERS, max_bytes);
        let connection = Connection::new(server, "writer");
        let reply = self.send_append(&connection, append, AppendRequest::default()).await;
        let reply = reply.inspect_err(|error| self.note_error(append, error));
        reply.map(|response| self.state().history.acknowledge(append, response)).is_ok()
    }

    /// Reads the end of a stream on any member.
    async fn read(self: Arc<Self>) {
        let (server, stream) = (self.any_server().await, index(STREAMS.len()));
        let (principal, least) = (format!("reader-{}", number()), self.state().history.end(stream));
        let request = ReadRequest {
            stream_id: self.stream_id(stream),
            from_offset: least.saturating_sub(within(0..=4)),
            max_events: 8,
            ..ReadRequest::default()
        };
        let (began, member) = (now(), format!("{:?}", server.member));
        let reply = Connection::new(server, &principal).call(Request::Read(request)).await;
        let (next_offset, payload) = match reply {
            Ok((Response::Read(response), payload)) => (response.next_offset, payload),
            Ok((other, _)) => panic!("{other:?}"),
            Err(error) if error.code == ErrorCode::OffsetOutOfRange => (error.value, Vec::new()),
            Err(error) if error.code == ErrorCode::StreamNotFound => {
                panic!("a stale read: {error}")
            }
            Err(error) => return check_read_error(&error),
        };
        assert!(
            next_offset >= least,
            "a stale read: at {began} ms stream {stream} had {least} events, {member} has \
             {next_offset}"
        );
        count("reads");
        let history = &mut self.state().history;
        let events = history.events(stream, &payload);
        history.tell_end(stream, next_offset);
        history.seen.extend(events.iter().map(|event| (stream, *event)));
        if stream == CHARTS && !events.is_empty() {
            count("reads of health data");
            history.audited.push(principal);
        }
    }

    /// Counts events as of a time. The result must never change.
    async fn count_as_of(self: Arc<Self>) {
        let server = self.any_server().await;
        // The engine waits in real time for a time that is ahead of its clock and its log.
        let at = match self.state() {
            state if state.clocks_may_jump => state.history.last_timestamp_ns,
            _ => server.clock.wall_ns(),
        };
        if at == 0 {
            return;
        }
        // Where a statement that is repeated runs depends on how long it took.
        let sql = format!("SELECT count(*) FROM {} WHERE {} > 0", STREAMS[ORDERS].0, now());
        let at_kind = AtKind::Timestamp.number();
        let request = QueryRequest { sql, at_kind, at, ..QueryRequest::default() };
        match Connection::new(server, "analyst").call(Request::Query(request)).await {
            Ok((_, payload)) => {
                let Value::Int64(events) = only_cell(payload) else { panic!("not a count") };
                count("queries as of a time");
                self.state().history.counts.push((ORDERS, at, events.cast_unsigned()));
            }
            Err(error) => check_read_error(&error),
        }
    }
}

/// A producer's append without an outcome.
#[derive(Clone, Copy)]
struct OpenAppend {
    append: usize,
    sequence: u64,
    /// Whether an earlier copy may have been made.
    is_in_doubt: bool,
}
