//! Reads the subjects and times of a batch's events, for a batch that has raced a new rule.

use kimberlite_log::AttributeFilter;
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::LedgerEntry;
use kimberlite_wire::{Attribute, Error};

use crate::blocks::{BlockSearch, removed_ranges};
use crate::queue::BatchContents;
use crate::read::ReadPath;
use crate::state::{Stream, column_values};

/// The number of events that records expire. Unlike that of erased events, it has no bound.
pub(super) fn expired_events(records: &[LedgerEntry]) -> u64 {
    let ranges = records.iter().filter(|record| record.is_expiry()).flat_map(removed_ranges);
    ranges.map(|(_, offsets)| offsets.end - offsets.start).sum()
}

pub(super) fn read_contents(
    reads: &ReadPath,
    records: &[LedgerEntry],
) -> Result<BatchContents, Error> {
    let mut contents = BatchContents::default();
    for record in records {
        let ranges = removed_ranges(record);
        let Some(&(stream_id, _)) = ranges.first() else { continue };
        let offsets = OffsetSet::from_iter(ranges.into_iter().map(|(_, offsets)| offsets));
        // The committer rejects the batch of a stream that no longer exists.
        let stream = reads.applied.catalogue().stream(stream_id).cloned();
        if let Some(stream) = stream.filter(|stream| !stream.is_internal()) {
            add_events(reads, &stream, &offsets, &mut contents)?;
        }
    }
    Ok(contents)
}

fn add_events(
    reads: &ReadPath,
    stream: &Stream,
    offsets: &OffsetSet,
    contents: &mut BatchContents,
) -> Result<(), Error> {
    let every_event = AttributeFilter::default();
    let check = || reads.applied.check_open();
    let mut next = 0;
    while let Some(range) = offsets.within(next..u64::MAX).next() {
        next = range.end;
        let search = BlockSearch::new(&every_event, range);
        search.find_while(&reads.loader, stream, &check, |block, view| {
            let subjects = column_values(view.attributes(), Attribute::Subject, block.count)?;
            for (offset, subject) in (block.first_offset..).zip(subjects) {
                if offsets.contains(offset) {
                    contents.add(stream.identity.stream_id, subject, block.timestamp_ns);
                }
            }
            // One block can hold many ranges, and is read only once.
            next = next.max(block.end_offset());
            Ok(None::<()>)
        })?;
    }
    Ok(())
}
