//! A worker group's parked events, each with the later events of its subject.
//!
//! These are references without subjects, so an erasure need not rewrite them. Workers learn a
//! queue's subject by reading one of its events.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use kimberlite_wire::{ParkedEntry, Place};

#[derive(Clone, Debug, Default)]
pub(crate) struct SubjectQueue {
    pub(crate) first: ParkedEntry,
    /// In ascending order, and after the first.
    pub(crate) waiting: Arc<VecDeque<Place>>,
}

impl SubjectQueue {
    pub(crate) fn events(&self) -> impl DoubleEndedIterator<Item = Place> {
        std::iter::once(self.first.event).chain(self.waiting.iter().copied())
    }
}

/// The queues, by the event that started each.
#[derive(Clone, Debug, Default)]
pub(crate) struct ParkedEvents(pub(crate) Arc<BTreeMap<Place, SubjectQueue>>);

impl ParkedEvents {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn waiting(&self) -> u64 {
        self.0.values().map(|queue| queue.waiting.len() as u64).sum()
    }

    pub(crate) fn with_first(&self, event: Place) -> Option<(Place, &SubjectQueue)> {
        let found = self.0.range(..=event).rev().find(|(_, queue)| queue.first.event == event);
        found.map(|(id, queue)| (*id, queue))
    }

    pub(crate) fn edit(&mut self) -> &mut BTreeMap<Place, SubjectQueue> {
        Arc::make_mut(&mut self.0)
    }

    pub(crate) fn start(&mut self, id: Place, first: ParkedEntry) {
        self.edit().entry(id).or_default().first = first;
    }

    /// Drops a queue's first event. The next one is replayed, because nothing holds it up.
    pub(crate) fn pop(&mut self, id: Place, replay: u64) {
        let Some(SubjectQueue { first, waiting }) = self.edit().get_mut(&id) else { return };
        let Some(event) = Arc::make_mut(waiting).pop_front() else {
            self.edit().remove(&id);
            return;
        };
        let replay = if first.replay == 0 { replay } else { first.replay };
        *first = ParkedEntry { event, replay, attempts: 0, error_type: String::new(), ..*first };
    }

    /// Drops first events for as long as they are `is_gone`.
    pub(crate) fn pop_while(&mut self, id: Place, replay: u64, is_gone: impl Fn(Place) -> bool) {
        while self.0.get(&id).is_some_and(|queue| is_gone(queue.first.event)) {
            self.pop(id, replay);
        }
    }

    /// [`ParkedEvents::pop_while`] for every queue.
    pub(crate) fn pop_all_while(&mut self, replay: u64, is_gone: impl Fn(Place) -> bool) {
        for id in Vec::from_iter(self.0.keys().copied()) {
            self.pop_while(id, replay, &is_gone);
        }
    }

    /// Drops events wherever they are in their queues.
    pub(crate) fn remove(&mut self, replay: u64, is_gone: impl Fn(Place) -> bool) {
        for (id, queue) in self.0.clone().iter() {
            if queue.waiting.iter().any(|event| is_gone(*event)) {
                let waiting = &mut self.edit().entry(*id).or_default().waiting;
                Arc::make_mut(waiting).retain(|event| !is_gone(*event));
            }
            self.pop_while(*id, replay, &is_gone);
        }
    }
}
