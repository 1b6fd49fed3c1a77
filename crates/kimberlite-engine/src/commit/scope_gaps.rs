//! Stops a named reader or worker group whose scope has grown to include events that it has passed.

use std::sync::Arc;

use kimberlite_log::LogIndex;
use kimberlite_wire::{Error, ErrorCode, ErrorReason, EventFilter, Place};

use super::sequencer::CommitGroup;
use super::type_gaps::TypeGapSearch;
use crate::blocks::{BlockLoader, LogRole};
use crate::caller::Caller;
use crate::state::{LackedTypes, ReaderRecord, ReaderScope, ReceivedScope, Stream};

/// The place of a reader that is open. It may have passed any event without having committed yet.
pub(super) const ANYWHERE: Place = Place { position: u64::MAX, stream_id: 0, offset: 0 };

/// The committer looks up the first missed event of at most this many streams.
const EXAMINED_STREAMS: usize = 64;

/// What an owner or worker asks of a reader.
#[derive(Clone, Copy)]
pub(super) struct ScopeClaim<'a> {
    /// `None` in a commit, which keeps the filter of its claim.
    pub(super) filter: Option<&'a EventFilter>,
    /// The furthest place that the reader may have reached.
    pub(super) passed: Place,
    pub(super) accepts_gap: bool,
}

impl CommitGroup<'_> {
    /// Adds the caller's streams and types to those that a reader has received, unless the reader
    /// has passed events of them. Returns whether its streams have changed.
    pub(super) fn widen_received(
        &self,
        caller: &Caller,
        (name, record): (&str, &mut ReaderRecord),
        ScopeClaim { filter, passed, accepts_gap }: ScopeClaim<'_>,
    ) -> Result<bool, Error> {
        let scope = ReaderScope::new(&record.streams, caller.grants());
        let is_adopted = record.received.is_none();
        let received =
            record.received.get_or_insert_with(|| Box::new(ReceivedScope::new(0, scope.clone())));
        let adds_streams = !received.covers(&scope);
        if !accepts_gap {
            let mut gaps = Vec::new();
            if adds_streams {
                gaps.extend(self.first_gap(caller, &scope, received, passed)?);
            }
            if let Some(filter) = filter {
                for lacked in received.lacked_types(&filter.types) {
                    gaps.extend(self.first_of_types(caller, &scope, &lacked, filter, passed)?);
                }
            }
            if let Some(position) = gaps.into_iter().min() {
                return Err(scope_widened(name, position));
            }
        }
        if adds_streams {
            received.widen(&scope);
        }
        if let Some(filter) = filter {
            received.claim_types(&filter.types, &scope);
        }
        Ok(is_adopted || adds_streams)
    }

    /// A position that is not after any passed event of the lacked types; `None` if there is none.
    fn first_of_types(
        &self,
        caller: &Caller,
        scope: &ReaderScope,
        lacked: &LackedTypes<'_>,
        filter: &EventFilter,
        passed: Place,
    ) -> Result<Option<u64>, Error> {
        let Some(tenant) = self.catalogue.tenant(caller.tenant_id()) else { return Ok(None) };
        let mut streams = tenant.changes.since(lacked.from.position, &EventFilter::default());
        streams.retain(|stream| {
            let identity = &stream.identity;
            identity.created_at <= passed.position
                && !stream.is_internal()
                && scope.includes(&identity.name, identity.data_class)
        });
        if streams.is_empty() || passed <= lacked.from {
            return Ok(None);
        }
        let Some(log) = self.applied.log.get() else { return Ok(Some(lacked.from.position)) };
        // This is rare, so the committer keeps no loader. Readers report any damage that it meets.
        let loader = BlockLoader::new(log.clone(), LogRole::Member, self.applied, 0);
        let search = TypeGapSearch::new(&loader, lacked, &filter.subjects);
        search.run(streams, passed, self.applied.position())
    }

    /// A position that is not after any event which the reader lacks; `None` if it lacks none.
    fn first_gap(
        &self,
        caller: &Caller,
        scope: &ReaderScope,
        received: &ReceivedScope,
        passed: Place,
    ) -> Result<Option<u64>, Error> {
        let Some(tenant) = self.catalogue.tenant(caller.tenant_id()) else { return Ok(None) };
        let with_start = |(_, stream): (_, &Arc<Stream>)| {
            let (name, class) = (&stream.identity.name, stream.identity.data_class);
            let from =
                received.lacks_from(name, class)?.max(Place::before(stream.identity.created_at));
            let is_candidate = from.position <= stream.last_index().min(passed.position)
                && !stream.is_internal()
                && scope.includes(name, class);
            is_candidate.then(|| (from, stream.clone()))
        };
        let mut candidates = Vec::from_iter(tenant.names_from("").filter_map(with_start));
        candidates.sort_unstable_by_key(|(from, _)| *from);
        let mut gaps = Vec::new();
        for (from, stream) in candidates {
            match self.applied.index.get().filter(|_| gaps.len() < EXAMINED_STREAMS) {
                Some(index) => gaps.extend(first_event(index, &stream, from, passed)?),
                None => {
                    // No remaining stream has an earlier gap.
                    gaps.push(from.position);
                    break;
                }
            }
        }
        Ok(gaps.into_iter().min())
    }
}

/// The position of a stream's first retained event between two places.
fn first_event(
    index: &LogIndex,
    stream: &Stream,
    from: Place,
    end: Place,
) -> Result<Option<u64>, Error> {
    let (end, mut position) = (stream.offset_at(index, end)?, None);
    let first = stream.first_retained(stream.offset_at(index, from)?..end).start;
    if first < end {
        stream.walk(index, &mut None, first, end, |block| {
            position = Some(block.index);
            false
        })?;
    }
    Ok(position)
}

fn scope_widened(name: &str, position: u64) -> Error {
    let detail = format!(
        "reader {name:?} has passed events of streams or types that its filter or grants did not \
         include then; rewind it to position {position} and reopen it, or set accept_gap to \
         continue without those events"
    );
    let error = Error::new(ErrorCode::OffsetOutOfRange, detail);
    error.with_reason(ErrorReason::ScopeWidened).with_value(position)
}
