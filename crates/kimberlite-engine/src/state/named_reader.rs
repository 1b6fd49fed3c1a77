//! A named reader: its place, which the log keeps, and its owner's lease, which only memory does.

use std::time::{Duration, Instant};

use kimberlite_wire::codec::{DecodeError, Field, Reader};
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
}

impl Field for ReaderRecord {
    fn put(&self, out: &mut Vec<u8>) {
        self.principal.put(out);
        self.owner.put(out);
        self.place.put(out);
        self.streams.put(out);
    }

    fn take(reader: &mut Reader<'_>) -> Result<ReaderRecord, DecodeError> {
        Ok(ReaderRecord {
            principal: String::take(reader)?,
            owner: u64::take(reader)?,
            place: Place::take(reader)?,
            streams: EventFilter::take(reader)?,
        })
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
