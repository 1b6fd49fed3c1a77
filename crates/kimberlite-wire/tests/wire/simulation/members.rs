//! A model of a cluster's members as docs/PROTOCOL.md describes them: elections, requests that are
//! kept waiting, refusals, and members that die, pause or are cut off.

use std::collections::VecDeque;

use kimberlite_wire::frame::{Frame, FrameDecoder, FrameHeader, encode_frame, flag};
use kimberlite_wire::*;

use super::random::Random;
use super::server::{Database, error_frame, response_header};

/// How long a member without a leader keeps Hello waiting, and other requests.
const HELLO_WAIT_MS: u64 = 1500;
const REQUEST_WAIT_MS: u64 = 3000;
/// How long a member that is cut off still believes in its leader.
const LEASE_MS: u64 = 1000;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Health {
    Up,
    /// Its connections are reset, and new ones refused.
    Dead,
    /// Its sockets stay open and silent.
    Paused,
    /// Clients reach it, the other members do not.
    CutOff,
}

pub struct Member {
    pub health: Health,
    pub since_ms: u64,
    /// Whom it takes for the leader.
    pub knows: Option<usize>,
}

pub struct Cluster {
    pub members: Vec<Member>,
    /// The addresses that Welcome names, by member.
    pub names: Vec<String>,
    pub leader: Option<usize>,
    pub elected_ms: u64,
    election_ms: Option<u64>,
    /// Followers stop naming a leader as soon as it fails, not only at the election.
    pub notices_early: bool,
    /// After a refused write, a connection's later writes are refused too.
    pub fences: bool,
    /// This member does not know the token.
    pub refuses_token: Option<usize>,
    pub database: Database,
}

impl Cluster {
    pub fn new(size: usize) -> Cluster {
        let member = |_| Member { health: Health::Up, since_ms: 0, knows: Some(0) };
        Cluster {
            members: (0..size).map(member).collect(),
            names: (0..size).map(|i| format!("server{i}:5432")).collect(),
            leader: Some(0),
            elected_ms: 0,
            election_ms: None,
            notices_early: false,
            fences: true,
            refuses_token: None,
            database: Database::default(),
        }
    }

    pub fn set(&mut self, member: usize, health: Health, now_ms: u64) {
        let member = &mut self.members[member];
        member.knows = member.knows.filter(|_| health != Health::Dead);
        (member.health, member.since_ms) = (health, now_ms);
    }

    /// Lets a millisecond pass.
    pub fn step(&mut self, now_ms: u64, random: &mut Random) {
        let up: Vec<usize> =
            (0..self.members.len()).filter(|i| self.members[*i].health == Health::Up).collect();
        let has_majority = 2 * up.len() > self.members.len();
        self.leader = self.leader.filter(|leader| has_majority && up.contains(leader));
        let mut is_due = false;
        if self.leader.is_none() {
            is_due = *self.election_ms.get_or_insert(now_ms + 500 + random.below(500)) <= now_ms;
        }
        if is_due {
            self.election_ms = None;
            self.leader = has_majority.then(|| up[random.below(up.len() as u64) as usize]);
            self.elected_ms = now_ms;
        }
        for (index, member) in self.members.iter_mut().enumerate() {
            let notices = self.notices_early && member.knows != Some(index);
            match member.health {
                // One that returns acts on what it knew for a moment.
                Health::Up if member.since_ms + 5 > now_ms => {}
                Health::Up if self.leader.is_some() || is_due || notices => {
                    member.knows = self.leader;
                }
                Health::CutOff if member.since_ms + LEASE_MS <= now_ms => member.knows = None,
                _ => {}
            }
        }
    }

    /// The name of the leader that a member knows, unless it leads itself.
    fn other_leader(&self, member: usize) -> String {
        let leader = self.members[member].knows.filter(|leader| *leader != member);
        leader.map(|leader| self.names[leader].clone()).unwrap_or_default()
    }
}

/// A member's half of a connection.
pub struct MemberSide {
    pub member: usize,
    decoder: FrameDecoder,
    /// Requests without a response, with the time at which their wait ends.
    kept: VecDeque<(Frame, u64)>,
    subscriptions: Vec<u64>,
    has_refused: bool,
    /// It proposed a write while it had no majority.
    is_in_doubt: bool,
    pub is_closed: bool,
    pub output: Vec<u8>,
}

impl MemberSide {
    pub fn new(member: usize) -> MemberSide {
        MemberSide {
            member,
            decoder: FrameDecoder::new(20 << 20),
            kept: VecDeque::new(),
            subscriptions: Vec::new(),
            has_refused: false,
            is_in_doubt: false,
            is_closed: false,
            output: Vec::new(),
        }
    }

    pub fn push(&mut self, bytes: &[u8]) {
        self.decoder.push(bytes);
    }

