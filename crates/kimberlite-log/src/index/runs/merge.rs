//! Merges runs into one, in steps, and with one page of each in memory.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::io;
use std::ops::Range;
use std::sync::Arc;

use super::reader::RunReader;
use crate::disk::replacement::Replacement;
use crate::format::file_names;
use crate::format::run::{RunId, RunSource, RunWriter, file_of};
use crate::format::run_key::{COPIES_ID, KeyKind, RunKey, RunPlace};
use crate::format::run_page::postings_of_page;
use crate::index::rebuild::IndexResult;
use crate::index::run_set::{Run, RunRoot};
use crate::index::run_state::{Cursor, Merge, PartComparison};
use crate::index::segment_index::SegmentIndex;

/// How much a step writes and syncs, because a commit may have to wait for it.
const STEP_BYTES: usize = 256 << 10;
/// A part takes about half of a segment, but at most this much.
const MAX_PART_BYTES: u64 = 2 << 20;

impl Cursor {
    /// The place of the next posting from `from` on; `None` at the end.
    fn peek(&mut self, index: &SegmentIndex, from: RunPlace) -> IndexResult<Option<RunPlace>> {
        let reader = RunReader { index, run: &self.run };
        loop {
            while self.postings.pop_if(|posting| posting.place() < from).is_some() {}
            if let Some(posting) = self.postings.last() {
                return Ok(Some(posting.place()));
            }
            let Some(page) = self.pages.find(|page| page.last > from) else {
                let first = reader.root()?.directories.partition_point(|it| it.last <= from);
                let number = self.next_directory.max(first);
                let Some(pages) = reader.read_directory(number)? else { return Ok(None) };
                (self.pages, self.next_directory) = (pages.into_iter(), number + 1);
                continue;
            };
            (self.page, self.copies) = (reader.read(page.part)?, Vec::new());
            let is_patched = |segment: u32| self.patched.binary_search(&segment.into()).is_ok();
            let postings = postings_of_page(&self.page);
            self.postings.extend(postings.filter(|it| !is_patched(it.location.segment)));
            self.postings.reverse();
        }
    }
}

impl Merge {
    /// `patches` ascend. With `field_ids`, the keys of all other fields are dropped.
    pub(super) fn new(
        index: &SegmentIndex,
        source: RunSource,
        (runs, patches): (&[Arc<Run>], &[Arc<Run>]),
        field_ids: Option<Vec<u64>>,
    ) -> IndexResult<Merge> {
        let (mut cursors, mut order, mut bytes) = (Vec::new(), BinaryHeap::new(), 0);
        for run in runs.iter().chain(patches).cloned() {
            bytes += RunReader { index, run: &run }.root()?.bytes();
            let patched = patches.iter().filter(|p| p.id != run.id && run.id.includes(p.id));
            let patched = patched.map(|patch| patch.id.first).collect();
            let (pages, page, copies, postings) = Default::default();
            let mut cursor =
                Cursor { run, patched, next_directory: 0, pages, page, copies, postings };
            let next = cursor.peek(index, RunPlace::default())?;
            order.extend(next.map(|next| Reverse((next, cursors.len()))));
            cursors.push(cursor);
        }
        let first = RunReader { index, run: &runs[0] };
        let previous = Some(first.root()?).filter(|root| runs.len() == 1 && root.is_split());
        let is_declared = |id: &u64| field_ids.as_ref().is_none_or(|ids| ids.contains(id));
        let keeps_fields = first.fields()?.iter().all(|(id, _)| is_declared(id));
        let comparison = previous.filter(|_| keeps_fields).map(PartComparison::new);
        // Earlier releases would not delete parts, and so keep the keys of removed events.
        let segments = source.id.segments().filter_map(|segment| index.summary(segment));
        let part_bytes = segments.map(|it| MAX_PART_BYTES.min(it.end / 2)).max().unwrap_or(0);
        let is_large = source.id.first < source.id.last && bytes > 2 * part_bytes;
        let part_bytes =
            (previous.is_some() || is_large && index.is_exclusive()).then_some(part_bytes);
        let last_file = previous.iter().flat_map(|root| root.files()).max().unwrap_or(0);
        let writer = RunWriter::new(part_bytes.map_or(0, |_| last_file + 1));
        let (file, kept) = (create_file(index)?, Vec::new());
        file.check_space(0, if comparison.is_some() { 0 } else { bytes })?;
        Ok(Merge { source, cursors, order, field_ids, part_bytes, comparison, kept, writer, file })
    }

    /// The runs and patches that it replaces.
    pub(super) fn inputs(&self) -> Vec<RunId> {
        self.cursors.iter().map(|cursor| cursor.run.id).collect()
    }

