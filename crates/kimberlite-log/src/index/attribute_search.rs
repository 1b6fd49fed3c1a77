//! Searches the runs for the blocks that may pass a filter, and the footers where there is no run.

use std::ops::Range;

use kimberlite_wire::Error;

use super::attribute_filter::{AttributeFilter, Candidates, FilterKeys, select_all};
use super::footer_parts::FooterResult;
use super::rebuild::IndexResult;
use super::runs::reader::{RunReader, prefetch_pages};
use super::runs::search::{RunSearch, overlap};
use super::segment_index::{IndexPart, SegmentIndex};
use crate::disk::waits::read_together;
use crate::format::block_location::BlockLocation;
use crate::format::footer::{BLOCKS_PER_PAGE, FooterId, StreamSummary};
use crate::format::run::KEY_END;
use crate::format::run_key::RunKey;

/// A step enters no further file after this many lookups of a value, or this many blocks.
const LOOKUPS_PER_STEP: usize = 32;
const ENOUGH_BLOCKS: usize = 256;
/// The most values whose pages are read together.
const MAX_PREFETCHED_VALUES: usize = 256;

/// One step of a search. `offsets` is not empty.
pub(super) struct AttributeSearch<'a> {
    pub(super) index: &'a SegmentIndex,
    pub(super) stream_id: u64,
    pub(super) filter: &'a AttributeFilter,
    pub(super) keys: FilterKeys,
    pub(super) offsets: Range<u64>,
    pub(super) backwards: bool,
}

struct SearchProgress {
    blocks: Vec<BlockLocation>,
    rest: Range<u64>,
    lookups: usize,
}

