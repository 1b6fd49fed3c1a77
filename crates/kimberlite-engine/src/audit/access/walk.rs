//! Walks the trail backwards, and skips the parts in which no access is recorded.
//!
//! Erasures and administrative acts can outnumber accesses. The index lists the words of every
//! record, including the name of its event, so it can find the accesses among them. Where accesses
//! are frequent, reading every record is cheaper, so each stretch decides how the next is read.

use std::ops::Range;

use kimberlite_log::AttributeFilter;
use kimberlite_sql::execution::tables::block_reader::BlockReader;
use kimberlite_wire::Error;
use memchr::memmem::Finder;

use super::record::RecordKind;

/// The number of records in a stretch that is read whole.
const STRETCH_RECORDS: u64 = 64;
/// The index is used after a stretch with less than one wanted record in so many.
const SPARSE_RECORDS: u64 = 8;

pub(super) struct TrailWalk {
    /// The names of the wanted events.
    events: Vec<&'static str>,
    event_key: Finder<'static>,
    /// The ids before the current stretch.
    rest: Range<u64>,
    /// The remaining ids of the current stretch: consecutive ones, and then older runs of them.
    run: Range<u64>,
    runs: Vec<Range<u64>>,
    /// How many more wanted records would show that the current stretch is not sparse.
    missing: u64,
    /// The number of records that the reader is told to expect.
    expected: u64,
}

impl TrailWalk {
    /// Visits at least the records that a report by subject needs, and those with `more` events.
    pub(super) fn new(ids: Range<u64>, more: &[&'static str]) -> TrailWalk {
        TrailWalk {
            events: [&RecordKind::ACCESSES[..], &RecordKind::GAPS, more].concat(),
            event_key: Finder::new(br#""event":""#),
            rest: ids,
            run: 0..0,
            runs: Vec::new(),
            missing: 0,
            expected: u64::MAX,
        }
    }

    /// Prepares the reader for the walk, also after it was used for something else.
    pub(super) fn resume(&self, trail: &mut BlockReader) {
        trail.start(self.expected, true);
    }

    /// The id of the next older record that may be wanted.
    pub(super) fn next(
        &mut self,
        trail: &mut BlockReader,
        check: &dyn Fn() -> Result<(), Error>,
    ) -> Result<Option<u64>, Error> {
        loop {
            check()?;
            if let Some(id) = self.run.next_back() {
                if self.missing > 0 && self.is_wanted(trail.data(id)?) {
                    self.missing -= 1;
                }
                return Ok(Some(id));
            }
            if let Some(run) = self.runs.pop() {
                // The neighbors of a short run are not wanted, so only its own blocks are loaded.
                let is_short = run.end - run.start < STRETCH_RECORDS;
                self.expect(trail, if is_short { 1 } else { u64::MAX });
                self.run = run;
            } else if self.rest.is_empty() {
                return Ok(None);
            } else {
                self.begin_stretch(trail)?;
            }
        }
    }

    fn begin_stretch(&mut self, trail: &mut BlockReader) -> Result<(), Error> {
        let Range { start, end } = self.rest;
        let table = trail.table();
        let mut found = None;
        if self.missing > 0 {
            let filter = AttributeFilter::for_any_text(&self.events);
            found = table.candidates(&filter, start..end, true)?;
        }
        // The index forgets records that expire meanwhile, whereas reading them fails.
        if let Some(found) = found.filter(|_| !table.has_removed(start..end)) {
            for block in found.blocks.iter().rev() {
                let ids = block.first_offset.max(start)..block.end_offset().min(end);
                match self.runs.last_mut() {
                    Some(run) if run.end == ids.start => run.end = ids.end,
                    _ => self.runs.push(ids),
                }
            }
            self.rest.end = if found.rest.is_empty() { start } else { found.rest.end };
        } else {
            self.rest.end = end.saturating_sub(STRETCH_RECORDS).max(start);
            self.run = self.rest.end..end;
            self.expect(trail, u64::MAX);
        }
        debug_assert!(self.rest.end < end, "a stretch has at least one record");
        self.missing = (end - self.rest.end).div_ceil(SPARSE_RECORDS);
        Ok(())
    }

    /// Restarting the reader for each stretch would keep its loads from growing.
    fn expect(&mut self, trail: &mut BlockReader, records: u64) {
        if std::mem::replace(&mut self.expected, records) != records {
            self.resume(trail);
        }
    }

    fn is_wanted(&self, json: &[u8]) -> bool {
        self.event_key.find(json).is_some_and(|at| {
            let event = &json[at + self.event_key.needle().len()..];
            self.events.iter().any(|name| event.starts_with(name.as_bytes()))
        })
    }
}
