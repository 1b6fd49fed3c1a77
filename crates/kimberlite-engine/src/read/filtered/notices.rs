//! Turns a ledger's removal records into notices.
//!
//! Invariant: a notice depends only on the log, so it is the same live, replayed and on every
//! member. It has the position of its removal, and the offset of the stream's last event before
//! that, so whoever resumes after a notice continues with the stream's next event.
//! Once a stream is deleted, its notices have the offset of its final event, so one may repeat.

use std::collections::BTreeMap;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::{Hash, LedgerEntry};
use kimberlite_wire::block::{BlockDraft, write_block};
use kimberlite_wire::runs::{RunSource, write_run};
use kimberlite_wire::system_event_type::REMOVAL;
use kimberlite_wire::{Error, ErrorCode, EventBatch, NewEvent, Origin, Place};
use serde_json::json;

use crate::read::read_path::ReadPath;
use crate::read::removal_records::visit_removals;
use crate::read::stream_finder::StreamFinder;
use crate::state::{Stream, parse_block};

/// After this many records, a step ends with the current position.
const RECORDS_PER_STEP: usize = 1_024;

/// What one log entry has removed from one stream.
struct Notice {
    stream: Arc<Stream>,
    timestamp_ns: u64,
    /// `None` for an expiry.
    reference: Option<Hash>,
    offsets: OffsetSet,
}

/// The prefix that their names have, and the exact test.
type FollowedStreams<'a> = (&'a str, &'a dyn Fn(&Stream) -> bool);

/// A subscription's progress through its tenant's removals.
pub(super) struct NoticeCursor {
    tenant_id: u64,
    /// The notices before this place have been sent. Events must not overtake it.
    pub(super) next: Place,
}

impl NoticeCursor {
    pub(super) fn new(tenant_id: u64, from: Place) -> NoticeCursor {
        NoticeCursor { tenant_id, next: from }
    }

    /// Starts after the event that precedes an offset.
    pub(super) fn in_stream(reads: &ReadPath, stream: &Stream, offset: u64) -> Result<Self, Error> {
        let mut position = stream.identity.created_at;
        if offset > 0 {
            stream.walk(reads.loader.index(), &mut None, offset - 1, offset, |block| {
                position = block.index;
                false
            })?;
        }
        Ok(NoticeCursor::new(stream.identity.tenant_id, Place::before(position + 1)))
    }

    /// Whether the tenant has a removal that it has not looked at.
    pub(super) fn is_behind(&self, reads: &ReadPath) -> bool {
        reads.applied.catalogue().removals.last_of(self.tenant_id).any >= self.next.position.max(1)
    }

    /// Passes the visible positions up to `upto` if that needs no search.
    pub(super) fn skip_to(&mut self, reads: &ReadPath, upto: u64) {
        if !self.is_behind(reads) {
            self.next = self.next.max(Place::before(upto + 1));
        }
    }

