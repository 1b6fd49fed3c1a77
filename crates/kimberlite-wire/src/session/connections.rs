//! All connections: dialling, the handshake, the pool, failover and keepalive.

use super::Session;
use super::calls::{CallStage, CallState};
use super::connection::{Connection, ConnectionPhase, InFlight};
use super::failover::MemberView;
use super::leadership::MemberRole;
use super::types::{Action, Answer, CallId, ConnectionId};
use super::util::sorted;
use crate::error::Error;
use crate::generated_contract::{ErrorCode, PROTOCOL_VERSION, limit};
use crate::generated_messages::{HelloRequest, HelloResponse, Request, Response};
use crate::versions;

/// If an address does not answer, the next one is dialled as well after this long.
const STAGGER_MS: u64 = 300;
/// One dial may take a third of the time for connecting, but at least this long if there is as much
/// time: a single lost packet must not use it up.
const MIN_DIAL_MS: u64 = 1000;
/// A server's hint about the leader is followed at most this often.
const LEADER_PAUSE_MS: u64 = 1000;
/// A search for the leader leaves out a member that refused the client for this long, so that it
/// does not take the client for one that guesses tokens.
const REFUSED_PAUSE_MS: u64 = 5000;

/// Whether the server refuses this token, tenant or version for good.
pub(super) const fn is_final_at_hello(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::AuthFailed
            | ErrorCode::PermissionDenied
            | ErrorCode::TenantNotFound
            | ErrorCode::TenantMoved
            | ErrorCode::VersionMismatch
    )
}

impl Session {
    /// Dials if a connection is needed and due.
    pub(super) fn dial(&mut self, now_ms: u64) {
        if self.closed || !self.needs_connection {
            return;
        }
        // The pool may lack several connections, and each dial changes what is due next.
        while let Some(address) = self.address_to_dial(now_ms) {
            self.start_dial(address, now_ms);
        }
        self.search(now_ms);
        if self.addresses.len() == 0 && now_ms >= self.addresses.not_before_ms {
            self.round_failed(now_ms);
        }
    }

    fn address_to_dial(&self, now_ms: u64) -> Option<usize> {
        (self.next_dial_ms()? <= now_ms).then(|| self.dial_candidate()).flatten()
    }

    /// The address to dial next, at [`Session::next_dial_ms`].
    fn dial_candidate(&self) -> Option<usize> {
        let Some(in_use) = self.in_use() else {
            return self.next_untried();
        };
        let dialing = |address: usize| {
            let to_address = |conn: &&Connection| conn.is_dialing() && conn.address == address;
            self.connections.values().filter(to_address).count()
        };
        if let Some(leader) = self.leader.filter(|leader| *leader != in_use) {
            return (dialing(leader) == 0).then_some(leader);
        }
        if self.offered_token(in_use).is_some() {
            return (dialing(in_use) == 0).then_some(in_use);
        }
        let planned = self.usable.len() + dialing(in_use);
        let pool = self.config.options.pool_connections as usize;
        (self.grow && planned < pool).then_some(in_use)
    }

    /// The next address to dial in this round. A cluster's member that keeps a Hello waiting needs
    /// no second one.
    fn next_untried(&self) -> Option<usize> {
        self.addresses.untried().find(|address| !self.is_cluster() || !self.is_dialing(*address))
    }

    fn is_dialing(&self, address: usize) -> bool {
        self.connections.values().any(|conn| conn.is_dialing() && conn.address == address)
    }

    /// The address of the server in use; `None` if every connection is silent or lost.
    pub(super) fn in_use(&self) -> Option<usize> {
        let mut conns = self.usable.iter().filter_map(|id| self.connections.get(id));
        conns.find(|conn| !conn.suspect).map(|conn| conn.address)
    }

