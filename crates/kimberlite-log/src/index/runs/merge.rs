//! Merges runs into one, in steps, and with one page of each in memory.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::sync::Arc;

use super::reader::RunReader;
use crate::disk::replacement::Replacement;
use crate::format::file_names;
use crate::format::run::{RunId, RunSource, RunWriter, keys_in};
use crate::format::run_key::RunKey;
use crate::index::rebuild::IndexResult;
use crate::index::run_set::Run;
use crate::index::run_state::{Cursor, Merge};
use crate::index::segment_index::SegmentIndex;

/// How much a step writes and syncs, because a commit may have to wait for it.
const STEP_BYTES: usize = 256 << 10;

impl Cursor {
    /// The key and offset of the next posting; `None` at the end.
    fn peek(&mut self, index: &SegmentIndex) -> IndexResult<Option<(RunKey, u64)>> {
        let reader = RunReader { index, run: &self.run };
        while self.postings.is_empty() {
            let Some(page) = self.pages.next() else {
                let Some(pages) = reader.read_directory(self.next_directory)? else { break };
                (self.pages, self.next_directory) = (pages.into_iter(), self.next_directory + 1);
                continue;
            };
            for postings in keys_in(&reader.read(page.part)?, RunKey::default()) {
                let key = postings.key;
                let kept =
                    postings.filter(|p| self.patched.binary_search(&p.segment.into()).is_err());
                self.postings.extend(kept.map(|posting| (key, posting)));
            }
            self.postings.reverse();
        }
        Ok(self.postings.last().map(|(key, posting)| (*key, posting.first_offset)))
    }
}

impl Merge {
    /// `patches` ascend. The inputs take `bytes` together. With `field_ids`, the keys of all other
    /// fields are dropped.
    pub(super) fn new(
        index: &SegmentIndex,
        source: RunSource,
        (runs, patches): (&[Arc<Run>], &[Arc<Run>]),
        bytes: u64,
        field_ids: Option<Vec<u64>>,
    ) -> IndexResult<Merge> {
        let (mut cursors, mut order) = (Vec::new(), BinaryHeap::new());
        for run in runs.iter().chain(patches).cloned() {
            let patched = patches.iter().filter(|p| p.id != run.id && run.id.includes(p.id));
            let patched = patched.map(|patch| patch.id.first).collect();
            let (pages, postings) = Default::default();
            let mut cursor = Cursor { run, patched, next_directory: 0, pages, postings };
            order.extend(cursor.peek(index)?.map(|next| Reverse((next, cursors.len()))));
            cursors.push(cursor);
        }
        let disk = Arc::new(index.files.packing().clone());
        let file = Replacement::create(disk, file_names::MERGING)?;
        file.check_space(0, bytes)?;
        Ok(Merge { source, cursors, order, field_ids, writer: RunWriter::new(), file })
    }

    /// The runs and patches that it replaces.
    pub(super) fn inputs(&self) -> Vec<RunId> {
        self.cursors.iter().map(|cursor| cursor.run.id).collect()
    }

    /// Returns the number of bytes that it has written, and whether the file is complete.
    pub(super) fn step(&mut self, index: &SegmentIndex) -> IndexResult<(u64, bool)> {
        while self.writer.buffered_bytes() < STEP_BYTES
            && let Some(mut first) = self.order.peek_mut()
        {
            let cursor = &mut self.cursors[first.0.1];
            if let Some((key, posting)) = cursor.postings.pop()
                && !self.field_ids.as_ref().is_some_and(|ids| key.is_of_other_field(ids))
            {
                self.writer.push(key, &posting);
            }
            match cursor.peek(index)? {
                Some(next) => first.0.0 = next,
                None => drop(PeekMut::pop(first)),
            }
        }
        let header = self.order.is_empty().then(|| self.writer.finish(&self.source));
        let ((at, bytes), file) = (self.writer.take(), self.file.file());
        file.write_at(at, &bytes)?;
        header.iter().try_for_each(|header| file.write_at(0, header))?;
        file.sync_data()?;
        Ok((bytes.len() as u64, header.is_some()))
    }
}