    /// Does what the member does in this millisecond.
    pub fn step(&mut self, cluster: &mut Cluster, now_ms: u64) {
        let Member { health, knows, .. } = cluster.members[self.member];
        let has_lost_lead = knows != Some(self.member) || cluster.leader == Some(self.member);
        self.is_closed |= health == Health::Dead;
        if self.is_closed || health == Health::Paused {
            return;
        }
        if self.is_in_doubt && has_lost_lead {
            self.is_closed = true;
            return;
        }
        while let Some(frame) = self.decoder.next().expect("the client sends good frames") {
            self.receive(frame, now_ms);
        }
        for (frame, until_ms) in std::mem::take(&mut self.kept) {
            if !self.answer(&frame, until_ms <= now_ms, cluster) {
                self.kept.push_back((frame, until_ms));
            }
        }
        if knows.is_none() && health == Health::CutOff {
            for id in std::mem::take(&mut self.subscriptions) {
                self.fail(id, ErrorCode::ClusterUnavailable);
            }
        }
    }

    fn receive(&mut self, frame: Frame, now_ms: u64) {
        let header = frame.header;
        match header.kind {
            FrameKind::Request => {
                let most_ms = if header.request_id == 1 { HELLO_WAIT_MS } else { REQUEST_WAIT_MS };
                let wait_ms = match u64::from(header.timeout_ms) {
                    0 => most_ms,
                    timeout_ms => timeout_ms.saturating_sub(20).min(most_ms),
                };
                self.kept.push_back((frame, now_ms + wait_ms));
            }
            FrameKind::Ping => {
                encode_frame(&FrameHeader { flags: flag::END, ..header }, &mut self.output, |_| {});
            }
            FrameKind::Cancel => {
                let before = self.kept.len();
                self.kept.retain(|(frame, _)| frame.header.request_id != header.request_id);
                if self.kept.len() < before {
                    self.fail(header.request_id, ErrorCode::Cancelled);
                }
            }
            _ => {}
        }
    }

    /// Returns `false` if the request keeps waiting.
    fn answer(&mut self, frame: &Frame, is_overdue: bool, cluster: &mut Cluster) -> bool {
        let id = frame.header.request_id;
        let operation = Operation::from_number(frame.header.operation).unwrap();
        let Member { health, knows, .. } = cluster.members[self.member];
        let has_leader = health == Health::Up && knows.is_some() && knows == cluster.leader;
        let is_write = matches!(operation, Operation::Append | Operation::OpenProducer);
        let is_fenced = self.has_refused && cluster.fences;
        match operation {
            Operation::Hello if cluster.refuses_token == Some(self.member) => {
                self.fail(id, ErrorCode::AuthFailed);
            }
            Operation::Hello if knows.is_some() || is_overdue => self.welcome(cluster),
            _ if is_write && (is_fenced || knows.is_some_and(|leader| leader != self.member)) => {
                self.refuse(id, cluster);
            }
            _ if has_leader => self.serve(frame, operation, &mut cluster.database),
            _ if is_write && knows.is_some() => self.is_in_doubt = true,
            _ if is_overdue && is_write => self.refuse(id, cluster),
            _ if is_overdue => self.fail(id, ErrorCode::ClusterUnavailable),
            _ => return false,
        }
        true
    }

    fn welcome(&mut self, cluster: &Cluster) {
        let welcome = HelloResponse {
            protocol_version: kimberlite_wire::PROTOCOL_VERSION,
            log_id: [7; 16],
            leader: cluster.other_leader(self.member),
            members: cluster.names.clone(),
            initial_credit_bytes: 1 << 20,
            ..Default::default()
        };
        self.respond(1, flag::END, &Response::Hello(welcome));
    }

    fn serve(&mut self, frame: &Frame, operation: Operation, database: &mut Database) {
        let id = frame.header.request_id;
        let result = match Request::decode(operation, &frame.body).unwrap() {
            Request::Append(append) => database.append(&append, frame.payload.clone()),
            Request::OpenProducer(_) => database.open_producer(),
            Request::Read(_) => Ok(Response::Read(ReadResponse::default())),
            Request::Subscribe(_) => {
                self.subscriptions.push(id);
                let body = Response::Subscribe(SubscribeResponse::default());
                return self.respond(id, flag::MORE, &body);
            }
            other => panic!("the test does not send {other:?}"),
        };
        match result {
            Ok(body) => self.respond(id, flag::END, &body),
            Err(error) => self.output.extend(error_frame(id, &error)),
        }
    }

    fn refuse(&mut self, id: u64, cluster: &Cluster) {
        self.send_away(cluster);
        self.fail(id, ErrorCode::ClusterUnavailable);
    }

    pub fn send_away(&mut self, cluster: &Cluster) {
        if !std::mem::replace(&mut self.has_refused, true) {
            let header = FrameHeader { kind: FrameKind::Goaway, ..response_header(0, 0, 0, 0) };
            let body = GoawayBody { leader: cluster.other_leader(self.member), reason: "".into() };
            encode_frame(&header, &mut self.output, |out| body.encode(out));
        }
    }

    fn fail(&mut self, id: u64, code: ErrorCode) {
        self.output.extend(error_frame(id, &Error::new(code, "the member says no")));
    }

    fn respond(&mut self, id: u64, flags: u8, body: &Response) {
        let header = response_header(id, body.operation().number(), flags, 0);
        encode_frame(&header, &mut self.output, |out| body.encode(out));
    }
}
