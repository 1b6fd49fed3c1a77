//! Finds the owners of an append's values before it goes to the committer.
//!
//! The field's index finds the newest event with a value. If another subject has written it, that
//! subject's index shows whether a later event has replaced the value. A new value thus costs one
//! lookup, and reads no event.

use std::collections::HashMap;
use std::sync::Arc;

use kimberlite_log::{AttributeFilter, IndexedField, without_waiting};
use kimberlite_sql::execution::field_keys::FieldPath;
use kimberlite_wire::Error;

use super::events::StreamReader;
use crate::blocks::{BlockSearch, missing_block};
use crate::permissions;
use crate::queue::{
    ClaimPin, OwnerCandidate, OwnerSearch, StreamEvents, UniqueGuard, WriteOperation,
};
use crate::read::ReadPath;
use crate::sql::IndexedPath;
use crate::state::{Claim, ClaimedValue, FieldIndex, Stream};
use crate::sync::lock;

/// How much one step reads, unless a single block is larger.
const STEP_BYTES: usize = 256 << 10;
/// One search looks for at most so many values, because each of its steps looks up all of them.
const MAX_SEARCHED_VALUES: usize = 2_048;
/// The calling thread takes at most so many steps, for a write with at most so many values.
const INLINE_STEPS: usize = 4;
const MAX_INLINE_VALUES: usize = 32;

/// Gives each append of a write a guard for every unique index that it has none for yet. A short
/// lookup that needs only cached data is finished at once.
#[inline]
pub(crate) fn add_guards(reads: &ReadPath, operation: &mut WriteOperation) -> Result<(), Error> {
    if !reads.applied.has_unique_indexes() {
        return Ok(());
    }
    let Some((request, appends)) = operation.appends_mut() else { return Ok(()) };
    let mut value_count = 0;
    for append in appends {
        let catalogue = reads.applied.catalogue();
        let caller = &request.caller;
        let is_own = |stream: &&Arc<Stream>| stream.identity.tenant_id == caller.tenant_id();
        let Some(stream) = catalogue.stream(append.stream_id).filter(is_own) else { continue };
        let mut indexes = catalogue.unique_indexes_of(stream);
        indexes.retain(|index| append.unique.iter().all(|guard| guard.index.id != index.id));
        // The committer rejects the write, but a lookup must not search a stream without a grant.
        if indexes.is_empty()
            || permissions::check_write(&catalogue, caller, [append.stream_id], []).is_err()
        {
            continue;
        }
        let stream = stream.clone();
        drop(catalogue);
        for index in indexes {
            let guard = new_guard(reads, &stream, index, append)?;
            value_count += guard.search.as_ref().map_or(0, |search| search.queued.len());
            append.unique.push(guard);
        }
    }
    if (1..=MAX_INLINE_VALUES).contains(&value_count) {
        // A step that fails has lost nothing, so the lookup queue repeats it and reports the error.
        without_waiting(|| (0..INLINE_STEPS).try_for_each(|_| step(reads, operation)));
    }
    Ok(())
}

fn new_guard(
    reads: &ReadPath,
    stream: &Arc<Stream>,
    index: Arc<FieldIndex>,
    append: &StreamEvents,
) -> Result<UniqueGuard, Error> {
    let claims = Claim::of_append(&FieldPath::new(&index.path), append.events.batches())?;
    let mut first_claims = HashMap::new();
    for claim in &claims {
        if let Some(value) = claim.hash() {
            first_claims.entry(value).or_insert(*claim);
        }
    }
    if first_claims.is_empty() {
        return Ok(UniqueGuard { index, claims, search: None });
    }
    retire_first_owners(reads, stream, &index);
    let (pin, known) = ClaimPin::new(&reads.applied, stream, &index);
    let mut queued = Vec::new();
    if known.is_none() {
        queued.extend(first_claims.into_values());
        // The order of a hash map differs from run to run.
        queued.sort_unstable_by_key(|claim| claim.offset);
    }
    let search = OwnerSearch {
        pin,
        queued,
        wanted: HashMap::new(),
        unsearched: 0..0,
        candidates: Vec::new(),
        owners: known.unwrap_or_default(),
    };
    Ok(UniqueGuard { index, claims, search: Some(search) })
}

/// Frees the owners that the creation of an index has left, once the log's index replaces them.
fn retire_first_owners(reads: &ReadPath, stream: &Stream, index: &Arc<FieldIndex>) {
    let stream_id = stream.identity.stream_id;
    let tails = &reads.applied.tails;
    let is_old =
        lock(tails).claims.first_owners(stream_id, index).is_some_and(|it| it.may_retire());
    if is_old && reads.loader.index().has_field(indexed_path(reads, stream, index).id()) {
        lock(tails).claims.retire_first_owners(stream_id, Some(&index.path));
    }
}

fn indexed_path(reads: &ReadPath, stream: &Stream, index: &Arc<FieldIndex>) -> Arc<IndexedPath> {
    IndexedPath::new(Arc::downgrade(&reads.applied), stream.identity.tenant_id, index)
}

fn unfinished(operation: &mut WriteOperation) -> Option<(&Arc<FieldIndex>, &mut OwnerSearch)> {
    let mut guards = operation.appends_mut()?.1.iter_mut().flat_map(|append| &mut append.unique);
    guards.find_map(|UniqueGuard { index, search, .. }| {
        search.as_mut().filter(|search| !search.is_done()).map(|search| (&*index, search))
    })
}

/// Whether the log must be read before the committer can check a write's values.
#[inline]
pub(crate) fn needs_lookup(operation: &mut WriteOperation) -> bool {
    unfinished(operation).is_some()
}

