//! A tenant's streams by their last change, so that whoever follows all of them looks only at those
//! with something new.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use kimberlite_wire::EventFilter;

use super::stream::Stream;
use super::subscribers::Subscribers;
use crate::sync::{AtomicU64, Mutex, Ordering, lock};

/// The streams of one tenant that have events, without its audit stream.
#[derive(Debug, Default)]
pub(crate) struct StreamChanges {
    /// By the position of their last block, and their id.
    streams: Mutex<BTreeMap<(u64, u64), Arc<Stream>>>,
    pub(crate) subscribers: Arc<Subscribers>,
    /// The position of the last block of any deleted stream; 0 without one.
    pub(crate) last_deleted: AtomicU64,
}

impl StreamChanges {
    /// Notes that a stream's last block, which was at `before`, is at `position` now.
    pub(super) fn note(&self, stream: &Arc<Stream>, before: u64, position: u64) {
        let (stream_id, mut streams) = (stream.identity.stream_id, lock(&self.streams));
        let stream = streams.remove(&(before, stream_id)).unwrap_or_else(|| stream.clone());
        streams.insert((position, stream_id), stream);
    }

    /// Forgets a deleted stream. Whoever then misses it finds `last_deleted` already advanced.
    pub(super) fn remove(&self, stream: &Stream) {
        let position = stream.last_index();
        self.last_deleted.fetch_max(position, Ordering::SeqCst);
        lock(&self.streams).remove(&(position, stream.identity.stream_id));
    }

    /// The position of the tenant's last block; 0 without any.
    pub(crate) fn last_position(&self) -> u64 {
        let last = lock(&self.streams).last_key_value().map_or(0, |((position, _), _)| *position);
        last.max(self.last_deleted.load(Ordering::SeqCst))
    }

    /// At most `limit` streams after a cursor, which is a position and a stream id. Advances it.
    pub(crate) fn page(&self, cursor: &mut (u64, u64), limit: usize) -> Vec<Arc<Stream>> {
        let streams = lock(&self.streams);
        let page = streams.range((Bound::Excluded(*cursor), Bound::Unbounded)).take(limit);
        page.inspect(|(key, _)| *cursor = **key).map(|(_, stream)| stream.clone()).collect()
    }

    /// At most `limit` streams before a cursor whose last block is at `first_position` or later,
    /// newest first. Moves the cursor back.
    pub(crate) fn page_back(
        &self,
        cursor: &mut (u64, u64),
        first_position: u64,
        limit: usize,
    ) -> Vec<Arc<Stream>> {
        let streams = lock(&self.streams);
        let earlier = streams.range(..*cursor).rev().take(limit);
        let page = earlier.take_while(|(key, _)| key.0 >= first_position);
        page.inspect(|(key, _)| *cursor = **key).map(|(_, stream)| stream.clone()).collect()
    }

    /// The streams with ids below `end_id` that have a block at this position or a later one.
    pub(crate) fn since_below(&self, position: u64, end_id: u64) -> Vec<Arc<Stream>> {
        if end_id == 0 {
            return Vec::new();
        }
        let streams = lock(&self.streams);
        let changed = streams.range((position, 0)..).filter(|(key, _)| key.1 < end_id);
        changed.map(|(_, stream)| stream.clone()).collect()
    }

    /// The streams that pass a filter and have a block at this position or a later one.
    pub(crate) fn since(&self, position: u64, filter: &EventFilter) -> Vec<Arc<Stream>> {
        self.first_since(position, filter, usize::MAX)
    }

    /// At most `limit` of those streams: the ones whose last change is oldest.
    pub(crate) fn first_since(
        &self,
        position: u64,
        filter: &EventFilter,
        limit: usize,
    ) -> Vec<Arc<Stream>> {
        let streams = lock(&self.streams);
        let changed = streams.range((position, 0)..).map(|(_, stream)| stream);
        let passes =
            |s: &&Arc<Stream>| filter.passes_stream(&s.identity.name, s.identity.data_class);
        changed.filter(passes).take(limit).cloned().collect()
    }
}
