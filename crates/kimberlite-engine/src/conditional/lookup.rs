//! Reads from the log what a write's guards need and the cached tails lack.

use std::collections::HashMap;

use kimberlite_log::{AttributeFilter, BlockLocation, without_waiting};
use kimberlite_wire::block::BlockView;
use kimberlite_wire::{Attribute, Error, ErrorCode};

use crate::blocks::BlockSearch;
use crate::caller::Caller;
use crate::errors;
use crate::queue::{IdGuard, SubjectGuard, WriteGuards};
use crate::read::ReadPath;
use crate::state::{Stream, column_values};

/// How much one step reads, unless a single block is larger.
pub(super) const STEP_BYTES: usize = 256 << 10;
/// One search looks for at most so many ids, because each of its steps looks up all of them.
const MAX_SEARCHED_IDS: usize = 2048;
/// The calling thread takes at most so many steps, for a write with at most so many ids.
const INLINE_STEPS: usize = 4;
const MAX_INLINE_IDS: usize = 32;

/// Finishes a short lookup on the calling thread if it needs only cached data, which takes less
/// time than waking another thread.
pub(crate) fn try_inline(reads: &ReadPath, caller: &Caller, guards: &mut WriteGuards) {
    let id_count: usize = guards.ids.iter().map(|guard| guard.ids.len()).sum();
    if guards.needs_lookup() && id_count <= MAX_INLINE_IDS {
        // A step that fails changes nothing, so the lookup queue repeats it and reports the error.
        without_waiting(|| (0..INLINE_STEPS).try_for_each(|_| step(reads, caller, guards)));
    }
}

/// Does a bounded part of the work, if any remains.
pub(super) fn step(
    reads: &ReadPath,
    caller: &Caller,
    guards: &mut WriteGuards,
) -> Result<(), Error> {
    if let Some(guard) = guards.ids.iter_mut().find(|guard| !guard.unsearched.is_empty()) {
        return search_ids(reads, &*reads.known_stream(caller, guard.stream_id)?, guard);
    }
    match guards.subjects.iter_mut().find(|guard| !guard.unsearched.is_empty()) {
        Some(guard) => search(reads, &*reads.stream(caller, guard.condition.stream_id)?, guard),
        None => Ok(()),
    }
}

/// One step of a search for the retained events that have any of an append's next ids.
fn search_ids(reads: &ReadPath, stream: &Stream, guard: &mut IdGuard) -> Result<(), Error> {
    let offsets = guard.unsearched.start.max(stream.first_offset())..guard.unsearched.end;
    let all = column_values(guard.batch.attributes(), Attribute::EventId, guard.batch.count())?;
    let numbers = guard.searched_ids..all.len().min(guard.searched_ids + MAX_SEARCHED_IDS);
    let ids = &all[numbers.clone()];
    let filter = AttributeFilter::for_event_ids(ids);
    let mut search = BlockSearch::new(&filter, offsets);
    let mut blocks = Vec::new();
    let mut bytes = 0;
    search.step(&reads.cached_loader, stream, |block| {
        blocks.push(*block);
        bytes += block.len();
        Ok((bytes >= STEP_BYTES).then_some(()))
    })?;
    if !blocks.is_empty() {
        let indexes = HashMap::<&[u8], usize>::from_iter(ids.iter().copied().zip(numbers.clone()));
        let mut found = Vec::new();
        visit_blocks(reads, stream, &blocks, |view| {
            let stored = column_values(view.attributes(), Attribute::EventId, view.header.count)?;
            let stored = stored.into_iter().zip(view.header.first_offset..);
            found.extend(stored.filter_map(|(id, offset)| Some((*indexes.get(id)?, offset))));
            Ok(())
        })?;
        guard.found.append(&mut found);
    }
    guard.unsearched.start = search.rest.start;
    if guard.unsearched.is_empty() && numbers.end < all.len() {
        guard.searched_ids = numbers.end;
        guard.unsearched = 0..guard.tail_start;
    }
    Ok(())
}

/// One step of a search for the subject's newest event.
fn search(reads: &ReadPath, stream: &Stream, guard: &mut SubjectGuard) -> Result<(), Error> {
    // The committer rejects a condition that reaches expired events.
    guard.unsearched.start = guard.unsearched.start.max(stream.first_offset());
    let subject = guard.condition.subject.as_bytes();
    let filter = AttributeFilter::new(&[] as &[&[u8]], &[subject]);
    let mut search = BlockSearch::new(&filter, guard.unsearched.clone()).backwards();
    let mut bytes = 0;
    search.step(&reads.loader, stream, |block| {
        visit_blocks(reads, stream, &[*block], |view| {
            let subjects = column_values(view.attributes(), Attribute::Subject, block.count)?;
            let index = subjects.iter().rposition(|value| *value == subject);
            guard.found = index.map(|index| block.first_offset + index as u64);
            Ok(())
        })?;
        bytes += block.len();
        Ok((guard.found.is_some() || bytes >= STEP_BYTES).then_some(()))
    })?;
    guard.unsearched.end = if guard.found.is_some() { 0 } else { search.rest.end };
    Ok(())
}

/// Loads and verifies blocks, and visits them in order.
pub(super) fn visit_blocks(
    reads: &ReadPath,
    stream: &Stream,
    blocks: &[BlockLocation],
    visit: impl FnMut(BlockView<'_>) -> Result<(), Error>,
) -> Result<(), Error> {
    reads.loader.visit(stream, blocks, visit).map(drop).map_err(|error| match error.code {
        ErrorCode::Removed => errors::removed_meanwhile(&stream.identity.name),
        _ => error,
    })
}