    /// When the next dial is due; `None` if no connection is needed.
    fn next_dial_ms(&self) -> Option<u64> {
        if self.closed || !self.needs_connection {
            return None;
        }
        self.dial_candidate()?;
        let dialing = self.connections.values().any(Connection::is_dialing);
        let in_use = self.in_use().is_some();
        let earliest_ms = if in_use && self.leader.is_some() {
            self.leader_due_ms
        } else if !in_use && dialing {
            self.last_dial_ms.saturating_add(STAGGER_MS)
        } else {
            0
        };
        Some(earliest_ms.max(self.addresses.not_before_ms))
    }

    /// How long one dial may take, including the handshake.
    fn dial_timeout_ms(&self) -> u64 {
        let connect_ms = self.config.options.connect_timeout_ms;
        (connect_ms / 3).max(MIN_DIAL_MS).min(connect_ms)
    }

    pub(super) fn start_dial(&mut self, address: usize, now_ms: u64) {
        self.next_connection += 1;
        let connection = ConnectionId(self.next_connection);
        let deadline_ms = now_ms.saturating_add(self.dial_timeout_ms());
        self.connections.push(connection, Connection::new(address, now_ms, deadline_ms));
        self.addresses.set_tried(address);
        self.last_dial_ms = now_ms;
        if self.leader == Some(address) {
            self.leader_dialled_ms = Some(now_ms);
        }
        self.actions.push_back(Action::Dial { connection, address }.into());
    }

    /// Sends Hello on an open transport. Nothing else is sent before the server has accepted it.
    pub(super) fn send_hello(&mut self, id: ConnectionId, now_ms: u64) {
        let offered = self.connections.get(&id).and_then(|conn| self.offered_token(conn.address));
        let offered = offered.map(String::from);
        let conn = self.connections.get_mut(&id);
        let Some(conn) = conn.filter(|conn| conn.phase == ConnectionPhase::Dialing) else {
            return;
        };
        conn.offers_token = offered.is_some();
        let config = &self.config;
        let hello = Request::Hello(HelloRequest {
            protocol_version: PROTOCOL_VERSION,
            tenant_id: config.tenant_id,
            auth_token: offered.unwrap_or_else(|| config.auth_token.clone()),
            client_name: config.options.client_name.clone(),
            client_version: config.client_version.clone(),
        });
        conn.max_request_bytes = limit::UNAUTHENTICATED_FRAME_BYTES;
        conn.phase = ConnectionPhase::Greeting;
        (conn.last_received_ms, conn.hello_sent_ms) = (now_ms, now_ms);
        let timeout_ms = u32::try_from(conn.dial_deadline_ms.saturating_sub(now_ms)).unwrap_or(0);
        match conn.send_request(&hello, &Default::default(), None, &Default::default(), timeout_ms)
        {
            Ok(_) => {
                self.unsent.insert(id);
            }
            Err(e) => self.drop_connection(id, e, now_ms),
        }
    }

    /// Handles the successful response to Hello.
    pub(super) fn welcomed(&mut self, id: ConnectionId, welcome: HelloResponse, now_ms: u64) {
        if let Err(e) = self.check_welcome(id, &welcome) {
            return self.drop_connection(id, e, now_ms);
        }
        let Some(conn) = self.connections.get_mut(&id) else {
            return;
        };
        let (address, waited_ms) = (conn.address, now_ms.saturating_sub(conn.hello_sent_ms));
        conn.phase = ConnectionPhase::Ready;
        conn.is_to_member = welcome.members.len() > 1;
        conn.initial_credit = u64::from(welcome.initial_credit_bytes);
        conn.max_request_bytes = match welcome.max_request_bytes {
            0 => limit::REQUEST_FRAME_BYTES,
            bytes => bytes.into(),
        };
        let has_new_token = conn.offers_token;
        let replaces_pool = has_new_token && self.in_use() == Some(address);
        let view = self.learn(&welcome, address, waited_ms);
        if self.in_use().is_some() && self.has_found_leader(address, view.role, now_ms) {
            self.move_to_leader(address, now_ms);
        } else if !replaces_pool && self.is_superfluous(address, view.role) {
            self.connections.remove(&id);
            self.actions.push_back(Action::Drop { connection: id }.into());
            return self.note_superfluous(address, view, now_ms);
        }
        if has_new_token {
            self.offer_accepted();
        }
        let is_new_member = self.in_use() != Some(address);
        self.switch_to(address);
        if !self.is_cluster() || view.role == MemberRole::Leader {
            self.drop_dials_except(address);
        }
        self.rejection = None;
        self.usable.push(id);
        self.start_generation(id);
        self.addresses.reached(address);
        self.log_id = Some(welcome.log_id);
        self.adopt(view, is_new_member, now_ms);
        // A producer belongs to the principal that opened it.
        if self.welcome.as_ref().is_some_and(|last| last.principal != welcome.principal)
            && let Some(producer_id) = self.producers.producer_id()
        {
            self.producers.expired(producer_id);
        }
        self.welcome = Some(welcome);
        self.complete_connects();
    }