    /// Returns the number of bytes that it has compared or written, and whether the run is complete.
    pub(super) fn step(&mut self, index: &SegmentIndex) -> IndexResult<(u64, bool)> {
        let first = self.cursors[0].run.clone();
        let previous = RunReader { index, run: &first };
        if let Some(comparison) = &mut self.comparison {
            let (bytes, kept) = comparison.step(index, &self.cursors)?;
            if let Some(kept) = kept {
                let sizes = previous.root()?.file_sizes().zip(&kept);
                self.file.check_space(0, sizes.filter(|it| !it.1).map(|it| it.0).sum())?;
                (self.comparison, self.kept) = (None, kept);
            }
            return Ok((bytes, false));
        }
        while let Some(&Reverse((place, _))) = self.order.peek() {
            let (position, limit) = (self.writer.file_bytes(), self.part_bytes.unwrap_or(u64::MAX));
            // Most keys stay in one part, so that a lookup opens one file.
            let is_full =
                position >= limit && (place.0 != self.writer.key() || position / 2 >= limit);
            let kept = self.kept_from(previous.root()?, place);
            if is_full || !kept.is_empty() {
                let bytes = self.finish_part(index, Some(place.0))?;
                self.keep_parts(previous, kept)?;
                return Ok((bytes, false));
            } else if self.writer.buffered_bytes() >= STEP_BYTES {
                return Ok((self.flush()?, false));
            }
            self.move_posting(index)?;
        }
        let mut bytes = 0;
        if self.part_bytes.is_some() {
            bytes = self.finish_part(index, None)?;
            self.writer.begin_file(0);
        }
        let header = self.writer.finish(&self.source);
        bytes += self.write()?;
        self.file.file().write_at(0, &header)?;
        self.file.file().sync_data()?;
        Ok((bytes, true))
    }

    /// Passes the next posting to the writer.
    fn move_posting(&mut self, index: &SegmentIndex) -> IndexResult<()> {
        let Some(mut first) = self.order.peek_mut() else { return Ok(()) };
        let (cursor, field_ids) = (&mut self.cursors[first.0.1], self.field_ids.as_deref());
        if let Some(posting) = cursor.postings.pop()
            && !field_ids.is_some_and(|ids| posting.key.is_of_other_field(ids))
        {
            let reader = RunReader { index, run: &cursor.run };
            let copy = match field_ids.is_none_or(|ids| ids.contains(&COPIES_ID)) {
                true => reader.copy_of(&posting, &cursor.page, &mut cursor.copies)?,
                false => &[],
            };
            self.writer.push(posting.key, &posting.location, copy);
        }
        match cursor.peek(index, RunPlace::default())? {
            Some(next) => first.0.0 = next,
            None => drop(PeekMut::pop(first)),
        }
        Ok(())
    }

    /// The consecutive unchanged parts that begin with the one of a place.
    fn kept_from(&self, previous: &RunRoot, place: RunPlace) -> Range<usize> {
        let first = if self.kept.is_empty() { 0 } else { previous.part_of(place) };
        first..first + self.kept[first..].iter().take_while(|is_kept| **is_kept).count()
    }

    /// Adds unchanged parts to the result, and continues after them.
    fn keep_parts(&mut self, previous: RunReader<'_>, parts: Range<usize>) -> IndexResult<()> {
        let root = previous.root()?;
        let Some(last) = root.parts[parts.clone()].last() else { return Ok(()) };
        self.writer.keep(&root.directories[root.parts[parts.start].start..last.end]);
        self.order.clear();
        for (number, cursor) in self.cursors.iter_mut().enumerate() {
            let next = cursor.peek(previous.index, root.directories[last.end - 1].last)?;
            self.order.extend(next.map(|next| Reverse((next, number))));
        }
        if let Some(&Reverse(((key, offset), _))) = self.order.peek()
            && key.is(KeyKind::Stream)
        {
            self.writer.resume(key, previous.data_bytes_before(key.minor, offset)?);
        }
        Ok(())
    }

    /// Gives the current part its name, unless it is empty. Returns the bytes that it has written.
    fn finish_part(&mut self, index: &SegmentIndex, next: Option<RunKey>) -> io::Result<u64> {
        self.writer.finish_file(next);
        if self.writer.file_bytes() == 0 {
            return Ok(0);
        }
        let (number, bytes) = (self.writer.file(), self.flush()?);
        // The name is durable before the run's own, which `commit` replaces.
        self.file.rename(&file_names::run_file(self.source.id, number))?;
        index.files.disk().sync_names()?;
        self.file = create_file(index)?;
        self.writer.begin_file(number + 1);
        Ok(bytes)
    }

    fn write(&mut self) -> io::Result<u64> {
        let (at, bytes) = self.writer.take();
        self.file.file().write_at(file_of(at).1, &bytes).map(|()| bytes.len() as u64)
    }

    fn flush(&mut self) -> io::Result<u64> {
        let bytes = self.write()?;
        self.file.file().sync_data().map(|()| bytes)
    }
}

fn create_file(index: &SegmentIndex) -> io::Result<Replacement> {
    Replacement::create(Arc::new(index.files.packing().clone()), file_names::MERGING)
}
