//! Keeps an erasure from reviving the older values of the subjects that it affects.

use std::collections::BTreeMap;
use std::ops::Range;

use kimberlite_log::AttributeFilter;
use kimberlite_log::offset_set::OffsetSet;
use kimberlite_proof::LedgerEntry;
use kimberlite_sql::execution::field_keys::FieldPath;
use kimberlite_wire::Error;

use super::events::StreamReader;
use super::given_up;
use crate::blocks::BlockSearch;
use crate::read::ReadPath;
use crate::state::{Claim, Command, ReplacedValue, ValueReleases};

/// The commands that must precede these records. Most erasures take a subject's oldest events
/// first, and need none.
pub(crate) fn released_values(
    reads: &ReadPath,
    tenant_id: u64,
    records: &[LedgerEntry],
) -> Result<Vec<Command>, Error> {
    let mut commands = Vec::new();
    for record in records {
        let LedgerEntry::Erase(erase) = record else { continue };
        // A closing record has no ranges.
        let Some((first, last)) = erase.ranges.first().zip(erase.ranges.last()) else { continue };
        let catalogue = reads.applied.catalogue();
        let Some(stream) = catalogue.stream(erase.stream_id).cloned() else { continue };
        let indexes = catalogue.unique_indexes_of(&stream);
        drop(catalogue);
        for index in indexes {
            let reader = StreamReader { loader: &reads.loader, stream: &stream };
            let values = if erase.is_given_up() {
                given_up::replaced_values(reader, &index, first.first_offset..last.end_offset)?
            } else {
                let erasing = erase.ranges.iter().map(|it| it.first_offset..it.end_offset);
                let path = FieldPath::new(&index.path);
                ReplacedSearch { reader, path, erasing: erasing.collect() }.run()?
            };
            if !values.is_empty() {
                let stream_id = erase.stream_id;
                let releases = ValueReleases { stream_id, index_id: index.id, values };
                commands.push(Command::ReleaseValues { tenant_id, releases });
            }
        }
    }
    Ok(commands)
}

struct ReplacedSearch<'a> {
    reader: StreamReader<'a>,
    path: FieldPath,
    erasing: OffsetSet,
}

impl ReplacedSearch<'_> {
    /// For each erased claim, finds the surviving one that it has replaced.
    fn run(&self) -> Result<Vec<ReplacedValue>, Error> {
        let first_survivor = self.first_survivor();
        let mut erased = BTreeMap::<Vec<u8>, Vec<u64>>::new();
        for offsets in self.erasing.within(first_survivor..u64::MAX) {
            self.reader.scan(offsets, &mut |offset, subject, data| {
                if !subject.is_empty() && Claim::of(&self.path, offset, subject, data).is_some() {
                    erased.entry(subject.to_vec()).or_default().push(offset);
                }
            })?;
        }
        let mut values = Vec::new();
        for (subject, offsets) in erased {
            let mut start = first_survivor;
            for erased in offsets {
                let newest = self.newest_claim(&subject, start..erased)?;
                values.extend(newest.map(|offset| ReplacedValue { offset, erased }));
                start = erased + 1;
            }
        }
        Ok(values)
    }

    fn first_survivor(&self) -> u64 {
        let stream = self.reader.stream;
        let mut gone = self.erasing.clone();
        gone.insert(0..stream.first_offset());
        stream.erased(0..u64::MAX).into_iter().for_each(|erased| gone.insert(erased));
        let first = gone.ranges().next();
        first.filter(|range| range.start == 0).map_or(0, |range| range.end)
    }

    /// The offset of a subject's newest claim in a range, in which none of its claims is erased.
    fn newest_claim(&self, subject: &[u8], offsets: Range<u64>) -> Result<Option<u64>, Error> {
        let StreamReader { loader, stream } = self.reader;
        let filter = AttributeFilter::new(&[""; 0], &[subject]);
        let mut search = BlockSearch::new(&filter, offsets.clone()).backwards();
        let mut newest = None;
        while newest.is_none() && !search.rest.is_empty() {
            newest = search.step(loader, stream, |block| {
                let mut found = None;
                if self.erasing.covers(block.first_offset..block.end_offset()) {
                    return Ok(None);
                }
                self.reader.visit(&[*block], &offsets, &mut |offset, other, data| {
                    if other == subject && Claim::of(&self.path, offset, subject, data).is_some() {
                        found = Some(offset);
                    }
                })?;
                Ok(found)
            })?;
        }
        Ok(newest)
    }
}
