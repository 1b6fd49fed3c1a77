//! Finds the parts of a run that its patches change, so that a removal rewrites only those.
//!
//! For each part, it sums keyed hashes of the patched segments' postings, in the run and in the
//! patches. That needs no knowledge of what was removed, so it cannot miss a key. Events never
//! change, so copies of the same length are equal.

use std::hash::{BuildHasher, RandomState};

use super::reader::RunReader;
use crate::format::run::KEY_END;
use crate::format::run_page::postings_of_page;
use crate::index::rebuild::IndexResult;
use crate::index::run_set::RunRoot;
use crate::index::run_state::{Cursor, PartComparison};
use crate::index::segment_index::SegmentIndex;

/// How much of the run one step reads.
const STEP_BYTES: u64 = 1 << 20;

impl PartComparison {
    pub(super) fn new(root: &RunRoot) -> PartComparison {
        let sums = vec![0; root.parts.len()];
        PartComparison { secret: RandomState::new(), sums, input: 0, next_directory: 0 }
    }

    /// `inputs` are the run and then its patches. Returns the bytes that it has read, and at the end
    /// whether each part can be kept.
    pub(super) fn step(
        &mut self,
        index: &SegmentIndex,
        inputs: &[Cursor],
    ) -> IndexResult<(u64, Option<Vec<bool>>)> {
        let (root, mut bytes) = (RunReader { index, run: &inputs[0].run }.root()?, 0);
        while let Some(Cursor { run, .. }) = inputs.get(self.input) {
            let reader = RunReader { index, run };
            if bytes >= STEP_BYTES {
                return Ok((bytes, None));
            }
            let Some(pages) = reader.read_directory(self.next_directory)? else {
                (self.input, self.next_directory) = (self.input + 1, 0);
                continue;
            };
            for page in pages {
                for posting in postings_of_page(&reader.read(page.part)?) {
                    if inputs[0].patched.binary_search(&posting.location.segment.into()).is_ok() {
                        let (key, copy) = (posting.key, posting.copy.len());
                        let hash = self.secret.hash_one((key, posting.location, copy));
                        let signed = if self.input == 0 { hash.wrapping_neg() } else { hash };
                        let sum = &mut self.sums[root.part_of(posting.place())];
                        *sum = sum.wrapping_add(signed);
                    }
                }
                bytes += u64::from(page.part.len);
            }
            self.next_directory += 1;
        }
        // If a part's last key continues in a changed one, it may now end instead.
        let is_kept = |at: usize| {
            let ends_key = root.directories[root.parts[at].end - 1].last.1 == KEY_END;
            self.sums[at] == 0 && (ends_key || self.sums.get(at + 1) == Some(&0))
        };
        Ok((bytes, Some((0..self.sums.len()).map(is_kept).collect())))
    }
}
