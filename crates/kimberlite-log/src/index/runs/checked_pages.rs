//! Reads pages for the checks of the index, which trust nothing but the segments.

use std::sync::atomic::Ordering;

use super::reader::{PageAt, RunReader};
use crate::format::file_names;
use crate::format::run::KEY_END;
use crate::format::run_key::RunKey;
use crate::format::run_page::{RunPosting, copy_ranges_of, keys_in};
use crate::index::rebuild::IndexResult;
use crate::index::segment_index::SegmentIndex;

#[derive(Default)]
pub(crate) struct CheckedPage {
    pub(crate) postings: Vec<RunPosting>,
    pub(crate) copies: Vec<u8>,
}

impl RunReader<'_> {
    /// The postings and copies of a page, which it reads from the file. `None` unless searches can
    /// reach them all: they must ascend, and lie between the page's directory entry and the one
    /// before it.
    pub(crate) fn read_checked(self, at: PageAt) -> IndexResult<Option<CheckedPage>> {
        let before = at.number.checked_sub(1).map(|number| self.page_at(number)).transpose()?;
        let mut reached = before.flatten().map_or((RunKey::default(), KEY_END), |it| it.entry.last);
        let (page, mut is_ordered) = (self.read(at.entry.part)?, true);
        let mut copy_ranges = copy_ranges_of(&page);
        let mut postings = Vec::new();
        for (number, list) in keys_in(&page, RunKey::default()).enumerate() {
            let (key, continues) = (list.key, number == 0 && reached.1 != KEY_END);
            is_ordered &= if continues { key == reached.0 } else { key > reached.0 };
            let earlier = postings.len();
            for (location, copy) in list.zip(&mut copy_ranges) {
                is_ordered &= reached <= (key, location.first_offset)
                    && self.run.id.segments().contains(&location.segment.into());
                reached = (key, location.end_offset());
                postings.push(RunPosting { key, location, copy });
            }
            is_ordered &= postings.len() > earlier;
        }
        let ends_there = [reached, (reached.0, KEY_END)].contains(&at.entry.last);
        let copies = self.copies(&page)?;
        let has_all = postings.last().is_some_and(|last| last.copy.end == copies.len());
        Ok((is_ordered && ends_there && has_all).then_some(CheckedPage { postings, copies }))
    }

    /// Reports that the run contradicts the log, and stops using it.
    pub(crate) fn reject(self) {
        self.index.report_mismatch(&file_names::run(self.run.id));
        self.index.discard_run(self.run.serial);
    }
}

impl SegmentIndex {
    pub(crate) fn report_mismatch(&self, file: &str) {
        self.mismatches.fetch_add(1, Ordering::Relaxed);
        tracing::error!(
            file,
            "a file of the index has valid checksums, but does not agree with the log, so someone \
             may have edited it; it is rebuilt, but earlier reads and erasures may have missed \
             events, and reads may have returned others"
        );
    }
}
