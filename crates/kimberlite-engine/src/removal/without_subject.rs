//! Counts the events that no erasure by subject can find, because they have no subject.
//!
//! The index lists their offsets, so only the blocks of the newest segments are read.

use std::collections::BTreeMap;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_log::{AttributeFilter, BlockLocation};
use kimberlite_wire::{Attribute, DataClass, Error, ErrorCode};

use super::scope_streams::candidate_streams;
use crate::blocks::{BlockBatch, BlockLoader, BlockSearch};
use crate::read::ReadPath;
use crate::state::{Stream, column_values};

/// Counts the readable events without a subject in the PHI streams of any of the scopes.
///
/// A scope has a stream id, or 0 and a folded prefix, and a position. Each stream is counted up to
/// the highest position of the scopes that include it. If a damaged block would have to be read,
/// all of its events count, because no search can find them either.
pub(crate) fn count_without_subject(
    reads: &ReadPath,
    tenant_id: u64,
    scopes: &[(u64, String, u64)],
    check: &dyn Fn() -> Result<(), Error>,
) -> Result<u64, Error> {
    let filter = AttributeFilter::without_subject();
    let mut positions = BTreeMap::<u64, (Arc<Stream>, u64)>::new();
    for (stream_id, prefix, position) in scopes {
        check()?;
        let streams = match *stream_id {
            0 => candidate_streams(reads, (tenant_id, prefix), &filter, *position)?,
            id => Vec::from_iter(reads.applied.catalogue().client_stream(tenant_id, id).cloned()),
        };
        for stream in streams.into_iter().filter(|it| it.identity.data_class == DataClass::Phi) {
            let (_, highest) = positions.entry(stream.identity.stream_id).or_insert((stream, 0));
            *highest = (*highest).max(*position);
        }
    }
    let mut count = 0;
    for (stream, position) in positions.values() {
        check()?;
        count += count_in_stream(&reads.loader, stream, *position, check)?;
    }
    Ok(count)
}

fn count_in_stream(
    loader: &BlockLoader,
    stream: &Stream,
    position: u64,
    check: &dyn Fn() -> Result<(), Error>,
) -> Result<u64, Error> {
    let index = loader.index();
    let retained =
        stream.first_offset().max(stream.emptied_below())..stream.end_at(index, position)?;
    if retained.is_empty() {
        return Ok(0);
    }
    let readable = stream.readable(retained.clone());
    let (mut count, unlisted) =
        index.count_without_subject(stream.identity.stream_id, &readable)?;
    let filter = AttributeFilter::without_subject();
    let mut next = retained.start;
    while let Some(offsets) = unlisted.within(next..retained.end).next() {
        check()?;
        let mut search = BlockSearch::new(&filter, offsets);
        search.step(loader, stream, |block| {
            count += count_in_block(loader, stream, block, &unlisted)?;
            Ok(None::<()>)
        })?;
        // The last block may reach into the next range, and has been counted as a whole.
        next = search.rest.start.min(retained.end);
    }
    Ok(count)
}

/// Counts only the events at the wanted offsets.
fn count_in_block(
    loader: &BlockLoader,
    stream: &Stream,
    block: &BlockLocation,
    wanted: &OffsetSet,
) -> Result<u64, Error> {
    let offsets = block.first_offset..block.end_offset();
    let counted = BlockBatch::read(loader, &[*block]).and_then(|batch| {
        let mut tombstone = Vec::new();
        let view = batch.visible(loader, stream, (0, block), &mut tombstone)?;
        let subjects = column_values(view.attributes(), Attribute::Subject, block.count)?;
        let events = offsets.clone().zip(subjects);
        let found =
            events.filter(|(offset, subject)| subject.is_empty() && wanted.contains(*offset));
        Ok(found.count() as u64)
    });
    match counted {
        Err(error) if error.code == ErrorCode::Corruption => {
            Ok(wanted.within(offsets).map(|range| range.end - range.start).sum())
        }
        counted => counted,
    }
}