    /// Responds to the callers that wait for a connection with the current token, if there is one.
    pub(super) fn complete_connects(&mut self) {
        let Some(welcome) = self.welcome.as_ref().filter(|_| !self.usable.is_empty()) else {
            return;
        };
        for connect in std::mem::take(&mut self.connects) {
            let call = connect.call;
            if self.awaits_offer(call) {
                self.connects.push(connect);
                continue;
            }
            self.deadlines.remove(&(connect.deadline_ms, call));
            let body = Response::Hello(welcome.clone());
            let answer = Answer { body, payload: Vec::new(), cut: false };
            self.actions.push_back(Action::Done { call, result: Ok(answer) }.into());
        }
    }

    fn check_welcome(&self, id: ConnectionId, welcome: &HelloResponse) -> Result<(), Error> {
        versions::check_server(welcome)?;
        match self.log_id {
            Some(known) if known != welcome.log_id => {
                let address = self.connections.get(&id).map_or(0, |conn| conn.address);
                let detail = format!(
                    "{} serves the database {}, but this client uses {}; all addresses must \
                     be members of one database. After a restore, create a new client",
                    self.addresses.text(address),
                    hex(&welcome.log_id),
                    hex(&known),
                );
                Err(Error::new(ErrorCode::ConnectionFailed, detail))
            }
            _ => Ok(()),
        }
    }

    /// Whether a new connection to this address is no longer needed, because another one was
    /// faster.
    fn is_superfluous(&self, address: usize, role: MemberRole) -> bool {
        match self.in_use() {
            None => false,
            Some(in_use) if in_use != address => self.leader != Some(address),
            // It was dialled to ask for the leader, or a balancer led it to another member.
            Some(_) if self.is_cluster() && (role != self.leadership.role || !self.grow) => true,
            // A silent connection was heard again, so the one dialled in its place is not needed.
            Some(_) => self.usable.len() >= self.config.options.pool_connections as usize,
        }
    }

    /// Uses what the member said on a connection that is not needed.
    fn note_superfluous(&mut self, address: usize, view: MemberView, now_ms: u64) {
        if !self.is_cluster() {
            return;
        }
        if self.in_use() == Some(address) {
            // Else the pool would dial it again at once.
            self.addresses.pause(now_ms);
        }
        if self.leadership.role != MemberRole::Leader && view.leader.is_some() {
            self.follow_leader(view.leader.filter(|leader| self.in_use() != Some(*leader)), now_ms);
        }
    }

    /// Uses the server at this address from now on.
    fn switch_to(&mut self, address: usize) {
        for id in std::mem::take(&mut self.usable) {
            match self.connections.get(&id) {
                Some(conn) if conn.address == address => self.usable.push(id),
                _ => self.drain(id),
            }
        }
    }

    fn drop_dials_except(&mut self, address: usize) {
        let elsewhere = |conn: &Connection| conn.is_dialing() && conn.address != address;
        let dials: Vec<ConnectionId> = self
            .connections
            .iter()
            .filter(|(_, conn)| elsewhere(conn))
            .map(|(id, _)| *id)
            .collect();
        for id in dials {
            self.connections.remove(&id);
            self.actions.push_back(Action::Drop { connection: id }.into());
        }
    }

