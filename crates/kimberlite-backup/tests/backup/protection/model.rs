//! What the database must contain and report, according to the true time.

use std::collections::BTreeSet;

use kimberlite_wire::{EraseRequest, NewEvent};

pub const DAY_NS: u64 = 86_400_000_000_000;
/// In 2020, because verifiers compare removals with the system clock.
const START_NS: u64 = 1_600_000_000_000_000_000;

/// Stream ids with offsets.
pub type EventSet = BTreeSet<(u64, u64)>;

#[derive(Clone, Default)]
pub struct Event {
    pub serial: u64,
    pub subject: String,
    /// The start of its periods: the true time, unless the log was ahead.
    pub since_ns: u64,
    /// The first offsets of its batch and of its block.
    pub batch: usize,
    pub block: usize,
    pub erased_by: Option<String>,
    /// The requests that selected it while it was protected.
    pub kept_by: BTreeSet<String>,
    /// Whether an erasure selected it after it had expired, so that no restore may revive it.
    pub must_stay_expired: bool,
    /// Whether a backup certainly contains its data.
    pub is_backed_up: bool,
}

impl Event {
    pub fn marker(&self) -> String {
        format!("<secret {:05}>", self.serial)
    }

    /// Most events have the same length, so that their blocks can replace each other.
    pub fn data(&self) -> String {
        self.marker() + &".".repeat(if self.serial.is_multiple_of(5) { 6_000 } else { 0 })
    }

    pub fn to_append(&self) -> NewEvent {
        NewEvent::new(self.data()).subject(&self.subject).event_id(self.marker())
    }
}

#[derive(Clone, Default)]
pub struct Stream {
    pub id: u64,
    pub name: &'static str,
    /// A locked period, or 0.
    pub keep_ns: u64,
    /// If 0, nothing expires and subjects share blocks.
    pub expire_ns: u64,
    pub expired: BTreeSet<u64>,
    pub events: Vec<Event>,
}

impl Stream {
    pub fn retained(&self) -> impl Iterator<Item = (u64, &Event)> {
        (0..).zip(&self.events).filter(|(offset, _)| !self.expired.contains(offset))
    }
}

/// A read that returned events of a subject.
#[derive(Clone)]
pub struct Access {
    pub actor: String,
    pub subject: String,
    pub names_subject: bool,
}

#[derive(Clone, Default)]
pub struct Model {
    pub now_ns: u64,
    pub streams: [Stream; 3],
    /// The held subjects, which also name their holds.
    pub holds: BTreeSet<String>,
    pub references: BTreeSet<String>,
    pub accesses: Vec<Access>,
    /// Whether a client has written while the clock was ahead.
    pub may_be_ahead: bool,
}

impl Model {
    pub fn new() -> Model {
        let streams = [("charts", 0, 0), ("trades", 8, 12), ("orders", 0, 3)].map(|periods| {
            let (name, keep_ns, expire_ns) = (periods.0, periods.1 * DAY_NS, periods.2 * DAY_NS);
            Stream { name, keep_ns, expire_ns, ..Stream::default() }
        });
        Model { now_ns: START_NS, streams, ..Model::default() }
    }

    pub fn is_held(&self, event: &Event) -> bool {
        event.erased_by.is_none() && self.holds.contains(&event.subject)
    }

    pub fn is_in_period(&self, stream: &Stream, event: &Event) -> bool {
        stream.keep_ns > 0 && event.since_ns + stream.keep_ns > self.now_ns
    }

    /// A suspension protects every event that has a period.
    pub fn erase(&mut self, request: &EraseRequest, is_suspended: bool) {
        let before = self.clone();
        self.references.insert(request.reference.clone());
        for (stream, old) in self.streams.iter_mut().zip(&before.streams) {
            for (offset, event) in stream.events.iter_mut().enumerate() {
                let is_selected = match request.stream_id {
                    0 => event.subject == request.subject,
                    id => id == old.id && request.offsets.contains(&(offset as u64)),
                };
                if !is_selected || event.erased_by.is_some() {
                    continue;
                }
                let is_protected = before.is_held(event) || before.is_in_period(old, event);
                if old.expired.contains(&(offset as u64)) {
                    event.must_stay_expired = true;
                } else if is_protected || (is_suspended && old.keep_ns > 0) {
                    event.kept_by.insert(request.reference.clone());
                } else {
                    event.erased_by = Some(request.reference.clone());
                }
            }
        }
    }

    /// The offsets that have expired after an expiry.
    pub fn after_expiry(&self, stream: &Stream) -> BTreeSet<u64> {
        let stays = |event: &Event| {
            stream.expire_ns == 0
                || event.since_ns + stream.expire_ns > self.now_ns
                || self.is_held(event)
        };
        let staying = stream.retained().filter(|(_, event)| stays(event));
        let blocks = BTreeSet::from_iter(staying.map(|(_, event)| event.block));
        let due = stream.retained().filter(|(_, event)| !blocks.contains(&event.block));
        due.map(|(offset, _)| offset).chain(stream.expired.iter().copied()).collect()
    }

    pub fn erased(&self, reference: &str) -> EventSet {
        let events =
            self.streams.iter().flat_map(|s| (0..).map(|offset| (s.id, offset)).zip(&s.events));
        events.filter(|(_, e)| e.erased_by.as_deref() == Some(reference)).map(|e| e.0).collect()
    }

    /// The readable events that a request has selected.
    pub fn kept(&self, reference: &str) -> Vec<(&Stream, u64, &Event)> {
        let events = self.streams.iter().flat_map(|s| s.retained().map(move |(at, e)| (s, at, e)));
        events.filter(|(.., e)| e.erased_by.is_none() && e.kept_by.contains(reference)).collect()
    }
}
