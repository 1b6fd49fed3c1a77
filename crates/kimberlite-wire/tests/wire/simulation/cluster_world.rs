//! A session, a network with a delay, and a cluster, one millisecond after the other.

use std::collections::{BTreeMap, VecDeque};

use kimberlite_wire::session::*;
use kimberlite_wire::*;

use super::members::{Cluster, Health, MemberSide};
use super::random::Random;
use super::world::append;

/// How long bytes travel one way.
const DELAY_MS: u64 = 2;

struct Link {
    /// `None` if nobody listens at the address.
    side: Option<MemberSide>,
    /// When dialling ends, until it has.
    opens_ms: Option<u64>,
    to_member: VecDeque<(u64, Vec<u8>)>,
    to_client: VecDeque<(u64, Vec<u8>)>,
}

/// A call that has ended.
pub struct Ended {
    pub at_ms: u64,
    pub result: Result<Option<Response>, Error>,
}

pub struct ClusterWorld {
    pub now_ms: u64,
    pub random: Random,
    pub cluster: Cluster,
    pub session: Session,
    pub dialled: Vec<String>,
    /// The call of each append. Its event is its index here.
    pub appends: Vec<CallId>,
    pub ended: BTreeMap<CallId, Ended>,
    links: BTreeMap<ConnectionId, Link>,
}

impl ClusterWorld {
    /// A client with these addresses and default options. The first member leads.
    pub fn new(seed: u64, members: usize, addresses: &[&str]) -> ClusterWorld {
        let config = SessionConfig {
            addresses: addresses.iter().map(ToString::to_string).collect(),
            tenant_id: 1,
            auth_token: "secret".to_string(),
            client_version: "0.1.0".to_string(),
            options: ClientOptions::default(),
            seed,
        };
        ClusterWorld {
            now_ms: 1000,
            random: Random::new(seed),
            cluster: Cluster::new(members),
            session: Session::new(config, 1000),
            dialled: Vec::new(),
            appends: Vec::new(),
            ended: BTreeMap::new(),
            links: BTreeMap::new(),
        }
    }

    pub fn set(&mut self, member: usize, health: Health) {
        self.cluster.set(member, health, self.now_ms);
    }

    /// The leader hands over to another member, and sends its clients there.
    pub fn hand_over(&mut self, to: usize) {
        let from = self.cluster.leader.replace(to);
        self.cluster.step(self.now_ms, &mut self.random);
        let sides = self.links.values_mut().filter(|link| link.opens_ms.is_none());
        for side in sides.filter_map(|link| link.side.as_mut()) {
            if Some(side.member) == from {
                side.send_away(&self.cluster);
            }
        }
    }

    /// Appends the next number to one of two streams.
    pub fn append(&mut self, timeout_ms: u64) -> CallId {
        let number = self.appends.len() as u64;
        let id = self.start(append(number % 2, &number.to_le_bytes(), self.now_ms + timeout_ms));
        self.appends.push(id);
        id
    }

    pub fn start(&mut self, call: Call) -> CallId {
        self.session.call(call, self.now_ms)
    }

    /// Runs until a call has ended, and returns its result.
    pub fn finish(&mut self, id: CallId) -> Result<Option<Response>, Error> {
        let end_ms = self.now_ms + 100_000;
        while !self.ended.contains_key(&id) {
            assert!(self.now_ms < end_ms, "the call does not end");
            self.run_for(1);
        }
        self.ended[&id].result.clone()
    }

    pub fn run_for(&mut self, span_ms: u64) {
        for _ in 0..span_ms {
            self.act();
            self.now_ms += 1;
            self.cluster.step(self.now_ms, &mut self.random);
            for id in self.links.keys().copied().collect::<Vec<ConnectionId>>() {
                self.step_link(id);
            }
            if self.session.next_wake_ms().is_some_and(|at_ms| at_ms <= self.now_ms) {
                self.session.tick(self.now_ms);
                let wake = self.session.next_wake_ms();
                assert!(wake.is_none_or(|at| at > self.now_ms), "a tick does all that is due");
            }
            self.act();
        }
    }

    pub fn open_connections(&self) -> usize {
        self.links.len()
    }

    fn step_link(&mut self, id: ConnectionId) {
        let (now_ms, link) = (self.now_ms, self.links.get_mut(&id).unwrap());
        if link.opens_ms.is_some_and(|at_ms| now_ms < at_ms) {
            return;
        }
        if let Some(side) = &mut link.side {
            while let Some(bytes) = arrived(&mut link.to_member, now_ms) {
                side.push(&bytes);
            }
            side.step(&mut self.cluster, now_ms);
        }
        // What is on its way is lost with the connection.
        let Some(side) = link.side.as_mut().filter(|side| !side.is_closed) else {
            self.links.remove(&id);
            let error = Error::new(ErrorCode::ConnectionFailed, "connection refused or reset");
            return self.session.disconnected(id, error, now_ms);
        };
        if link.opens_ms.take().is_some() {
            self.session.connected(id, now_ms);
        }
        if !side.output.is_empty() {
            link.to_client.push_back((now_ms + DELAY_MS, std::mem::take(&mut side.output)));
        }
        while let Some(bytes) = arrived(&mut link.to_client, now_ms) {
            self.session.received(id, &bytes, now_ms);
        }
    }

    fn act(&mut self) {
        while let Some(Tagged { body: action, .. }) = self.session.poll_action() {
            match action {
                Action::Dial { connection, address } => self.dial(connection, address),
                Action::Send { connection, pieces } => {
                    if let Some(link) = self.links.get_mut(&connection) {
                        link.to_member.push_back((self.now_ms + DELAY_MS, pieces.concat()));
                    }
                }
                Action::Drop { connection } => drop(self.links.remove(&connection)),
                Action::Done { call, result } => self.end(call, result.map(|done| Some(done.body))),
                Action::End { call } => self.end(call, Ok(None)),
                Action::Answer { .. } | Action::Chunk { .. } => {}
            }
        }
    }

    /// A member is reached by the name in its Welcome, or as `alias<number>`; `balancer` reaches
    /// any.
    fn dial(&mut self, connection: ConnectionId, address: usize) {
        let address = self.session.address(address).to_string();
        let name = address.trim_start_matches("tls://").trim_start_matches("tcp://");
        let count = self.cluster.members.len();
        let member = match name.strip_prefix("alias") {
            Some(number) => number.parse().ok(),
            None if name == "balancer" => Some(self.random.below(count as u64) as usize),
            None if name.starts_with("hidden") => None,
            None => self.cluster.names.iter().position(|known| known.ends_with(name)),
        };
        let link = Link {
            side: member.filter(|member| *member < count).map(MemberSide::new),
            opens_ms: Some(self.now_ms + 2 * DELAY_MS),
            to_member: VecDeque::new(),
            to_client: VecDeque::new(),
        };
        self.links.insert(connection, link);
        self.dialled.push(address);
    }

    fn end(&mut self, call: CallId, result: Result<Option<Response>, Error>) {
        let before = self.ended.insert(call, Ended { at_ms: self.now_ms, result });
        assert!(before.is_none(), "a call ends once");
    }
}

fn arrived(queue: &mut VecDeque<(u64, Vec<u8>)>, now_ms: u64) -> Option<Vec<u8>> {
    let is_there = queue.front().is_some_and(|(at_ms, _)| *at_ms <= now_ms);
    is_there.then(|| queue.pop_front()).flatten().map(|(_, bytes)| bytes)
}
