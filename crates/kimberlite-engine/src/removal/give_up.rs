//! The operation `give_up_block`, the last resort for a damaged block that no copy can repair.
//!
//! If the segment's parity file can repair the damage, that is all it does. Otherwise, an `erase`
//! record under a reserved reference removes the block's events. A block without events needs only
//! its header, so this member then writes that form over the damaged bytes. Readers, compaction and
//! backups see an ordinary erased block, and the other members repair their copies from this one.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_log::offset_set::OffsetSet;
use kimberlite_log::{BlockLocation, Scrubber};
use kimberlite_proof::{Erase, ErasedRange, GIVEN_UP_REFERENCE, Hash, LedgerEntry};
use kimberlite_wire::block::{BLOCK_HEADER_BYTES, BlockHeader, content_hash};
use kimberlite_wire::stored_block::{StoredBlock, without_events};
use kimberlite_wire::{
    Error, ErrorCode, GiveUpBlockRequest, GiveUpBlockResponse, Operation, Response, VerifyResponse,
};
use serde_json::json;

use super::expire_search::header_before;
use super::removal_path::RemovalPath;
use super::rules::Rules;
use super::task::Task;
use crate::blocks::{BlockBatch, BlockLoader, BlockSearch, is_authentic};
use crate::caller::Caller;
use crate::queue::Deadline;
use crate::read::ReadPath;
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{Command, GapMarks, Stream};

pub(crate) async fn give_up_block(
    path: Arc<RemovalPath>,
    caller: Arc<Caller>,
    GiveUpBlockRequest { stream_id, offset, dry_run }: GiveUpBlockRequest,
    deadline: Deadline,
) -> OperationResult {
    let mut task = Task::new(path, caller, deadline);
    task.activity = "giving up the block, which continues if you repeat the call,";
    task.authorize(Operation::GiveUpBlock)?;
    if let Some(response) = repair(&mut task, stream_id, offset, dry_run).await? {
        return Ok(TaggedResponse::new(Response::GiveUpBlock(response)));
    }
    let block = loop {
        let (tenant_id, rules) = (task.tenant_id, task.begin().await?);
        let block = task.run(move |reads| examine(reads, &rules, tenant_id, stream_id, offset));
        let block = block.await?;
        check_members(&mut task, &block).await?;
        if dry_run || block.replacement.is_none() || record(&mut task, &block).await? {
            break block;
        }
    };
    let response = GiveUpBlockResponse {
        first_offset: block.location.first_offset,
        end_offset: block.location.end_offset(),
        events: block.lost_events(),
        position: task.path.reads.applied.position(),
    };
    if let Some(replacement) = block.replacement.filter(|_| !dry_run) {
        replace(task, block.location, replacement).await?;
    }
    Ok(TaggedResponse::new(Response::GiveUpBlock(response)))
}

/// Repairs the block's segment from its parity file, which loses nothing and so needs no rule's
/// consent and no record. `None` if that file cannot repair anything.
async fn repair(
    task: &mut Task,
    stream_id: u64,
    offset: u64,
    dry_run: bool,
) -> Result<Option<GiveUpBlockResponse>, Error> {
    task.begin().await?;
    let (path, tenant_id) = (task.path.clone(), task.tenant_id);
    let repaired = task.run(move |reads| {
        let (_, location) = locate(reads, tenant_id, stream_id, offset)?;
        if !Scrubber::from(&path.log).repair_from_parity(location.segment.into(), dry_run)? {
            return Ok(None);
        }
        Ok(Some(GiveUpBlockResponse {
            first_offset: location.first_offset,
            end_offset: location.end_offset(),
            events: 0,
            position: reads.applied.position(),
        }))
    });
    repaired.await
}

fn locate(
    reads: &ReadPath,
    tenant_id: u64,
    stream_id: u64,
    offset: u64,
) -> Result<(Arc<Stream>, BlockLocation), Error> {
    let stream = reads.applied.catalogue().client_stream(tenant_id, stream_id)?.clone();
    let end = stream.head().0;
    if offset >= end {
        let name = &stream.identity.name;
        return Err(Error::invalid(format!("offset is {offset}, but {name:?} has {end} events")));
    }
    let location = reads.loader.block_at(&stream, offset)?;
    Ok((stream, location))
}

