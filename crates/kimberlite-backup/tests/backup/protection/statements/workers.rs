//! A chain of two worker groups, which derive events from others and can lose their leases.

use kimberlite_wire::*;

use super::applications::{readable, subjects_of};
use super::{CHARTS, LETTERS, MAILS, ORDERS, PERSONS, Row, World};

const SECOND_NS: u64 = 1_000_000_000;
pub const LEASE_NS: u64 = 4 * SECOND_NS;

/// The one running worker of a group.
pub struct Worker {
    name: &'static str,
    /// Indexes into the world's streams.
    input: usize,
    output: usize,
    id: u64,
    /// The newest removal of which a heartbeat has told it.
    last_removal: u64,
    pub job: Option<Job>,
}

/// An event in a handler.
pub struct Job {
    pub row: Row,
    /// What the worker knew when it received the event.
    last_removal: u64,
}

/// The append of a worker whose network was cut.
pub struct LateAppend {
    pub source: Row,
    output: usize,
    /// The worker's call times out then.
    deadline_ns: u64,
}

impl Worker {
    /// The first group turns charts or expiring orders into letters, and the second mails those.
    pub fn chain(length: usize, reads_orders: bool) -> Vec<Worker> {
        let input = if reads_orders { ORDERS } else { CHARTS };
        let groups = [("letters", input, LETTERS), ("mails", LETTERS, MAILS)];
        let worker = |(name, input, output)| Worker {
            name,
            input,
            output,
            id: 1,
            last_removal: 0,
            job: None,
        };
        groups.into_iter().take(length).map(worker).collect()
    }
}

/// The subject of the event that a worker derives. Some events concern a relative instead.
pub fn derived_subject(source: &Row) -> String {
    if source.serial.is_multiple_of(5) {
        subjects_of((source.serial % u64::from(PERSONS)) as u8)[0].clone()
    } else {
        source.subject.clone()
    }
}

fn place_of(&Row { position, stream_id, offset, .. }: &Row) -> Place {
    Place { position, stream_id, offset }
}

impl World {
    pub(super) fn heartbeats(&mut self) {
        (0..self.workers.len()).for_each(|at| _ = self.heartbeat(at, None));
    }

    /// Renews a worker's lease, commits a place, and returns where its partition resumes.
    fn heartbeat(&mut self, at: usize, commit: Option<Place>) -> Place {
        let lease = self.send_heartbeat(at, Vec::new());
        let commit = commit.map(|place| PartitionLease { place, ..lease });
        commit.map_or(lease.place, |commit| self.send_heartbeat(at, vec![commit]).place)
    }

    fn send_heartbeat(&mut self, at: usize, commits: Vec<PartitionLease>) -> PartitionLease {
        let worker = &mut self.workers[at];
        let request = GroupHeartbeatRequest {
            name: worker.name.into(),
            worker: worker.id,
            partition_count: 1,
            filter: EventFilter::default().stream_prefix(super::STREAM_NAMES[worker.input]),
            commits,
            ..Default::default()
        };
        worker.last_removal = self.node.engine.last_removal();
        let settled = worker.job.as_ref().map_or(worker.last_removal, |job| job.last_removal);
        let mut request = Tagged::from(Request::GroupHeartbeat(request));
        request.tags.set(tag::SETTLED_REMOVAL, settled);
        match self.node.respond(request).unwrap() {
            Response::GroupHeartbeat(mut response) => response.owned.remove(0),
            other => panic!("another response: {other:?}"),
        }
    }

    pub(super) fn work(&mut self) {
        for _ in 0..self.random.u8(1..4) {
            if let Some(at) = self.random.choice(0..self.workers.len()) {
                self.work_once(at);
            }
        }
    }

    /// All workers handle all of their events.
    pub(super) fn drain_workers(&mut self) {
        for at in 0..self.workers.len() {
            while self.work_once(at) {}
        }
    }

