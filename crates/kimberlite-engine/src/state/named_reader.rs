//! A named reader: its place, which the log keeps, and its owner's lease, which only memory does.

use std::time::Instant;

use kimberlite_wire::block::content_hash;
use kimberlite_wire::codec::{DecodeError, Field, Reader, put_nested};
use kimberlite_wire::{Error, ErrorCode, EventFilter, Place};

use super::group_members::LEASE;
use super::reader_scope::{ReaderScope, ReceivedScope};
use super::worker_group::WorkerGroup;
use crate::grants::Grants;
use crate::sync::{Mutex, lock};

pub(crate) fn reader_not_found(name: &str) -> Error {
    Error::invalid(format!("there is no named reader or worker group {name:?}"))
}

/// What the log says of a named reader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReaderRecord {
    pub(crate) principal: String,
    /// The number of the last claim; 0 after a release, and for a worker group.
    pub(crate) owner: u64,
    /// For a worker group, the earliest place of its partitions.
    pub(crate) place: Place,
    /// The streams that it follows, without types and subjects.
    pub(crate) streams: EventFilter,
    pub(crate) filters: FilterDigests,
    /// Whether any claim has asked for removal notices. It needs member format 3.
    pub(crate) removal_notices: bool,
    /// The streams that every owner must be able to read. Empty for a named reader without notices.
    pub(crate) scope: ReaderScope,
    /// `None` if an earlier release wrote the record.
    pub(crate) received: Option<Box<ReceivedScope>>,
}

impl ReaderRecord {
    /// An owner without removal notices would commit past them, and so unblock their erasures.
    pub(crate) fn check_notices(&self, name: &str, removal_notices: bool) -> Result<(), Error> {
        if removal_notices || !self.removal_notices {
            return Ok(());
        }
        let detail =
            format!("reader {name:?} receives removal notices; set removal_notices, or delete it");
        Err(Error::invalid(detail))
    }

    /// Extends the scope to what an owner with these grants receives, and returns whether it has
    /// grown. An owner with a narrower view would commit past events and notices unseen.
    pub(crate) fn widen_scope(
        &mut self,
        name: &str,
        grants: Option<&Grants>,
    ) -> Result<bool, Error> {
        let scope = ReaderScope::new(&self.streams, grants);
        if !scope.covers(&self.scope) {
            let (code, cause) = match ReaderScope::new(&self.streams, None).covers(&self.scope) {
                true => (ErrorCode::PermissionDenied, "grants"),
                false => (ErrorCode::InvalidArgument, "filter"),
            };
            let detail = match self.removal_notices {
                true => format!(
                    "reader {name:?} would miss the removal notices of streams that it has \
                     followed; restore its {cause}, or delete it and its copies of those streams"
                ),
                false => format!(
                    "worker group {name:?} follows streams that this worker cannot read; give all \
                     workers the same grants, narrow the group's filter, or delete the group"
                ),
            };
            return Err(Error::new(code, detail));
        }
        let has_grown = !self.scope.covers(&scope);
        if has_grown {
            self.scope = scope;
        }
        Ok(has_grown)
    }

    /// The record after a claim, without its owner. `before` is `None` for a new reader.
    pub(crate) fn claimed(
        before: Option<&ReaderRecord>,
        principal: &str,
        place: Place,
        filter: &EventFilter,
        removal_notices: bool,
    ) -> ReaderRecord {
        let streams = EventFilter { types: Vec::new(), subjects: Vec::new(), ..filter.clone() };
        let scope = match before {
            Some(before) if before.removal_notices => before.scope.clone(),
            Some(before) => before.scope.within(filter),
            None => ReaderScope::default(),
        };
        let received = match before {
            Some(before) => before.received.clone(),
            None => Some(Box::new(ReceivedScope::new(place.position, ReaderScope::default()))),
        };
        let before = before.map(|before| before.filters);
        let (principal, filters) = (principal.to_string(), FilterDigests::claimed(before, filter));
        let owner = 0;
        ReaderRecord { principal, owner, place, streams, filters, removal_notices, scope, received }
    }

    /// Notes that an owner with these grants advances the reader from its place.
    pub(crate) fn note_advance(&mut self, grants: Option<&Grants>) {
        if let Some(received) = &mut self.received {
            received.advance(ReaderScope::new(&self.streams, grants), self.place);
        }
    }
}

/// Digests keep records small and subjects out of them. Zero means unknown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct FilterDigests {
    /// The filter of the last claim.
    pub(crate) claimed: u64,
    /// The filter with which the reader was created or last advanced.
    committed: u64,
}

impl FilterDigests {
    /// The digests after a claim. `before` is `None` for a new reader.
    fn claimed(before: Option<FilterDigests>, filter: &EventFilter) -> FilterDigests {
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
            let has_scope = self.removal_notices
                || self.scope != ReaderScope::default()
                || self.received.is_some();
            if has_scope || self.filters != FilterDigests::default() {
                self.filters.claimed.put(out);
                self.filters.committed.put(out);
            }
            if has_scope {
                self.removal_notices.put(out);
                self.scope.put(out);
                self.received.iter().for_each(|received| received.put(&self.scope, out));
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
        let removal_notices = nested.field("removal_notices")?;
        let scope = nested.field("scope")?;
        let received = (!nested.is_empty()).then(|| ReceivedScope::take(&scope, nested));
        let received = received.transpose()?.map(Box::new);
        Ok(ReaderRecord {
            principal,
            owner,
            place,
            streams,
            filters,
            removal_notices,
            scope,
            received,
        })
    }
}

/// A named reader. An idle owner renews its lease without an entry, so that the log does not grow;
/// whoever cannot know of the last renewal, after a start or an election, grants a whole lease.
#[derive(Debug)]
pub(crate) struct NamedReader {
    pub(crate) record: ReaderRecord,
    pub(crate) group: Option<WorkerGroup>,
    lease_ends: Mutex<Instant>,
}

impl NamedReader {
    pub(crate) fn new(record: ReaderRecord, group: Option<WorkerGroup>) -> NamedReader {
        NamedReader { record, group, lease_ends: Mutex::new(Instant::now() + LEASE) }
    }

    /// Grants a whole lease to the owner, or to the owner of each partition.
    pub(crate) fn renew_lease(&self) {
        match &self.group {
            Some(group) => group.take_over(),
            None => *lock(&self.lease_ends) = Instant::now() + LEASE,
        }
    }

    /// For owners that are known to be gone.
    pub(crate) fn end_lease(&self) {
        match &self.group {
            Some(group) => group.members().forget_workers(),
            None => *lock(&self.lease_ends) = Instant::now(),
        }
    }

    /// The place of each partition, or else of the reader, including progress that is not logged.
    pub(crate) fn current_places(&self) -> Vec<Place> {
        self.group.as_ref().map_or_else(|| vec![self.record.place], WorkerGroup::current_places)
    }

    /// The earliest of those places.
    pub(crate) fn place(&self) -> Place {
        self.current_places().into_iter().min().unwrap_or_default()
    }

    /// Whether it has an owner or worker with an unexpired lease.
    pub(crate) fn is_active(&self) -> bool {
        match &self.group {
            Some(group) => !group.live_workers().is_empty(),
            None => self.record.owner != 0 && Instant::now() < *lock(&self.lease_ends),
        }
    }
}
