//! Searches the footers' attribute lists for the blocks that may hold a type or a subject.

use std::ops::Range;

use kimberlite_wire::Error;

use super::attribute_filter::{AttributeFilter, Candidates};
use super::footer_parts::FooterResult;
use super::segment_index::SegmentIndex;
use crate::format::attribute_list::{ListRef, StreamAttributes, posting};
use crate::format::footer::{BLOCKS_PER_PAGE, FooterId, PageRef, StreamSummary};

/// How many pages of block locations one step covers. That bounds the postings which it reads for
/// a value that nearly every block has.
const PAGES_PER_STEP: usize = 32;

/// One step of a search. `offsets` is not empty.
pub(super) struct AttributeSearch<'a> {
    pub(super) index: &'a SegmentIndex,
    pub(super) stream_id: u64,
    pub(super) filter: &'a AttributeFilter,
    pub(super) offsets: Range<u64>,
    pub(super) backwards: bool,
}

impl AttributeSearch<'_> {
    /// `None` if no indexed segment has the offset at which the step begins.
    pub(super) fn run(&self) -> Result<Option<Candidates>, Error> {
        self.index.with_rebuilds(|| {
            let mut roots = self.index.roots().to_vec();
            if !self.backwards {
                roots.reverse();
            }
            for footer in roots {
                let stream = self.index.stream(footer, self.stream_id)?;
                let holds = |s: &StreamSummary| offsets_of(s).contains(&self.first_offset());
                if let Some(stream) = stream.filter(holds) {
                    return self.in_footer(footer, stream).map(Some);
                }
            }
            Ok(None)
        })
    }

    /// The offset at which the step begins.
    fn first_offset(&self) -> u64 {
        if self.backwards { self.offsets.end - 1 } else { self.offsets.start }
    }

    fn nothing_in(&self, searched: Range<u64>) -> Candidates {
        Candidates::new(Vec::new(), searched, &self.offsets, self.backwards)
    }

    fn in_footer(&self, footer: FooterId, mut stream: StreamSummary) -> FooterResult<Candidates> {
        let is_outdated = footer.level == 0 && stream.attributes == StreamAttributes::Unknown;
        if is_outdated && self.index.add_attribute_list(footer) {
            stream = self.index.stream(footer, self.stream_id)?.ok_or(footer)?;
        }
        if stream.attributes == StreamAttributes::Absent {
            return Ok(self.nothing_in(offsets_of(&stream)));
        }
        let refs = self.index.page_refs(footer, &stream)?;
        let ref_of = |offset: u64| {
            let after = refs.partition_point(|page| page.first_block.first_offset <= offset);
            after.saturating_sub(1)
        };
        let wanted = ref_of(self.offsets.start)..ref_of(self.offsets.end - 1) + 1;
        match footer.level {
            0 => self.in_segment(footer, &stream, &refs, wanted),
            _ => self.in_merged(footer, &stream, &refs, wanted),
        }
    }

    /// Continues in the next footer of the level below that may have a candidate.
    fn in_merged(
        &self,
        footer: FooterId,
        stream: &StreamSummary,
        refs: &[PageRef],
        mut wanted: Range<usize>,
    ) -> FooterResult<Candidates> {
        let children: Vec<FooterId> = footer.children().collect();
        let selected = self.select(footer, stream, 0..children.len() as u32)?;
        let child_of = |at: usize| {
            let mut selected = selected.iter().map(|number| children[*number as usize]);
            selected.find(|child| child.number == refs[at].at)
        };
        let next = match self.backwards {
            false => wanted.find_map(child_of),
            true => wanted.rev().find_map(child_of),
        };
        let Some(child) = next else { return Ok(self.nothing_in(offsets_of(stream))) };
        self.in_footer(child, self.index.stream(child, self.stream_id)?.ok_or(footer)?)
    }

    fn in_segment(
        &self,
        footer: FooterId,
        stream: &StreamSummary,
        refs: &[PageRef],
        mut pages: Range<usize>,
    ) -> FooterResult<Candidates> {
        match self.backwards {
            false => pages.end = pages.end.min(pages.start + PAGES_PER_STEP),
            true => pages.start = pages.start.max(pages.end.saturating_sub(PAGES_PER_STEP)),
        }
        let first_number = |page: usize| (page * BLOCKS_PER_PAGE) as u32;
        let numbers = first_number(pages.start)..first_number(pages.end);
        let selected = self.select(footer, stream, numbers)?;
        let mut blocks = Vec::new();
        let page_of = |number: &u32| *number as usize / BLOCKS_PER_PAGE;
        for numbers in selected.chunk_by(|a, b| page_of(a) == page_of(b)) {
            let page = self.index.blocks(footer, &refs[page_of(&numbers[0])])?;
            // Another stream with the same key may have more blocks than this one.
            blocks.extend(numbers.iter().filter_map(|n| page.get(*n as usize % BLOCKS_PER_PAGE)));
        }
        if self.backwards {
            blocks.reverse();
        }
        let offset_of =
            |page: usize| refs.get(page).map_or(stream.end_offset, |r| r.first_block.first_offset);
        let searched = offset_of(pages.start)..offset_of(pages.end);
        Ok(Candidates::new(blocks, searched, &self.offsets, self.backwards))
    }

    /// Those of `numbers` that the footer's list does not rule out.
    fn select(
        &self,
        footer: FooterId,
        stream: &StreamSummary,
        numbers: Range<u32>,
    ) -> FooterResult<Vec<u32>> {
        match stream.attributes.list() {
            Some(list) => self.select_listed(footer, list, numbers),
            None => Ok(numbers.collect()),
        }
    }

    fn select_listed(
        &self,
        footer: FooterId,
        list: ListRef,
        numbers: Range<u32>,
    ) -> FooterResult<Vec<u32>> {
        let directory = self.index.posting_pages(footer, list)?;
        self.filter.select(self.stream_id, numbers, |key, numbers, found| {
            let wanted = posting(key, numbers.start)..posting(key, numbers.end);
            let after = directory.partition_point(|page| page.first <= wanted.start);
            let pages = directory[after.saturating_sub(1)..].iter();
            for page in pages.take_while(|page| page.first < wanted.end) {
                let postings = self.index.postings(footer, page)?;
                let from = postings.partition_point(|posting| *posting < wanted.start);
                let within = postings[from..].iter().take_while(|posting| **posting < wanted.end);
                found.extend(within.map(|posting| *posting as u32));
            }
            Ok(())
        })
    }
}

fn offsets_of(stream: &StreamSummary) -> Range<u64> {
    stream.first_block.first_offset..stream.end_offset
}
