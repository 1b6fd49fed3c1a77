//! Keeps the waiting events that a replay has read together with an earlier one.
//!
//! Each event is used once, so a retry reads it again. Like a feed, it is discarded when the worker
//! learns of a removal.

use std::collections::BTreeMap;

use kimberlite_wire::Place;

use super::lookup::is_tombstone;
use crate::filter::EventFilter;
use crate::read::options::ReadOptions;
use crate::read::page::Page;

const PAGE_EVENTS: u64 = 256;
const PAGE_BYTES: u64 = 64 << 10;
/// The limit of all pages, each event of which also counts `EVENT_BYTES` for its attributes.
const TOTAL_BYTES: usize = 16 << 20;
const EVENT_BYTES: usize = 256;

#[derive(Default)]
pub(super) struct ReadAhead {
    /// By queue and stream: a page, and the index of its first unused event.
    pages: BTreeMap<(Place, u64), (Page, usize)>,
    bytes: usize,
    /// The pages were read after this removal.
    last_removal: u64,
}

fn bytes_of(page: &Page) -> usize {
    page.data().len() + page.count() * EVENT_BYTES
}

impl ReadAhead {
    /// The read for a queue's next events. It selects no other subject, because the read is audited.
    pub(super) fn options(
        &self,
        (subject, consecutive): (Option<&str>, u64),
        types: &[String],
    ) -> Option<ReadOptions> {
        let mut read = match subject {
            Some(subject) => {
                let filter = types.iter().fold(EventFilter::default(), EventFilter::event_type);
                ReadOptions::default().max_events(PAGE_EVENTS).filter(filter.subject(subject))
            }
            None => ReadOptions::default().max_events(consecutive).filter(EventFilter::default()),
        };
        read.max_bytes = PAGE_BYTES;
        (self.bytes < TOTAL_BYTES).then_some(read)
    }

    /// Returns a queue's event if it has been read since the last removal.
    pub(super) fn take(&mut self, queue: Place, event: Place, last_removal: u64) -> Option<Page> {
        if last_removal != self.last_removal {
            *self = ReadAhead { last_removal, ..ReadAhead::default() };
        }
        let (page, unused) = self.pages.remove(&(queue, event.stream_id))?;
        self.bytes -= bytes_of(&page);
        let index = page.origin_columns().offsets().binary_search(&event.offset).ok();
        let index = index.filter(|index| *index >= unused && !is_tombstone(&page, *index))?;
        Some(self.split(queue, event.stream_id, page, index))
    }

    /// Returns one event of a page, and keeps the later ones.
    pub(super) fn split(&mut self, queue: Place, stream_id: u64, page: Page, index: usize) -> Page {
        let event = page.select(&[index]);
        if index + 1 < page.count() {
            self.bytes += bytes_of(&page);
            self.pages.insert((queue, stream_id), (page, index + 1));
        }
        event
    }

    /// Forgets the events of queues that are no longer being replayed.
    pub(super) fn retain(&mut self, is_replaying: impl Fn(Place) -> bool) {
        self.pages.retain(|(queue, _), _| is_replaying(*queue));
        self.bytes = self.pages.values().map(|(page, _)| bytes_of(page)).sum();
    }
}