    /// Finishes a worker's job, and fetches the next event. Returns whether there is one.
    fn work_once(&mut self, at: usize) -> bool {
        let mut done = None;
        if let Some(row) = self.workers[at].job.as_ref().map(|job| job.row.clone()) {
            self.derive(&row, derived_subject(&row), self.workers[at].output);
            self.workers[at].job = None;
            done = Some(place_of(&row).after_event());
        }
        let place = self.heartbeat(at, done);
        let input = self.streams[self.workers[at].input];
        let is_next = |row: &Row| row.stream_id == input && place_of(row) >= place;
        let next = readable(&self.node).into_iter().filter(is_next).min_by_key(|row| row.offset);
        let Some(row) = next else {
            self.heartbeat(at, Some(Place::before(self.node.engine.position() + 1)));
            return false;
        };
        let passed = place_of(&row).after_event();
        let is_about_relative = derived_subject(&row) != row.subject;
        self.workers[at].job = Some(Job { row, last_removal: self.workers[at].last_removal });
        // The group has passed an event that is replayed after it was parked. Nobody can know that
        // such an event concerns a relative.
        if self.random.u8(..4) == 0 && !is_about_relative {
            self.heartbeat(at, Some(passed));
        }
        true
    }

    /// Appends the event that is derived from another, which is then a source itself.
    pub(super) fn derive(&mut self, source: &Row, subject: String, output: usize) {
        self.write(self.streams[output], std::slice::from_ref(&subject));
        println!("  event {} of {subject} is derived from {source:?}", self.serial);
        for call in &mut self.calls {
            if call.sources.contains(&source.serial) && call.names(&subject) {
                call.derived.insert(self.serial);
                call.sources.insert(self.serial);
            }
        }
    }

    /// A worker's network is cut while its append is under way, and another worker takes over.
    pub(super) fn cut_network(&mut self) {
        let Some(at) = self.random.choice(0..self.workers.len()) else { return };
        let Some(job) = self.workers[at].job.take() else { return };
        let deadline_ns = self.now_ns + 30 * SECOND_NS;
        self.late.push(LateAppend {
            source: job.row,
            output: self.workers[at].output,
            deadline_ns,
        });
        self.workers[at].id += 1;
        self.pass(6 * SECOND_NS);
        self.heartbeats();
        while self.work_once(at) {}
        if self.random.u8(..3) == 0 {
            println!("  restart");
            self.node.engine.close();
            self.node = self.node.on(self.node.disk.restart()).unwrap();
        }
    }

    /// Appends an event, and lets the first worker of an idle chain receive it.
    pub(super) fn start_chain(&mut self, subject: &str) {
        self.drain_workers();
        self.write(self.streams[self.workers[0].input], &[subject.to_string()]);
        self.work_once(0);
    }

    /// The first worker catches up, and the second stops at a derived event of a request.
    pub(super) fn hand_over(&mut self) -> Option<Row> {
        while self.work_once(0) {}
        while self.work_once(1) {
            let row = &self.workers[1].job.as_ref()?.row;
            if self.calls.iter().any(|call| call.derived.contains(&row.serial)) {
                return Some(row.clone());
            }
        }
        None
    }

    /// Delivers the appends that would time out within this time.
    pub(super) fn deliver_late_appends(&mut self, within_ns: u64) {
        let is_due = |late: &mut LateAppend| late.deadline_ns <= self.now_ns + within_ns;
        for late in Vec::from_iter(self.late.extract_if(.., is_due)) {
            self.derive(&late.source, derived_subject(&late.source), late.output);
        }
    }

    /// The events from which a worker is deriving another right now.
    pub(super) fn events_in_flight(&self) -> Vec<&Row> {
        let jobs = self.workers.iter().filter_map(|worker| worker.job.as_ref());
        let late = self.late.iter().map(|late| &late.source);
        jobs.map(|job| &job.row).chain(late).collect()
    }

    /// The events that a running worker has not yet received, but will.
    pub(super) fn backlog(&mut self) -> Vec<Row> {
        let mut backlog = Vec::new();
        for at in 0..self.workers.len() {
            let place = self.heartbeat(at, None);
            let input = self.streams[self.workers[at].input];
            let is_ahead = |row: &Row| row.stream_id == input && place_of(row) >= place;
            backlog.extend(readable(&self.node).into_iter().filter(is_ahead));
        }
        backlog
    }
}
