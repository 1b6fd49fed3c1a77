//! Finds the events of an export that were erased, so that an import does not store them again.
//!
//! The index keeps the offsets and commit times of erased, expired and deleted blocks. All of the
//! tenant's streams are searched whatever the caller's grants, and none is named in the result.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;

use crc32c::crc32c;
use kimberlite_log::BlockLocation;
use kimberlite_proof::LedgerEntry;
use kimberlite_wire::{Attribute, Error, ExportedEvent, tag};

use super::caller_permissions::describe_permissions;
use super::read_path::ReadPath;
use super::removal_records::visit_removals;
use super::stream_finder::StreamFinder;
use crate::blocks::BlockBatch;
use crate::caller::Caller;
use crate::grants::Action;
use crate::permissions;
use crate::pool::Pipe;
use crate::queue::Deadline;
use crate::response::OperationResult;
use crate::state::{CachedPage, Stream, column_values};

/// An exported event whose commit time occurs in this log.
struct Candidate {
    event: ExportedEvent,
    /// The entries that have its commit time.
    positions: RangeInclusive<u64>,
}

/// Candidates by their offset and their index in the request.
type Candidates = BTreeMap<(u64, u32), Candidate>;

/// Adds the ascending indexes of the erased events to the response of `describe_permissions`.
pub(crate) async fn with_erased_events(
    reads: Arc<ReadPath>,
    caller: Arc<Caller>,
    events: Vec<ExportedEvent>,
    mut deadline: Deadline,
) -> OperationResult {
    let mut response = describe_permissions(&reads, &caller)?;
    if reads.applied.catalogue().removals.last_of(caller.tenant_id()).any == 0 {
        response.tags.set(tag::ERASED_EVENTS, Vec::new());
        return Ok(response);
    }
    let (shared, importer) = (reads.clone(), caller.clone());
    let found = reads.on_pool(&caller, move |work| {
        let mut erased = erased(&shared, &importer, candidates(&shared, events)?, work)?;
        drop_retained(&shared, &importer, &mut erased, work)?;
        let mut indexes = Vec::from_iter(erased.into_keys().map(|(_, index)| index));
        indexes.sort_unstable();
        Ok(indexes)
    });
    let indexes = deadline.bound("the search for erased events", found).await?;
    response.tags.set(tag::ERASED_EVENTS, indexes);
    Ok(response)
}

fn candidates(reads: &ReadPath, events: Vec<ExportedEvent>) -> Result<Candidates, Error> {
    let position_at = |time_ns| reads.applied.position_at(reads.loader.index(), time_ns);
    let (mut found, mut time_ns, mut before, mut last) = (Candidates::new(), 0, 0, 0);
    for (index, event) in (0..).zip(events) {
        if event.timestamp_ns != time_ns {
            time_ns = event.timestamp_ns;
            (before, last) = (position_at(time_ns.saturating_sub(1))?, position_at(time_ns)?);
        }
        if before < last {
            found.insert((event.offset, index), Candidate { event, positions: before + 1..=last });
        }
    }
    Ok(found)
}

/// Selects the candidates that have the offset and commit time of an erased event.
fn erased(
    reads: &ReadPath,
    caller: &Caller,
    mut candidates: Candidates,
    work: &Pipe,
) -> Result<Candidates, Error> {
    let tenant_id = caller.tenant_id();
    let Some(since) = candidates.values().map(|c| *c.positions.start()).min() else {
        return Ok(candidates);
    };
    let mut ranges = erased_ranges(reads, tenant_id, since, work)?;
    let keys = |range: &Range<u64>| (range.start, 0)..(range.end, 0);
    ranges.retain(|(_, range)| candidates.range(keys(range)).next().is_some());
    let mut finder = StreamFinder::new(&reads.applied, &reads.loader, tenant_id);
    let mut found = Candidates::new();
    for ranges in ranges.chunk_by(|a, b| a.0 == b.0).take_while(|_| !work.is_cancelled()) {
        let Some(stream) = finder.find(ranges[0].0, since)? else { continue };
        let (mut matches, mut page) = (Vec::new(), None);
        for (key, candidate) in ranges.iter().flat_map(|(_, range)| candidates.range(keys(range))) {
            // Until its segment is indexed, only the lifetime of a deleted stream is known.
            if candidate.is_within(&stream)
                && (candidate.block_in(reads, &stream, &mut page)?)
                    .is_none_or(|block| block.timestamp_ns == candidate.event.timestamp_ns)
            {
                matches.push(*key);
            }
        }
        found.extend(matches.iter().filter_map(|key| candidates.remove_entry(key)));
    }
    Ok(found)
}