/// A block that may be given up.
struct ExaminedBlock {
    stream: Arc<Stream>,
    location: BlockLocation,
    /// The events that are not removed yet.
    lost: Vec<ErasedRange>,
    /// The chain hash before the block, unless it has expired.
    previous: Hash,
    /// Its stored form without events; `None` if it is intact, and all its events are removed.
    replacement: Option<Vec<u8>>,
}

impl ExaminedBlock {
    fn lost_events(&self) -> u64 {
        self.lost.iter().map(|range| range.end_offset - range.first_offset).sum()
    }
}

fn rejected(stream: &Stream, block: &BlockLocation, code: ErrorCode, reason: &str) -> Error {
    let (offset, name) = (block.first_offset, &stream.identity.name);
    let detail = format!("the block at offset {offset} of {name:?} was not given up: {reason}");
    Error::new(code, detail)
}

fn examine(
    reads: &ReadPath,
    rules: &Rules,
    tenant_id: u64,
    stream_id: u64,
    offset: u64,
) -> Result<ExaminedBlock, Error> {
    let (stream, location) = locate(reads, tenant_id, stream_id, offset)?;
    let loader = &reads.loader;
    let offsets = location.first_offset..location.end_offset();
    let batch = BlockBatch::read(loader, &[location])?;
    let stored = match batch.stored(loader, &stream, (0, &location)) {
        Err(error) if error.code != ErrorCode::Corruption => return Err(error),
        stored => stored.ok(),
    };
    let bytes = batch.bytes_of((0, &location));
    let mut block =
        ExaminedBlock { stream, location, lost: Vec::new(), previous: [0; 32], replacement: None };
    let stream = &*block.stream;
    if offsets.end <= stream.first_offset() {
        if stored.is_none() {
            let erased = without_events(&expected_header(stream, &location, bytes)?);
            block.replacement = Some(StoredBlock::parse(&erased)?.expired());
        }
        return Ok(block);
    }
    block.previous = match stream.chain_start() {
        (first_offset, chain) if first_offset == offsets.start => chain,
        _ => header_before(loader, stream, offsets.start)?.1.chain,
    };
    let mut remaining = OffsetSet::from_iter([offsets.clone()]);
    stream.redacted(offsets).into_iter().for_each(|erased| remaining.remove(erased));
    let is_linked = |header: &BlockHeader| header.chain_after(&block.previous) == header.chain;
    if stored.is_some_and(|stored| is_linked(&stored.header) && is_authentic(stream, &stored)) {
        if remaining.is_empty() {
            return Ok(block);
        }
        let reason = "it is intact; `kimberlite verify` names the damaged blocks";
        return Err(rejected(stream, &location, ErrorCode::InvalidArgument, reason));
    }
    if !remaining.is_empty() {
        check_rules(loader, rules, stream, &location)?;
    }
    let header = recover_header(loader, stream, &location, bytes, &block.previous)?;
    let range = |Range { start, end }| ErasedRange {
        first_offset: start,
        end_offset: end,
        chain: header.chain,
    };
    block.lost = remaining.ranges().map(range).collect();
    block.replacement = Some(without_events(&header));
    Ok(block)
}

/// The damaged bytes cannot show whose events they were, so a hold on a subject protects the block
/// unless the index rules that subject out.
fn check_rules(
    loader: &BlockLoader,
    rules: &Rules,
    stream: &Stream,
    block: &BlockLocation,
) -> Result<(), Error> {
    let retained = |reason| Err(rejected(stream, block, ErrorCode::Retained, reason));
    if rules.kept_from_ns(stream).is_some_and(|from_ns| block.timestamp_ns >= from_ns) {
        return retained("a retention period protects its events");
    }
    if rules.is_held(stream, b"") {
        return retained("a legal hold protects its events; see _holds");
    }
    for held in rules.holds_on(stream.identity.stream_id) {
        let mut search = BlockSearch::new(&held.filter, block.first_offset..block.end_offset());
        while !search.rest.is_empty() {
            if search.step(loader, stream, |_| Ok(Some(())))?.is_some() {
                return retained("it may have events of a subject under a legal hold; see _holds");
            }
        }
    }
    Ok(())
}

/// What the index knows of a block, with the flags and hashes that are stored there.
fn expected_header(
    stream: &Stream,
    block: &BlockLocation,
    bytes: &[u8],
) -> Result<BlockHeader, Error> {
    let too_short = || Error::new(ErrorCode::Internal, "a block is shorter than its header");
    Ok(BlockHeader {
        body_len: block.body_len,
        count: block.count,
        tenant_id: stream.identity.tenant_id,
        stream_id: stream.identity.stream_id,
        first_offset: block.first_offset,
        timestamp_ns: block.timestamp_ns,
        key_id: 0,
        ..BlockHeader::decode_unchecked(bytes.first_chunk().ok_or_else(too_short)?)
    })
}