    /// Notes the leader that a server names, where appends are best sent.
    pub(super) fn follow_leader(&mut self, leader: Option<usize>, now_ms: u64) {
        self.leader = leader;
        // If members disagree about their leader, clients must not switch between them all the
        // time.
        if self.leader.is_some() && self.leader_due_ms <= now_ms {
            self.leader_due_ms = match self.leader_dialled_ms {
                Some(at_ms) => now_ms.max(at_ms.saturating_add(LEADER_PAUSE_MS)),
                None => now_ms,
            };
        }
    }

    /// Sends no new requests on a connection. It is dropped when those in flight have ended.
    pub(super) fn drain(&mut self, id: ConnectionId) {
        self.usable.retain(|usable| *usable != id);
        if let Some(conn) = self.connections.get_mut(&id) {
            conn.phase = ConnectionPhase::Draining;
        }
        self.drop_if_drained(id);
    }

    pub(super) fn drop_if_drained(&mut self, id: ConnectionId) {
        if self.connections.get(&id).is_some_and(Connection::is_drained) {
            self.connections.remove(&id);
            self.actions.push_back(Action::Drop { connection: id }.into());
        }
    }

    /// Drops a connection, although the driver has not reported it as lost.
    pub(super) fn drop_connection(&mut self, id: ConnectionId, error: Error, now_ms: u64) {
        if self.connections.contains_key(&id) {
            self.actions.push_back(Action::Drop { connection: id }.into());
            self.lost(id, error, now_ms);
        }
    }

    /// Handles a connection that was lost or could not be opened.
    pub(super) fn lost(&mut self, id: ConnectionId, error: Error, now_ms: u64) {
        let Some(conn) = self.connections.remove(&id) else {
            return;
        };
        self.unsent.remove(&id);
        if conn.is_dialing() && conn.offers_token {
            return self.offer_failed(conn.address, error);
        }
        if conn.is_dialing() {
            // Once the current token is rejected, the new one decides whether to keep trying.
            let newer = self.offer_failure(conn.address).filter(|_| is_final_at_hello(error.code));
            return self.dial_failed(conn.address, newer.unwrap_or(error), now_ms);
        }
        let was_usable = self.usable.contains(&id);
        self.usable.retain(|usable| *usable != id);
        for call in sorted(conn.requests.into_values().filter_map(call_of).collect()) {
            self.connection_lost(call, &error);
        }
        if was_usable && error.code == ErrorCode::AuthFailed {
            self.rejection = Some(error.clone());
        }
        if was_usable && self.usable.is_empty() {
            self.leader = None;
            self.grow = false;
            self.addresses.lost(conn.address, error, conn.answered, now_ms);
        }
    }

    fn dial_failed(&mut self, address: usize, error: Error, now_ms: u64) {
        let pause_ms = u64::from(error.retry_after_ms);
        let is_final = is_final_at_hello(error.code);
        self.addresses.set_error(address, error);
        let rest_ms = if is_final { REFUSED_PAUSE_MS } else { pause_ms };
        self.addresses.rest(address, now_ms.saturating_add(rest_ms));
        if let Some(in_use) = self.in_use() {
            // The connections in use remain. Only the pool or the switch to the leader is delayed.
            self.leader = self.leader.filter(|leader| *leader != address);
            if self.is_cluster() && in_use != address {
                return;
            }
            self.addresses.pause(now_ms);
        } else if self.next_untried().is_none()
            && !self.connections.values().any(Connection::is_dialing)
        {
            // A rejection does not say whether the server is a member, and another member's
            // configuration may differ. So it counts only when no other address is left.
            match self.addresses.find_error(|error| is_final_at_hello(error.code)) {
                Some(refusal) => self.give_up(&refusal, now_ms),
                None => self.round_failed(now_ms),
            }
        }
        self.addresses.pause_at_least(now_ms, pause_ms);
    }

