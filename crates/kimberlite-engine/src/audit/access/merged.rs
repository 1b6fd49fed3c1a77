//! Merges the ranges of a caller's records, so that a report reads each stream once.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_sql::execution::snapshot::StreamDirectory;
use kimberlite_wire::Error;

use super::coverage::{Certainty, Disclosure};
use super::memory::ChargedMemory;
use super::record::allows;
use super::row::{AccessRow, Tally};
use super::subject_events::{ENTRY_BYTES, visit_range};

/// The offsets of one stream that a record covers.
pub(super) struct Span {
    pub(super) offsets: Range<u64>,
    pub(super) tally: Tally,
}

/// The spans by stream id, and then by their certainty and types.
#[derive(Default)]
pub(super) struct MergedRanges(pub(super) BTreeMap<u64, BTreeMap<SpanClass, Vec<Span>>>);

type SpanClass = (Certainty, Vec<String>);

impl MergedRanges {
    /// A row for each subject, stream and class. `memory` is charged for them.
    pub(super) fn rows(
        self,
        directory: &dyn StreamDirectory,
        memory: &mut ChargedMemory,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Vec<(AccessRow, Tally)>, Error> {
        let mut rows = Vec::new();
        for (stream_id, classes) in self.0 {
            let Some(table) = directory.open(stream_id)? else { continue };
            let spans = classes.values().flatten();
            let all: OffsetSet = spans.map(|span| span.offsets.clone()).collect();
            let mut sweeps = Vec::from_iter(classes.into_iter().map(Sweep::new));
            for ids in all.ranges() {
                visit_range(&*table, ids, check, &mut |subject, event_type, place| {
                    if subject.is_empty() && table.has_removed(place.offset..place.offset + 1) {
                        return Ok(());
                    }
                    let mut wanted = sweeps.iter_mut().filter(|it| allows(&it.class.1, event_type));
                    wanted.try_for_each(|sweep| sweep.add(subject, place.offset, memory))
                })?;
            }
            let stream = Arc::<str>::from(table.name());
            for Sweep { class, found, .. } in sweeps {
                for (subject, (_, tally)) in found {
                    let row =
                        AccessRow::new(&subject, &stream, Disclosure::without_events(class.0));
                    memory.push(&mut rows, (row, tally))?;
                }
            }
        }
        Ok(rows)
    }
}

/// One pass over the spans of a class, in the order of offsets.
#[derive(Default)]
struct Sweep {
    class: SpanClass,
    /// The spans that begin later, the next one last.
    waiting: Vec<Span>,
    /// The spans that include the current offset: by their starts, their ends and their times.
    starts: VecDeque<u64>,
    ends: BTreeMap<(u64, u64), Span>,
    times: BTreeSet<Tally>,
    /// For each subject, the offset of its last covered event, and the records so far.
    found: HashMap<Box<[u8]>, (u64, Tally)>,
}

impl Sweep {
    fn new((class, mut waiting): (SpanClass, Vec<Span>)) -> Sweep {
        waiting.sort_unstable_by_key(|span| std::cmp::Reverse(span.offsets.start));
        Sweep { class, waiting, ..Sweep::default() }
    }

    fn add(
        &mut self,
        subject: &[u8],
        offset: u64,
        memory: &mut ChargedMemory,
    ) -> Result<(), Error> {
        while let Some(span) = self.waiting.pop_if(|span| span.offsets.start <= offset) {
            self.starts.push_back(span.offsets.start);
            self.times.insert(span.tally);
            self.ends.insert((span.offsets.end, span.tally.id), span);
        }
        while let Some(entry) = self.ends.first_entry().filter(|entry| entry.key().0 <= offset) {
            let Span { offsets, tally } = entry.remove();
            self.starts.remove(self.starts.partition_point(|start| *start < offsets.start));
            self.times.remove(&tally);
        }
        let Some((oldest, newest)) = self.times.first().zip(self.times.last()) else {
            return Ok(());
        };
        let mut new = Tally { records: self.starts.len() as u64, ..oldest.merge(*newest) };
        if let Some((last, tally)) = self.found.get_mut(subject) {
            // A span that began by the subject's last event was counted there.
            new.records -= self.starts.partition_point(|start| *start <= *last) as u64;
            (*last, *tally) = (offset, tally.merge(new));
            return Ok(());
        }
        self.found.insert(subject.into(), (offset, new));
        memory.grow(ENTRY_BYTES + subject.len())
    }
}