/// Does a bounded part of the work, if any remains.
pub(crate) fn step(reads: &ReadPath, operation: &mut WriteOperation) -> Result<(), Error> {
    let Some((index, search)) = unfinished(operation) else { return Ok(()) };
    if !search.candidates.is_empty() {
        return verify_candidate(reads, index, search);
    }
    if search.wanted.is_empty() {
        let next = search.queued.split_off(search.queued.len().saturating_sub(MAX_SEARCHED_VALUES));
        search.wanted.extend(next.into_iter().filter_map(|claim| Some((claim.hash()?, claim))));
        search.unsearched = 0..search.pin.start;
    }
    find_candidates(reads, index, search)?;
    if search.unsearched.is_empty() {
        search.wanted.clear();
    }
    Ok(())
}

/// One step of a backward search for the events with the wanted values.
fn find_candidates(
    reads: &ReadPath,
    index: &Arc<FieldIndex>,
    search: &mut OwnerSearch,
) -> Result<(), Error> {
    let stream = search.pin.stream.clone();
    let reader = StreamReader { loader: &reads.cached_loader, stream: &stream };
    let keys = search.wanted.values().filter_map(|claim| match claim.value {
        ClaimedValue::Value(_, key) => Some(key),
        ClaimedValue::Null | ClaimedValue::Invalid(_) => None,
    });
    let filter = AttributeFilter::for_field(indexed_path(reads, &stream, index), keys.collect());
    search.unsearched.start = search.unsearched.start.max(stream.first_offset());
    let sources = (reader.loader.index(), reader.loader.cache.as_deref());
    let found = stream.candidates(sources, &filter, search.unsearched.clone(), true)?;
    let path = FieldPath::new(&index.path);
    let mut page = None;
    let mut bytes = 0;
    // These are ranges of events. Where the index is not built yet, one covers many blocks.
    for events in &found.blocks {
        let start = events.first_offset.max(search.unsearched.start);
        loop {
            let end = events.end_offset().min(search.unsearched.end);
            let Some(last) = stream.last_retained(start..end).next_back() else { break };
            if bytes >= STEP_BYTES || search.wanted.is_empty() {
                return Ok(());
            }
            let blocks = reader.loader.find_blocks_back(&stream, &mut page, last, 0)?;
            let block = *blocks.first().ok_or_else(|| missing_block(&stream, last))?;
            let mut matches = Vec::new();
            reader.visit(&[block], &search.unsearched, &mut |offset, subject, data| {
                let claim = Claim::of(&path, offset, subject, data);
                if let Some(claim) = claim
                    && claim.hash().is_some_and(|value| search.wanted.contains_key(&value))
                {
                    matches.push((claim, subject.to_vec()));
                }
            })?;
            for (claim, subject) in matches.into_iter().rev() {
                add_candidate(index, search, &claim, subject);
            }
            search.unsearched.end = block.first_offset;
            bytes += block.len();
        }
    }
    search.unsearched.end = search.unsearched.end.min(found.rest.end);
    Ok(())
}

/// Notes the newest event that has a wanted value and was not seen yet.
fn add_candidate(index: &FieldIndex, search: &mut OwnerSearch, claim: &Claim, subject: Vec<u8>) {
    let Some(value) = claim.hash() else { return };
    let Some(wanted) = search.wanted.get(&value) else { return };
    let stream_id = search.pin.stream.identity.stream_id;
    if wanted.subject != claim.subject && !index.is_released(stream_id, claim.offset) {
        let unsearched = claim.offset + 1..search.pin.start;
        search.candidates.push(OwnerCandidate { value, owner: claim.owner(), subject, unsearched });
    }
    // Before the index, a subject could take a value and give it up while another one had it.
    if index.has_checked(stream_id, claim.offset) {
        search.wanted.remove(&value);
    }
}

/// One step of a search for the event that has replaced a candidate's value.
fn verify_candidate(
    reads: &ReadPath,
    index: &FieldIndex,
    search: &mut OwnerSearch,
) -> Result<(), Error> {
    let Some(candidate) = search.candidates.last_mut() else { return Ok(()) };
    let reader = StreamReader { loader: &reads.cached_loader, stream: &search.pin.stream };
    let path = FieldPath::new(&index.path);
    let filter = AttributeFilter::new(&[""; 0], &[&candidate.subject]);
    candidate.unsearched.start = candidate.unsearched.start.max(reader.stream.first_offset());
    let mut blocks = BlockSearch::new(&filter, candidate.unsearched.clone());
    let mut is_replaced = false;
    let mut bytes = 0;
    blocks.step(reader.loader, reader.stream, |block| {
        reader.visit(&[*block], &candidate.unsearched, &mut |offset, subject, data| {
            is_replaced |=
                subject == candidate.subject && Claim::of(&path, offset, subject, data).is_some();
        })?;
        bytes += block.len();
        Ok((is_replaced || bytes >= STEP_BYTES).then_some(()))
    })?;
    candidate.unsearched.start = blocks.rest.start;
    if !is_replaced && !has_lost_value(reads, reader.stream, index, candidate.owner.offset) {
        if !candidate.unsearched.is_empty() {
            return Ok(());
        }
        Arc::make_mut(&mut search.owners).insert(candidate.value, candidate.owner);
        search.wanted.remove(&candidate.value);
    }
    search.candidates.pop();
    Ok(())
}

/// Whether a removal during the lookup has taken an event, or the one that had replaced its value.
/// Such a candidate must not hide the owner, whose event may be older.
fn has_lost_value(reads: &ReadPath, stream: &Stream, index: &FieldIndex, offset: u64) -> bool {
    let stream_id = stream.identity.stream_id;
    let current = reads.applied.catalogue().unique_indexes_of(stream);
    stream.has_removed(offset..offset + 1)
        || current.iter().any(|it| it.id == index.id && it.is_released(stream_id, offset))
}
