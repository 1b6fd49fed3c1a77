//! The operation `verify`: checks a stream's hash chain from its first retained event, and that
//! the index lists each of its events.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::{BlockLocation, ListingCheck};
use kimberlite_proof::GIVEN_UP_REFERENCE;
use kimberlite_wire::block::{BlockView, ChainVerifier};
use kimberlite_wire::constant::NO_OFFSET;
use kimberlite_wire::stored_block::StoredBlock;
use kimberlite_wire::{
    DataClass, Error, ErrorCode, Operation, Response, VerifyRequest, VerifyResponse, tag,
};

use super::catalogue::visible_stream;
use super::events::stream_access;
use super::log_reads::LogReads;
use super::read_path::ReadPath;
use super::removal_records::visit_removals;
use crate::audit::Delivery;
use crate::blocks::{BlockBatch, BlockLoader, NextPart, is_authentic};
use crate::caller::Caller;
use crate::errors;
use crate::queue::Deadline;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{Ledger, Stream, parse_block};

/// How many bytes are read at a time.
const CHUNK_BYTES: usize = 256 << 10;
/// How many chunks another member's request verifies.
const PART_CHUNKS: usize = 8;

pub(crate) async fn verify(
    (reads, log): (Arc<ReadPath>, Arc<LogReads>),
    caller: Arc<Caller>,
    request: VerifyRequest,
    signs: bool,
    mut deadline: Deadline,
) -> OperationResult {
    reads.check(&caller, Operation::Verify)?;
    let stream = {
        let catalogue = reads.applied.catalogue();
        visible_stream(&catalogue, &caller, request.stream_id, Operation::Verify)?
    };
    let position = reads.applied.position();
    let end_offset = stream.end_at(reads.loader.index(), position)?;
    if stream.identity.data_class == DataClass::Phi {
        let access = stream_access(&stream, Operation::Verify, Delivery::exactly(0..end_offset));
        let ticket = reads.audit.access(&caller, &access);
        let ticket = deadline.bound("the audit record of a verification", ticket).await?;
        ticket.add(0, end_offset);
    }
    let loader = reads.loader.clone();
    let ledger = reads.applied.catalogue().ledger(stream.identity.tenant_id).cloned();
    let migration_end = reads.applied.catalogue().migration_end().filter(|_| !stream.is_internal());
    let checked = reads.scan(&caller, move |may_continue| {
        let checked = check_chain(&stream, &loader, (end_offset, position), may_continue)?;
        let count = |ledger: &Ledger| count_given_up(&stream, &loader, ledger, position);
        let supplied_times = match migration_end.filter(|_| checked.first_bad_offset.is_none()) {
            Some(end) => stream.end_at(loader.index(), end)?,
            None => 0,
        };
        Ok((checked, ledger.as_deref().map_or(Ok(0), count)?, supplied_times))
    });
    let (checked, given_up, supplied_times) = deadline.bound("the verification", checked).await?;
    let found = checked.response(position);
    // Any stream may have had more events behind the damage.
    if let (true, Err(end)) = (found.valid, log.check_end(position)) {
        let detail = format!("the first {} events are intact, but {}", found.count, end.detail);
        return Err(Error::new(end.code, detail).with_value(found.count));
    }
    let mut response = TaggedResponse::new(Response::Verify(found));
    response.tags.set(tag::UNHASHED_WRITERS, checked.unhashed_writers);
    response.tags.set_unless_default(tag::SIGNS, signs);
    response.tags.set_unless_default(tag::GIVEN_UP, given_up);
    response.tags.set_unless_default(tag::SUPPLIED_TIMES, supplied_times);
    Ok(response)
}

/// The number of a stream's events that were given up by a position.
fn count_given_up(
    stream: &Stream,
    loader: &BlockLoader,
    ledger: &Ledger,
    position: u64,
) -> Result<u64, Error> {
    let mut count = 0;
    if stream.removed().is_none_or(|removed| removed.erased.is_empty()) {
        return Ok(count);
    }
    visit_removals(loader, ledger, 0..position + 1, Some(GIVEN_UP_REFERENCE), |removal| {
        for (stream_id, offsets) in removal.ranges() {
            if stream_id == stream.identity.stream_id {
                count += offsets.end - offsets.start;
            }
        }
        true
    })?;
    Ok(count)
}

/// How far a chain was checked.
struct CheckedChain {
    chain: ChainVerifier,
    first_bad_offset: Option<u64>,
    listings: ListingCheck,
    unhashed_writers: u64,
}

impl CheckedChain {
    /// The state must have reached `position`.
    fn new(chain: ChainVerifier, stream: &Stream, loader: &BlockLoader, position: u64) -> Self {
        let listings = ListingCheck::new(loader.index(), stream.identity.stream_id, position);
        CheckedChain { chain, first_bad_offset: None, listings, unhashed_writers: 0 }
    }

    fn response(&self, position: u64) -> VerifyResponse {
        VerifyResponse {
            valid: self.first_bad_offset.is_none(),
            count: self.chain.next_offset(),
            first_bad_offset: self.first_bad_offset.unwrap_or(NO_OFFSET),
            head: *self.chain.head(),
            position,
        }
    }
}

