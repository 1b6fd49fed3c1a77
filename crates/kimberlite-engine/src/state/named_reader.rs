//! A named reader: its place, which the log keeps, and its owner's lease, which only memory does.

use std::time::{Duration, Instant};

use kimberlite_wire::block::content_hash;
use kimberlite_wire::codec::{DecodeError, Field, Reader, put_nested};
use kimberlite_wire::constant::READER_LEASE_MS;
use kimberlite_wire::{EventFilter, Place};

use crate::sync::{Mutex, lock};

/// What the log says of a named reader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReaderRecord {
    pub(crate) principal: String,
    /// The number of the last claim; 0 after a release.
    pub(crate) owner: u64,
    pub(crate) place: Place,
    /// The streams that it follows, without types and subjects.
    pub(crate) streams: EventFilter,
    pub(crate) filters: FilterDigests,
}

/// Digests keep records small and subjects out of them. Zero means unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FilterDigests {
    /// The filter of the last claim.
    claimed: u64,
    /// The filter with which the reader was created or last advanced.
    committed: u64,
}

impl FilterDigests {
    /// The digests after a claim. `before` is `None` for a new reader.
    pub(crate) fn claimed(before: Option<FilterDigests>, filter: &EventFilter) -> FilterDigests {
        let (mut filter, mut bytes) = (filter.clone(), Vec::new());
        filter.stream_prefix.make_ascii_lowercase();
        for values in [&mut filter.types, &mut filter.subjects] {
            values.sort_unstable();
            values.dedup();
        }
        filter.encode(&mut bytes);
        let claimed = u64::from_le_bytes(content_hash(&bytes).as_chunks().0[0]).max(1);
        FilterDigests { claimed, committed: before.map_or(claimed, |before| before.committed) }
    }

    /// The digests after the reader has advanced.
    pub(crate) fn advanced(self) -> FilterDigests {
        FilterDigests { committed: self.claimed, ..self }
    }

    pub(crate) fn is_unchanged(self) -> bool {
        self.claimed != 0 && self.claimed == self.committed
    }
}

impl Field for ReaderRecord {
    fn put(&self, out: &mut Vec<u8>) {
        self.principal.put(out);
        self.owner.put(out);
        self.place.put(out);
        // Older versions skip additional fields of the nested filter, but not of the record.
        put_nested(out, |out| {
            self.streams.encode(out);
            if self.filters != FilterDigests::default() {
                self.filters.claimed.put(out);
                self.filters.committed.put(out);
            }
        });
    }

    fn take(reader: &mut Reader<'_>) -> Result<ReaderRecord, DecodeError> {
        let (principal, owner) = (String::take(reader)?, u64::take(reader)?);
        let place = Place::take(reader)?;
        let nested = &mut Reader::new(reader.take_bytes()?);
        let streams = EventFilter {
            stream_prefix: nested.required("stream_prefix")?,
            data_classes: nested.required("data_classes")?,
            types: nested.required("types")?,
            subjects: nested.required("subjects")?,
        };
        let filters = FilterDigests {
            claimed: nested.field("claimed")?,
            committed: nested.field("committed")?,
        };
        Ok(ReaderRecord { principal, owner, place, streams, filters })
    }
}

/// A named reader. An idle owner renews its lease without an entry, so that the log does not grow;
/// whoever cannot know of the last renewal, after a start or an election, grants a whole lease.
#[derive(Debug)]
pub(crate) struct NamedReader {
    pub(crate) record: ReaderRecord,
    lease_ends: Mutex<Instant>,
}

impl NamedReader {
    pub(super) fn new(record: ReaderRecord) -> NamedReader {
        let reader = NamedReader { record, lease_ends: Mutex::new(Instant::now()) };
        reader.renew_lease();
        reader
    }

    pub(crate) fn renew_lease(&self) {
        *lock(&self.lease_ends) = Instant::now() + Duration::from_millis(READER_LEASE_MS);
    }

    /// For an owner that is known to be gone.
    pub(crate) fn end_lease(&self) {
        *lock(&self.lease_ends) = Instant::now();
    }

    /// Whether it has an owner whose lease lasts.
    pub(crate) fn is_active(&self) -> bool {
        self.record.owner != 0 && Instant::now() < *lock(&self.lease_ends)
    }
}
