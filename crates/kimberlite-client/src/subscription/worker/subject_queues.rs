//! A worker's view of the parked events of its partitions, and of the events that wait behind them.
//!
//! The server stores no subjects, so the worker reads one event of each queue to learn its subject.

use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap, VecDeque};

use kimberlite_wire::{EventOutcome, ParkedQueue, Place, WaitingEvent};

#[derive(Clone, Default, PartialEq)]
enum Key {
    /// It has yet to be read from this event.
    Unknown(Place),
    Known(Vec<u8>),
    /// No event waits in this queue.
    #[default]
    Absent,
}

#[derive(Default)]
pub(super) struct SubjectQueue {
    pub(super) partition: u32,
    pub(super) replay: u64,
    /// Whether the first of `next` has been parked, as opposed to only waiting.
    pub(super) was_parked: bool,
    key: Key,
    next: VecDeque<Place>,
    /// When a failed lookup or replay is tried again; 0 if none has failed.
    retry_ms: u64,
}

#[derive(Default)]
pub(super) struct SubjectQueues {
    /// Whether events without a subject may overtake a parked one of their stream.
    pub(super) is_job_queue: bool,
    queues: BTreeMap<Place, SubjectQueue>,
    /// The ids of each key's oldest and newest queue. Earlier releases parked several per subject.
    by_key: HashMap<Vec<u8>, (Place, Place)>,
    /// The partitions with a queue whose key is unknown, in ascending order.
    unknown: Vec<u32>,
    has_replays: bool,
}

/// The subject, or else the stream.
fn key_of(subject: Option<&str>, event: Place) -> Cow<'_, [u8]> {
    // The first byte is not valid in UTF-8.
    let of_stream = || [&[0xff][..], &event.stream_id.to_le_bytes()].concat().into();
    subject.map_or_else(of_stream, |subject| subject.as_bytes().into())
}

impl SubjectQueues {
    /// The queue in which an event must wait.
    pub(super) fn find(&self, subject: Option<&str>, event: Place) -> Option<Place> {
        let key = (!self.by_key.is_empty()).then(|| key_of(subject, event))?;
        self.by_key.get(&*key).map(|(_, newest)| *newest)
    }

    pub(super) fn has_unknown(&self, partition: u32) -> bool {
        self.unknown.binary_search(&partition).is_ok()
    }

    /// A queue whose subject must be looked up, and the event to read.
    pub(super) fn next_unknown(&self, now_ms: u64) -> Option<(Place, Place)> {
        self.unknown.first()?;
        self.queues.iter().find_map(|(id, queue)| match queue.key {
            Key::Unknown(sample) if queue.retry_ms <= now_ms => Some((*id, sample)),
            _ => None,
        })
    }

    pub(super) fn identify(&mut self, id: Place, subject: Option<&str>) {
        if let Some(queue) = self.queues.get_mut(&id) {
            // If events already wait in it, another worker has ordered the stream.
            let is_ordered =
                subject.is_some() || !self.is_job_queue || queue.key != Key::Unknown(id);
            let key = if is_ordered { Key::Known(key_of(subject, id).into()) } else { Key::Absent };
            (queue.key, queue.retry_ms) = (key, 0);
        }
        self.index();
    }

    fn index(&mut self) {
        self.by_key.clear();
        self.unknown.clear();
        for (id, queue) in &self.queues {
            match &queue.key {
                Key::Known(key) => self.by_key.entry(key.clone()).or_insert((*id, *id)).1 = *id,
                Key::Unknown(_) => self.unknown.push(queue.partition),
                Key::Absent => {}
            }
        }
        self.unknown.sort_unstable();
        self.has_replays = self.queues.values().any(|queue| queue.replay != 0);
    }

    /// Whether a replay is pending, and no older queue of the subject precedes it.
    fn may_replay(&self, id: Place, queue: &SubjectQueue) -> bool {
        queue.replay != 0
            && !self.has_unknown(queue.partition)
            && !matches!(&queue.key, Key::Known(key) if self.by_key[key].0 != id)
    }