fn check_chain(
    stream: &Stream,
    loader: &BlockLoader,
    (end, position): (u64, u64),
    may_continue: &dyn Fn() -> bool,
) -> Result<CheckedChain, Error> {
    let chain = ChainVerifier::new(stream.identity.genesis(), 0);
    let mut checked = CheckedChain::new(chain, stream, loader, position);
    while !check_part(stream, loader, end, &mut checked)? {
        if !may_continue() {
            return Err(errors::closed());
        }
    }
    checked.listings.flush()?;
    Ok(checked)
}

/// Continues after the events that `from` has counted. Also returns whether it has finished.
pub(crate) fn verify_part(
    stream: &Stream,
    loader: &BlockLoader,
    from: &VerifyResponse,
) -> Result<(VerifyResponse, bool), Error> {
    let head = if from.count == 0 { stream.identity.genesis() } else { from.head };
    let chain = ChainVerifier::new(head, from.count);
    let mut checked = CheckedChain::new(chain, stream, loader, from.position);
    let stream_id = stream.identity.stream_id;
    let part_at = |offset| NextPart { stream_id, position: from.position, offset };
    if let Some(listings) = loader.paused_checks.resume(part_at(from.count)) {
        checked.listings = listings;
    }
    let end = stream.end_at(loader.index(), from.position)?;
    let is_complete = check_part(stream, loader, end, &mut checked)?;
    checked.listings.flush()?;
    let found = checked.response(from.position);
    if !is_complete {
        loader.paused_checks.pause(part_at(found.count), checked.listings);
    }
    Ok((found, is_complete))
}

/// Checks the next chunks; returns whether it has reached `end` or a bad block.
fn check_part(
    stream: &Stream,
    loader: &BlockLoader,
    end: u64,
    checked: &mut CheckedChain,
) -> Result<bool, Error> {
    let mut cached_page = None;
    for _ in 0..PART_CHUNKS {
        stream.check_alive()?;
        let (first_offset, head) = stream.chain_start();
        if first_offset > end {
            return Err(errors::removed_meanwhile(&stream.identity.name));
        }
        if first_offset > checked.chain.next_offset() {
            checked.chain = ChainVerifier::new(head, first_offset);
        }
        let offsets = checked.chain.next_offset()..end;
        let blocks = loader.find_blocks(stream, &mut cached_page, offsets, CHUNK_BYTES)?;
        if blocks.is_empty() {
            return Ok(true);
        }
        checked.first_bad_offset = check_blocks(stream, loader, &blocks, checked)?;
        if checked.first_bad_offset.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Checks these blocks; returns the first offset of the first bad one.
fn check_blocks(
    stream: &Stream,
    loader: &BlockLoader,
    blocks: &[BlockLocation],
    CheckedChain { chain, listings, unhashed_writers, .. }: &mut CheckedChain,
) -> Result<Option<u64>, Error> {
    let (batch, mut at) = (BlockBatch::read(loader, blocks)?, 0);
    for block in blocks {
        // The next chunk continues after an expiry that has overtaken this one.
        if chain.next_offset() < stream.first_offset() {
            return Ok(None);
        }
        let stored = match batch.stored(loader, stream, (at, block)) {
            Err(error) if error.code == ErrorCode::Corruption => {
                return Ok(Some(block.first_offset));
            }
            stored => stored?,
        };
        let erased = stream.redacted(block.first_offset..block.end_offset());
        let unhashed = count_unhashed(&stored, &erased);
        if unhashed.is_none() || !advance(chain, stream, &stored) {
            loader.check_current(stream, block, &stored)?;
            batch.reject(loader, stream, (at, block));
            return Ok(Some(block.first_offset));
        }
        *unhashed_writers += unhashed.filter(|_| !stream.is_internal()).unwrap_or(0);
        // Compaction may have removed the keys of erased events from the index already.
        if erased.is_empty() {
            listings.add(&stored, batch.bytes_of((at, block)), block)?;
        } else {
            let redacted = stored.redacted(&erased)?;
            listings.add(&StoredBlock::parse(&redacted)?, &redacted, block)?;
        }
        at += block.len();
    }
    Ok(None)
}

/// The number of a block's remaining events whose writer its hash does not cover. `None` if it has
/// both a hashed name and a writer's number, which the database never stores together.
fn count_unhashed(block: &StoredBlock<'_>, erased: &[Range<u64>]) -> Option<u64> {
    let count = |view: BlockView<'_>| {
        let is_ambiguous = view.writer_number() != 0 && view.attributes().origin().is_some();
        (!is_ambiguous).then(|| view.unhashed_writers())
    };
    match block.original() {
        Some(original) if erased.is_empty() => count(original),
        _ => count(parse_block(&block.tombstone(erased).ok()?).ok()?),
    }
}

/// Advances the chain if the block continues it.
fn advance(chain: &mut ChainVerifier, stream: &Stream, block: &StoredBlock<'_>) -> bool {
    let header = &block.header;
    let is_next = header.first_offset == chain.next_offset()
        && header.chain_after(chain.head()) == header.chain
        && is_authentic(stream, block);
    if is_next {
        *chain = ChainVerifier::new(header.chain, header.end_offset());
    }
    is_next
}