/// The erased offsets of the streams that may have events from a position on, with their ids.
fn erased_ranges(
    reads: &ReadPath,
    tenant_id: u64,
    since: u64,
    work: &Pipe,
) -> Result<Vec<(u64, Range<u64>)>, Error> {
    let (streams, ledger, last_deletion) = {
        let catalogue = reads.applied.catalogue();
        let tenant = catalogue.live(tenant_id)?;
        let streams = Vec::from_iter(tenant.streams_after(0).filter(|s| s.has_removals()).cloned());
        (streams, catalogue.ledger(tenant_id).cloned(), tenant.deletions.last_position)
    };
    let mut ranges = Vec::new();
    for stream in streams.iter().filter(|stream| stream.last_index() >= since) {
        let stream_id = stream.identity.stream_id;
        ranges.extend(stream.erased(0..u64::MAX).into_iter().map(|range| (stream_id, range)));
    }
    // Only the ledger has the erasures of deleted streams.
    if let Some(ledger) = ledger.filter(|_| last_deletion > since) {
        visit_removals(&reads.loader, &ledger, since..last_deletion + 1, None, |removal| {
            if let LedgerEntry::Erase(erase) = &removal.record
                && reads.applied.catalogue().is_deleted(erase.stream_id)
            {
                ranges.extend(removal.ranges());
            }
            !work.is_cancelled()
        })?;
    }
    Ok(ranges)
}

/// Events of different streams can share an offset and a commit time, so this drops the candidates
/// whose content is still stored there. Streams that the caller may not read are not compared,
/// because that would confirm a guess of their content.
fn drop_retained(
    reads: &ReadPath,
    caller: &Caller,
    erased: &mut Candidates,
    work: &Pipe,
) -> Result<(), Error> {
    if erased.is_empty() {
        return Ok(());
    }
    let mut streams = Vec::from_iter(
        reads.applied.catalogue().live(caller.tenant_id())?.streams_after(0).cloned(),
    );
    streams.retain(|stream| permissions::allows(caller.grants(), Action::Read, stream));
    for stream in streams.iter().take_while(|_| !work.is_cancelled()) {
        let (mut retained, mut page, mut tombstone) = (Vec::new(), None, Vec::new());
        for (key @ (offset, _), candidate) in erased.range(..(stream.head().0, 0)) {
            if !candidate.is_within(stream) || stream.has_removed(*offset..offset + 1) {
                continue;
            }
            let block = candidate.block_in(reads, stream, &mut page)?;
            let ExportedEvent { timestamp_ns, data_crc, subject_crc, .. } = candidate.event;
            let Some(block) = block.filter(|b| b.timestamp_ns == timestamp_ns) else { continue };
            let batch = BlockBatch::read(&reads.loader, &[block])?;
            let view = batch.visible(&reads.loader, stream, (0, &block), &mut tombstone)?;
            let subjects = column_values(view.attributes(), Attribute::Subject, block.count)?;
            let stored = view.events().zip(subjects).nth((offset - block.first_offset) as usize);
            if stored.is_some_and(|(d, s)| (crc32c(d), crc32c(s)) == (data_crc, subject_crc)) {
                retained.push(*key);
            }
        }
        retained.iter().for_each(|key| _ = erased.remove(key));
    }
    Ok(())
}

impl Candidate {
    /// Whether it was committed between a stream's creation and its last event.
    fn is_within(&self, stream: &Stream) -> bool {
        stream.identity.created_at <= *self.positions.end()
            && *self.positions.start() <= stream.last_index()
    }

    /// A stream's block at its offset. `None` only for a deleted stream's unindexed blocks.
    fn block_in(
        &self,
        reads: &ReadPath,
        stream: &Stream,
        page: &mut CachedPage,
    ) -> Result<Option<BlockLocation>, Error> {
        let (index, offset, mut found) = (reads.loader.index(), self.event.offset, None);
        if !stream.has_ended()
            || index.page_of(stream.identity.stream_id, offset, page.as_ref())?.is_some()
        {
            stream
                .walk(index, page, offset, offset + 1, |block| found.replace(*block).is_some())?;
        }
        Ok(found)
    }
}