    /// The replays that can continue now, each with its next event.
    pub(super) fn due(&self, now_ms: u64) -> impl Iterator<Item = (Place, &SubjectQueue, Place)> {
        let queues = self.queues.iter().take(if self.has_replays { usize::MAX } else { 0 });
        let due = queues.filter(move |(id, q)| q.retry_ms <= now_ms && self.may_replay(**id, q));
        due.filter_map(|(id, queue)| Some((*id, queue, *queue.next.front()?)))
    }

    /// The subject of a queue, if it has one, and how many of its next events have consecutive
    /// offsets.
    pub(super) fn extent(&self, id: Place) -> Option<(Option<&str>, u64)> {
        let queue = self.queues.get(&id)?;
        let subject = match &queue.key {
            Key::Known(key) => std::str::from_utf8(key).ok(),
            Key::Unknown(_) | Key::Absent => None,
        };
        let first = queue.next.front()?;
        let is_next = |(event, offset): &(&Place, u64)| {
            (event.stream_id, event.offset) == (first.stream_id, *offset)
        };
        Some((subject, queue.next.iter().zip(first.offset..).take_while(is_next).count() as u64))
    }

    pub(super) fn has_replays(&self) -> bool {
        self.due(u64::MAX).next().is_some()
    }

    /// Whether a queue's replay is under way without failures.
    pub(super) fn is_draining(&self, id: Place) -> bool {
        self.queues.get(&id).is_some_and(|queue| queue.retry_ms == 0 && self.may_replay(id, queue))
    }

    /// Whether an event may be the next one of a replay.
    pub(super) fn is_replaying(&self, event: Place) -> bool {
        let mut replays = self.queues.range(..=event).filter(|(_, queue)| queue.replay != 0);
        replays.any(|(_, queue)| queue.next.front().is_none_or(|next| *next == event))
    }

    pub(super) fn retry_times(&self) -> impl Iterator<Item = u64> {
        self.queues.values().map(|queue| queue.retry_ms)
    }

    pub(super) fn pause(&mut self, id: Place, retry_ms: u64) {
        self.queues.entry(id).and_modify(|queue| queue.retry_ms = retry_ms);
    }

    /// Notes that a replay has handled an event. Returns whether it knows the next one.
    pub(super) fn finish(&mut self, id: Place, event: Place) -> bool {
        let Some(queue) = self.queues.get_mut(&id) else { return false };
        queue.next.retain(|next| *next > event);
        (queue.was_parked, queue.retry_ms) = (false, 0);
        !queue.next.is_empty()
    }

    /// Notes that a replay has parked its event again.
    pub(super) fn stop(&mut self, id: Place) {
        self.queues.entry(id).and_modify(|queue| (queue.replay, queue.retry_ms) = (0, 0));
    }

    /// Adopts the server's queues. It has not seen these outcomes and waiting events yet.
    pub(super) fn apply(
        &mut self,
        stored: Vec<ParkedQueue>,
        outcomes: &[EventOutcome],
        waiting: &[WaitingEvent],
    ) {
        let mut earlier = std::mem::take(&mut self.queues);
        for ParkedQueue { id, partition, sample, replay, was_parked, next } in stored {
            let old = earlier.remove(&id);
            let retry_ms =
                old.as_ref().filter(|old| old.replay == replay).map_or(0, |q| q.retry_ms);
            let key = match old.map(|old| old.key) {
                None | Some(Key::Unknown(_)) if sample == Place::default() => Key::Absent,
                None | Some(Key::Unknown(_)) => Key::Unknown(sample),
                Some(known) => known,
            };
            let queue =
                SubjectQueue { partition, replay, was_parked, key, next: next.into(), retry_ms };
            self.queues.insert(id, queue);
            for outcome in outcomes.iter().filter(|outcome| replay != 0 && outcome.replay == replay)
            {
                match (self.queues[&id].next.contains(&outcome.event), outcome.attempts) {
                    (false, _) => {}
                    (true, 0) => _ = self.finish(id, outcome.event),
                    (true, _) => self.stop(id),
                }
            }
        }
        // A queue that has just ended starts again with its unacknowledged events.
        for WaitingEvent { queue: id, .. } in waiting {
            self.queues
                .extend(earlier.remove(id).map(|old| (*id, SubjectQueue { replay: 0, ..old })));
        }
        self.index();
    }
}