impl AttributeSearch<'_> {
    /// `None` if no indexed segment has the offset at which the step begins.
    pub(super) fn run(&self) -> Result<Option<Candidates>, Error> {
        read_together(|| self.step(), || self.prefetch())
    }

    fn prefetch(&self) {
        let (roots, minor, mut targets) = (self.index.roots(), self.stream_id, Vec::new());
        let from = if self.backwards { self.offsets.end - 1 } else { self.offsets.start };
        for reader in roots.iter().filter_map(|part| part.reader(self.index)) {
            match reader.cached_offsets(minor) {
                Some(offsets) if overlap(&offsets, &self.offsets).is_none() => continue,
                Some(_) => {}
                None => {
                    targets.extend([0, KEY_END].map(|at| (reader, RunKey::of_stream(minor), at)))
                }
            }
            let majors = self.keys.selective.iter().take(MAX_PREFETCHED_VALUES);
            targets.extend(majors.map(|&major| (reader, RunKey { major, minor }, from)));
        }
        prefetch_pages(&targets);
    }

    fn step(&self) -> Result<Option<Candidates>, Error> {
        self.index.with_rebuilds(|| {
            let mut step =
                SearchProgress { blocks: Vec::new(), rest: self.offsets.clone(), lookups: 0 };
            let searched = self.in_roots(&mut step);
            if step.rest == self.offsets {
                return searched.map(|()| None);
            }
            // A damaged file is left to the next step, which may never be needed.
            let edge = if self.backwards { step.rest.end } else { step.rest.start };
            Ok(Some(Candidates::new(step.blocks, edge..edge, &self.offsets, self.backwards)))
        })
    }

    fn in_roots(&self, step: &mut SearchProgress) -> IndexResult<()> {
        let roots = self.index.roots();
        for at in self.in_order(0..roots.len()) {
            let entered = match &roots[roots.len() - 1 - at] {
                IndexPart::Run(run) => self.in_run(RunReader { index: self.index, run }, step)?,
                IndexPart::Footer(footer) => {
                    let stream = self.index.stream(*footer, self.stream_id)?;
                    let stream = stream.filter(|stream| self.is_within(step, &offsets_of(stream)));
                    stream.iter().try_for_each(|stream| self.in_footer(*footer, *stream, step))?;
                    stream.as_ref().map(offsets_of)
                }
            };
            if entered.is_some_and(|offsets| self.is_done(step) || self.is_within(step, &offsets)) {
                break;
            }
        }
        Ok(())
    }

    /// Returns the stream's offsets in the run, if the search has continued there.
    fn in_run(
        &self,
        reader: RunReader<'_>,
        step: &mut SearchProgress,
    ) -> IndexResult<Option<Range<u64>>> {
        let AttributeSearch { stream_id, ref keys, backwards, .. } = *self;
        let all = reader.offsets_of(stream_id)?.filter(|all| self.is_within(step, all));
        if let Some(offsets) = all.as_ref().and_then(|all| overlap(all, &step.rest)) {
            let mut search = RunSearch { reader, stream_id, keys, offsets, backwards };
            step.blocks.append(&mut search.run()?);
            step.lookups += keys.selective.len().max(1);
            self.pass(step, search.offsets);
        }
        Ok(all)
    }

    fn in_order(&self, mut range: Range<usize>) -> impl Iterator<Item = usize> {
        std::iter::from_fn(move || if self.backwards { range.next_back() } else { range.next() })
    }

    /// Whether the search continues at one of these offsets.
    fn is_within(
        &self,
        SearchProgress { rest, .. }: &SearchProgress,
        offsets: &Range<u64>,
    ) -> bool {
        !rest.is_empty()
            && offsets.contains(&if self.backwards { rest.end - 1 } else { rest.start })
    }

    fn is_done(&self, step: &SearchProgress) -> bool {
        // Most backward searches want only the newest event.
        let enough = if self.backwards { 1 } else { ENOUGH_BLOCKS };
        step.rest.is_empty() || step.lookups >= LOOKUPS_PER_STEP || step.blocks.len() >= enough
    }

    fn pass(&self, step: &mut SearchProgress, searched: Range<u64>) {
        match self.backwards {
            false => step.rest.start = step.rest.start.max(searched.end),
            true => step.rest.end = step.rest.end.min(searched.start),
        }
    }

    /// A footer has no attributes, so each of its blocks is a candidate.
    fn in_footer(
        &self,
        footer: FooterId,
        stream: StreamSummary,
        step: &mut SearchProgress,
    ) -> FooterResult<()> {
        step.lookups += self.filter.selective_hashes().len().max(1);
        let refs = self.index.page_refs(footer, &stream)?;
        let ref_of = |offset: u64| match offset {
            _ if offset <= stream.first_block.first_offset => 0,
            _ if offset >= stream.end_offset => refs.len() - 1,
            _ => refs.partition_point(|p| p.first_block.first_offset <= offset).saturating_sub(1),
        };
        let pages = ref_of(step.rest.start)..ref_of(step.rest.end - 1) + 1;
        let first_number = |page: usize| (page * BLOCKS_PER_PAGE) as u32;
        let page_of = |number: &u32| *number as usize / BLOCKS_PER_PAGE;
        let mut numbers = first_number(pages.start)..first_number(pages.end);
        let mut selected = select_all(&mut numbers, self.backwards);
        // Only the first offsets of pages are known, so a step ends between two.
        let pages = (numbers.start as usize).div_ceil(BLOCKS_PER_PAGE)..page_of(&numbers.end);
        selected.retain(|number| pages.contains(&page_of(number)));
        let known = step.blocks.len();
        for numbers in selected.chunk_by(|a, b| page_of(a) == page_of(b)) {
            let page = self.index.blocks(footer, &refs[page_of(&numbers[0])]);
            let page = page.inspect_err(|_| step.blocks.truncate(known))?;
            // The last page may have fewer blocks than numbers.
            step.blocks.extend(
                numbers.iter().map_while(|n| page.get(*n as usize % BLOCKS_PER_PAGE).copied()),
            );
        }
        if self.backwards {
            step.blocks[known..].reverse();
        }
        let offset_of =
            |page: usize| refs.get(page).map_or(stream.end_offset, |r| r.first_block.first_offset);
        self.pass(step, offset_of(pages.start)..offset_of(pages.end));
        Ok(())
    }
}

fn offsets_of(stream: &StreamSummary) -> Range<u64> {
    stream.first_block.first_offset..stream.end_offset
}