    /// Handles a round in which no address could be reached. This fails the callers that wait for
    /// the first connection. Calls wait for the next round until their deadlines.
    fn round_failed(&mut self, now_ms: u64) {
        self.addresses.round_failed(now_ms);
        self.rejection = None;
        let rounds = self.addresses.failed_rounds;
        while let Some(connect) = self.connects.iter().find(|c| c.failed_rounds < rounds) {
            self.fail_connect(connect.call, self.addresses.unreachable(self.log_id.is_some()));
        }
    }

    /// Fails everything that waits for a connection, because a server has refused the client for
    /// good.
    fn give_up(&mut self, error: &Error, now_ms: u64) {
        self.addresses.round_failed(now_ms);
        self.needs_connection = false;
        self.rejection = Some(error.clone());
        while let Some(connect) = self.connects.first() {
            self.fail_connect(connect.call, error.clone());
        }
        let not_sent = |call: &CallState| !matches!(call.stage, CallStage::Sent { .. });
        for id in self.calls_where(not_sent) {
            self.fail(id, error.clone());
        }
    }

    pub(super) fn is_connect(&self, id: CallId) -> bool {
        self.connects.iter().any(|connect| connect.call == id)
    }

    pub(super) fn fail_connect(&mut self, id: CallId, error: Error) {
        if let Some(index) = self.connects.iter().position(|connect| connect.call == id) {
            let connect = self.connects.remove(index);
            self.deadlines.remove(&(connect.deadline_ms, id));
            self.actions.push_back(Action::Done { call: id, result: Err(error) }.into());
        }
    }

    /// Drops dials that take too long, pings quiet connections, and drops those that do not answer.
    pub(super) fn check_connections(&mut self, now_ms: u64) {
        let due = |conn: &Connection| self.check_due_ms(conn) <= now_ms;
        let due: Vec<ConnectionId> =
            self.connections.iter().filter(|(_, conn)| due(conn)).map(|(id, _)| *id).collect();
        for id in due {
            // The check of one connection may have included the next.
            if self.connections.get(&id).is_some_and(|conn| self.check_due_ms(conn) <= now_ms) {
                self.check_connection(id, now_ms);
            }
        }
    }

    fn check_connection(&mut self, id: ConnectionId, now_ms: u64) {
        let (dial_ms, keepalive_ms) = (self.dial_timeout_ms(), self.config.options.keepalive_ms);
        let Some(conn) = self.connections.get_mut(&id) else {
            return;
        };
        if conn.is_dialing() {
            let detail = format!("no response within {dial_ms} ms");
            self.drop_connection(id, Error::new(ErrorCode::ConnectionFailed, detail), now_ms);
        } else if let Some(ping) = conn.ping {
            if ping.arrived_ms.saturating_add(keepalive_ms) <= now_ms {
                self.drop_connection(id, silent(keepalive_ms), now_ms);
            } else {
                self.suspect(id, now_ms);
            }
        } else if conn.is_watched() {
            self.ping_all(now_ms);
        } else {
            conn.send_ping(now_ms);
            self.unsent.insert(id);
        }
    }

    /// Pings every connection that has received nothing just now: the cause that silenced one may
    /// have silenced all.
    fn ping_all(&mut self, now_ms: u64) {
        for (id, conn) in self.connections.iter_mut() {
            if !conn.is_dialing() && conn.ping.is_none() && conn.last_received_ms < now_ms {
                conn.send_ping(now_ms);
                self.unsent.insert(*id);
            }
        }
    }

    /// Handles a connection on which callers wait and that does not even answer a ping: another one
    /// is dialled as well. The one that is heard first is used, so that a server that is only slow
    /// keeps its clients.
    fn suspect(&mut self, id: ConnectionId, now_ms: u64) {
        let was_in_use = self.in_use().is_some();
        let Some(conn) = self.connections.get_mut(&id) else {
            return;
        };
        conn.suspect = true;
        self.has_suspects = true;
        let (address, max_silence_ms) = (conn.address, 2 * conn.max_silence_ms());
        let pinged_ms = conn.ping.map_or(now_ms, |ping| ping.arrived_ms);
        // An idle connection of the pool that is just as silent must not keep the server in use.
        for (_, other) in self.connections.iter_mut() {
            let is_silent = other.ping.is_some_and(|ping| ping.arrived_ms <= pinged_ms);
            other.suspect |= is_silent && other.address == address && other.requests.is_empty();
        }
        if was_in_use && self.in_use().is_none() {
            self.leader = None;
            self.grow = false;
            self.addresses.lost(address, silent(max_silence_ms), true, now_ms);
        }
        self.drop_suspects(now_ms);
        if self.connections.contains_key(&id) {
            // What the others received in the millisecond of the first ping proves nothing.
            self.ping_all(now_ms);
        }
    }

