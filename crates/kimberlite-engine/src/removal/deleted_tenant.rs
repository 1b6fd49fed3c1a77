//! Finds a deleted tenant's events in the log, because the catalogue has forgotten its streams.

use std::collections::BTreeMap;
use std::ops::Range;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_log::{LogReader, SequencerPosition};
use kimberlite_proof::Expire;
use kimberlite_wire::Error;
use kimberlite_wire::block::BlockHeader;

use crate::read::ReadPath;
use crate::sync::lock;

/// The last block of each stream, and the size of its retained events.
type StreamEnds = BTreeMap<u64, (BlockHeader, u64)>;

/// The events that a stream of a deleted tenant still has.
pub(super) struct RemainingEvents {
    pub(super) record: Expire,
    /// The record's offsets, without the ranges that have expired before.
    pub(super) offsets: OffsetSet,
    pub(super) bytes: u64,
}

/// Finds the streams that have retained events. `lifetime` has the positions from the tenant's
/// creation to its deletion.
pub(super) fn remaining_events(
    reads: &ReadPath,
    log: &LogReader,
    tenant_id: u64,
    lifetime: Range<u64>,
) -> Result<Vec<RemainingEvents>, Error> {
    let (index, mut ends) = (log.index(), StreamEnds::new());
    let indexed = index.position_at(u64::MAX)?;
    let stream_ids = reads.applied.catalogue().undeleted_ids_since(tenant_id)?;
    for stream_id in stream_ids.ranges().flatten() {
        let Some(first) = first_retained(reads, stream_id) else { continue };
        let last = index.last_at(stream_id, indexed)?;
        let Some(last) = last.filter(|b| b.end_offset() > first && lifetime.contains(&b.index))
        else {
            continue;
        };
        let header = reads.loader.stored_header(stream_id, &last)?;
        let size_before = |offset| index.data_bytes_before(stream_id, offset);
        let mut bytes = 0;
        for range in without_expired(reads, stream_id, first..last.end_offset()).ranges() {
            bytes += size_before(range.end)? - size_before(range.start)?;
        }
        ends.insert(stream_id, (header, bytes));
    }
    add_unindexed(reads, log, lifetime.start.max(indexed + 1)..lifetime.end, &mut ends)?;
    let own = ends.into_values().filter(|(header, _)| header.tenant_id == tenant_id);
    let remaining = |(last, bytes): (BlockHeader, u64)| {
        let first = first_retained(reads, last.stream_id)?;
        let record = Expire::new([0; 32], first, [0; 32], &last);
        let offsets = without_expired(reads, last.stream_id, first..last.end_offset());
        Some(RemainingEvents { record, offsets, bytes })
    };
    Ok(own.filter_map(remaining).collect())
}

/// Those of a stream's offsets that are outside its expired ranges.
fn without_expired(reads: &ReadPath, stream_id: u64, offsets: Range<u64>) -> OffsetSet {
    let mut retained = OffsetSet::from_iter([offsets.clone()]);
    let catalogue = reads.applied.catalogue();
    if let Some(removed) = catalogue.removals.streams.get(&stream_id) {
        let expired = lock(removed).expired_ranges.clone();
        expired.within(offsets).for_each(|range| retained.remove(range));
    }
    retained
}

/// The first retained offset of a deleted tenant's stream; `None` for any other stream.
fn first_retained(reads: &ReadPath, stream_id: u64) -> Option<u64> {
    let catalogue = reads.applied.catalogue();
    let removed = catalogue.removals.streams.get(&stream_id);
    let is_orphan = catalogue.stream(stream_id).is_none() && !catalogue.is_deleted(stream_id);
    is_orphan.then(|| removed.map_or(0, |r| lock(r).first_offset))
}

fn add_unindexed(
    reads: &ReadPath,
    log: &LogReader,
    positions: Range<u64>,
    ends: &mut StreamEnds,
) -> Result<(), Error> {
    if positions.is_empty() {
        return Ok(());
    }
    let mut sequence = None;
    for entry in log.entries(positions)? {
        let (entry, _) = entry?;
        let (kind, epoch, ordinal) = (entry.draft.kind, entry.draft.epoch, entry.draft.ordinal);
        // Entries that belong to no epoch cannot start the count.
        let start = SequencerPosition { epoch, ordinal: ordinal.saturating_sub(1) };
        if epoch == 0 && sequence.is_none()
            || !sequence.get_or_insert(start).admit(kind, entry.index, epoch, ordinal)
        {
            continue;
        }
        let mut blocks = &entry.draft.blocks[..];
        while !blocks.is_empty() {
            let header = BlockHeader::decode(blocks)?;
            if first_retained(reads, header.stream_id).is_some_and(|at| at <= header.first_offset) {
                let (last, bytes) = ends.entry(header.stream_id).or_insert((header, 0));
                *last = header;
                let offsets = header.first_offset..header.end_offset();
                if !without_expired(reads, header.stream_id, offsets).is_empty() {
                    *bytes += u64::from(header.body_len - 4 * header.count);
                }
            }
            blocks = blocks.get(header.block_len()..).unwrap_or_default();
        }
    }
    Ok(())
}