    /// Writes the notices of the next position, and advances to the first position that may have
    /// more, or past `upto`. Returns their commit time if there are any.
    pub(super) fn step(
        &mut self,
        reads: &ReadPath,
        upto: u64,
        followed: FollowedStreams<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<u64>, Error> {
        let (notices, next_position) = self.search(reads, upto, followed)?;
        let mut timestamp_ns = None;
        for notice in notices.values() {
            let place = notice_place(reads, &notice.stream, self.next.position)?;
            if place >= self.next {
                notice.write(reads, place, out)?;
                timestamp_ns = Some(notice.timestamp_ns);
            }
        }
        self.next = Place::before(next_position);
        Ok(timestamp_ns)
    }

    /// The notices of the next position by stream id, and the position at which to continue.
    fn search(
        &self,
        reads: &ReadPath,
        upto: u64,
        (prefix, is_followed): FollowedStreams<'_>,
    ) -> Result<(BTreeMap<u64, Notice>, u64), Error> {
        let (mut notices, mut next_position, mut visited) = (BTreeMap::new(), upto + 1, 0);
        let ledger = reads.applied.catalogue().ledger(self.tenant_id).cloned();
        let mut finder =
            StreamFinder::new(&reads.applied, &reads.loader, self.tenant_id).within(prefix);
        let Some(ledger) = ledger.filter(|_| finder.may_have_removals()) else {
            return Ok((notices, next_position));
        };
        let mut failure = None;
        visit_removals(&reads.loader, &ledger, self.next.position..upto + 1, None, |removal| {
            let (stream_id, reference) = match &removal.record {
                LedgerEntry::Erase(e) if !e.is_closing() => (e.stream_id, Some(e.reference)),
                LedgerEntry::Expire(e) if e.first_offset < e.end_offset => (e.stream_id, None),
                LedgerEntry::ExpireRanges(e) if !e.ranges.is_empty() => (e.stream_id, None),
                _ => (0, None),
            };
            let found = finder.find(stream_id, removal.position);
            let Ok(stream) = found.map_err(|error| failure = Some(error)) else { return false };
            let stream = stream.filter(|stream| is_followed(stream));
            visited += 1;
            if removal.position > self.next.position
                && (stream.is_some() || visited > RECORDS_PER_STEP)
            {
                next_position = removal.position;
                return false;
            }
            if let Some(stream) = stream {
                let (timestamp_ns, offsets) = (removal.timestamp_ns, OffsetSet::default());
                let empty = Notice { stream, timestamp_ns, reference, offsets };
                let notice = notices.entry(stream_id).or_insert(empty);
                removal.ranges().into_iter().for_each(|(_, range)| notice.offsets.insert(range));
            }
            true
        })?;
        failure.map_or(Ok((notices, next_position)), Err)
    }
}

/// The place of the notice for a removal from this stream at this position.
pub(crate) fn notice_place(
    reads: &ReadPath,
    stream: &Stream,
    position: u64,
) -> Result<Place, Error> {
    let end = match stream.has_ended() {
        true => stream.head().0,
        false => stream.offset_at(reads.loader.index(), Place::before(position))?,
    };
    Ok(Place { position, stream_id: stream.identity.stream_id, offset: end.saturating_sub(1) })
}

impl Notice {
    fn data(&self, reads: &ReadPath) -> String {
        let identity = &self.stream.identity;
        let reference = self.reference.and_then(|hash| {
            let catalogue = reads.applied.catalogue();
            let request = catalogue.removals.requests().get(identity.tenant_id, &hash);
            request.map(|request| request.reference.clone())
        });
        let data = json!({
            "kind": if self.reference.is_some() { "erased" } else { "expired" },
            "ranges": Vec::from_iter(self.offsets.ranges().map(|range| [range.start, range.end])),
            "reference": reference.unwrap_or_default(),
            "stream": identity.name,
            "stream_id": identity.stream_id,
        });
        data.to_string()
    }

    fn write(&self, reads: &ReadPath, place: Place, out: &mut Vec<u8>) -> Result<(), Error> {
        let batch = EventBatch::from_events([NewEvent::new(self.data(reads)).event_type(REMOVAL)])?;
        let (identity, mut block) = (&self.stream.identity, Vec::new());
        // A run is made from a block, but has none of its hashes.
        let draft = BlockDraft {
            tenant_id: identity.tenant_id,
            stream_id: place.stream_id,
            first_offset: place.offset,
            timestamp_ns: self.timestamp_ns,
            count: 1,
            content: Hash::default(),
            body_crc: batch.crc(),
        };
        write_block(&mut block, &Hash::default(), &draft, batch.payload());
        let source = RunSource {
            position: place.position,
            stream: &identity.name,
            origin: Origin::default(),
        };
        match write_run(out, &source, &parse_block(&block)?, None) {
            true => Ok(()),
            false => Err(Error::new(ErrorCode::Internal, "a removal notice is malformed")),
        }
    }
}