    /// Handles a silent connection that is heard again.
    pub(super) fn clear_suspicion(&mut self, id: ConnectionId) {
        let Some(conn) = self.connections.get_mut(&id) else {
            return;
        };
        conn.suspect = false;
        let address = conn.address;
        if self.usable.contains(&id) {
            self.switch_to(address);
            self.drop_dials_except(address);
            self.addresses.reached(address);
        }
    }

    /// Drops silent connections once another one has received something after they were pinged.
    /// Their requests are sent again there.
    pub(super) fn drop_suspects(&mut self, now_ms: u64) {
        if !self.has_suspects {
            return;
        }
        let conns = self.usable.iter().filter_map(|id| self.connections.get(id));
        let heard_ms = conns.filter(|conn| !conn.suspect).map(|conn| conn.last_received_ms).max();
        let suspects = self.connections.iter().filter(|(_, conn)| conn.suspect);
        let suspects: Vec<(ConnectionId, Option<u64>)> =
            suspects.map(|(id, conn)| (*id, conn.ping.map(|ping| ping.sent_ms))).collect();
        self.has_suspects = !suspects.is_empty();
        for (id, pinged_ms) in suspects {
            if pinged_ms < heard_ms {
                let detail = "the connection was silent while another one to the database worked";
                self.drop_connection(id, Error::new(ErrorCode::ConnectionFailed, detail), now_ms);
            }
        }
    }

    /// When a connection must be checked next.
    fn check_due_ms(&self, conn: &Connection) -> u64 {
        if conn.is_dialing() {
            return conn.dial_deadline_ms;
        }
        let keepalive_ms = self.config.options.keepalive_ms;
        // The requests of a silent connection can only move once the others respond or are replaced.
        let is_urgent = conn.is_watched() || (self.has_suspects && conn.is_to_member);
        let (since_ms, pause_ms) = match conn.ping {
            Some(ping) if is_urgent && !conn.suspect => {
                (ping.arrived_ms, 2 * conn.max_silence_ms())
            }
            Some(ping) => (ping.arrived_ms, keepalive_ms),
            None if conn.is_watched() => (conn.silent_since_ms, conn.max_silence_ms()),
            None => (conn.last_received_ms, keepalive_ms),
        };
        since_ms.saturating_add(pause_ms.min(keepalive_ms))
    }

    /// Whether a connection must be checked now.
    pub(super) fn is_check_due(&self, now_ms: u64) -> bool {
        self.connections.values().any(|conn| self.check_due_ms(conn) <= now_ms)
    }

    /// When connections next need a tick.
    pub(super) fn connections_wake_ms(&self) -> Option<u64> {
        let check = self.connections.values().map(|conn| self.check_due_ms(conn)).min();
        [check, self.next_dial_ms(), self.search_due_ms(), self.offer_wake_ms()]
            .into_iter()
            .flatten()
            .min()
    }
}

fn silent(span_ms: u64) -> Error {
    let detail = format!("no response to a ping within {span_ms} ms");
    Error::new(ErrorCode::ConnectionFailed, detail)
}

fn call_of(request: InFlight) -> Option<CallId> {
    match request {
        InFlight::Awaited(id) | InFlight::Streaming(id) => Some(id),
        InFlight::Abandoned => None,
    }
}

fn hex(id: &[u8; 16]) -> String {
    id.iter().map(|byte| format!("{byte:02x}")).collect()
}