/// The original header, as the hash chain proves it. Verifiers need its hashes to link the later
/// blocks to the earlier ones. Either hash can be computed again if the rest is intact.
fn recover_header(
    loader: &BlockLoader,
    stream: &Stream,
    block: &BlockLocation,
    bytes: &[u8],
    previous: &Hash,
) -> Result<BlockHeader, Error> {
    let stored = expected_header(stream, block, bytes)?;
    let body = &bytes[BLOCK_HEADER_BYTES..][..block.body_len as usize];
    let is_continued = |chain: &Hash| match stream.head() {
        (end, head) if end == block.end_offset() => head == *chain,
        _ => header_before(loader, stream, block.end_offset() + 1)
            .is_ok_and(|(_, next)| next.chain_after(chain) == next.chain),
    };
    for content in [stored.content, content_hash(body)] {
        let chain = BlockHeader { content, ..stored }.chain_after(previous);
        if chain == stored.chain || is_continued(&chain) {
            return Ok(BlockHeader { content, chain, ..stored });
        }
    }
    let reason = "the damage has also destroyed its hashes, without which no later event could be \
                  verified, and the segment has no parity file that can repair it; repair it from \
                  a copy, or restore a backup";
    Err(rejected(stream, block, ErrorCode::Corruption, reason))
}

/// Fails unless every other member confirms that its copy is damaged too.
async fn check_members(task: &mut Task, block: &ExaminedBlock) -> Result<(), Error> {
    let Some(survey) = task.path.survey.get().filter(|_| !block.lost.is_empty()) else {
        return Ok(());
    };
    let from = VerifyResponse {
        count: block.location.first_offset,
        head: block.previous,
        position: task.path.reads.applied.position(),
        ..VerifyResponse::default()
    };
    let intact = survey.intact_copy(block.stream.identity.stream_id, from);
    let Some(member) = task.deadline.bound(task.activity, intact).await? else { return Ok(()) };
    let reason =
        format!("the member at {member} has it intact, and the others repair it from there");
    Err(rejected(&block.stream, &block.location, ErrorCode::InvalidArgument, &reason))
}

/// Returns `false` if the rules have changed, so that nothing was recorded.
async fn record(task: &mut Task, block: &ExaminedBlock) -> Result<bool, Error> {
    let (identity, events) = (&block.stream.identity, block.lost_events());
    let stream_id = identity.stream_id;
    let mut records = Vec::new();
    if events > 0 {
        records.push(LedgerEntry::Erase(Erase {
            reference: GIVEN_UP_REFERENCE,
            stream_id,
            genesis: identity.genesis(),
            ranges: block.lost.clone(),
            // Nothing shows that the block had a salt.
            unsalted: events,
            ..Erase::default()
        }));
        // The subjects are unknown, so none of their other events can be marked.
        let marks = GapMarks { stream_id, offsets: OffsetSet::default(), searched_end: 0 };
        task.notes.push(Command::MarkGaps { tenant_id: task.tenant_id, marks });
    }
    let audit = json!({
        "event": "block_given_up",
        "stream_id": stream_id,
        "first_offset": block.location.first_offset,
        "end_offset": block.location.end_offset(),
        "events": events,
    });
    Ok(task.record(records, Vec::new(), audit).await?.is_some())
}

/// Replaces the damaged bytes, and lets compaction delete the rest of the events' traces.
async fn replace(mut task: Task, location: BlockLocation, bytes: Vec<u8>) -> Result<(), Error> {
    let path = task.path.clone();
    let replaced = task.run(move |_| {
        path.compactor.replace_damaged(&location, &bytes)?;
        Scrubber::from(&path.log).check(location.segment.into())?;
        path.compactor.request(path.last_removal());
        Ok(())
    });
    replaced.await.map_err(|error| {
        let detail = format!("the block is given up, but repeat the call: {}", error.detail);
        let mut error = error.with_detail(detail);
        error.no_effect = false;
        error
    })?;
    match task.finish().await {
        // Further damage is not this call's failure, and the requests' blockers report it.
        Err(error) if error.code == ErrorCode::Corruption => Ok(()),
        finished => finished,
    }
}
