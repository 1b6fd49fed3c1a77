//! The operation `prove`. It returns the parts of a proof, so that the block, which can be large,
//! is sent under flow control.

use std::ops::Range;
use std::sync::Arc;

use kimberlite_proof::{LedgerEntry, check_disclosure, tree};
use kimberlite_wire::block::{BLOCK_FLAG_ATTRIBUTES, BlockHeader, Hash, content_hash};
use kimberlite_wire::{
    DataClass, Error, ErrorCode, ErrorReason, Operation, ProveRequest, ProveResponse, Response,
};

use super::heads::BLOCKS_PER_HEAD;
use super::ledger_path::{LedgerPath, TenantSigner};
use super::records::covering_head;
use super::tree::{TreeReader, altered};
use crate::audit::Delivery;
use crate::blocks::BlockLoader;
use crate::caller::Caller;
use crate::errors;
use crate::grants::Action;
use crate::permissions;
use crate::queue::Deadline;
use crate::read::{block_payload, stream_access};
use crate::response::{OperationResult, TaggedResponse};
use crate::state::{Catalogue, Ledger, Stream, decode_record, parse_block};

pub(crate) async fn prove(
    path: Arc<LedgerPath>,
    caller: Arc<Caller>,
    request: ProveRequest,
    allows_other_subjects: bool,
    mut deadline: Deadline,
) -> OperationResult {
    let (reads, ProveRequest { stream_id, offset, tree_size }) = (&path.reads, request);
    reads.check(&caller, Operation::Prove)?;
    let stream = readable_stream(&reads.applied.catalogue(), &caller, stream_id)?;
    let signer = path.signer(caller.tenant_id())?;
    let position = reads.applied.position();
    let next_offset = stream.end_at(reads.loader.index(), position)?;
    if offset >= next_offset {
        let detail = format!("offset is {offset}, but stream {stream_id} has {next_offset} events");
        return Err(Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(next_offset));
    }
    stream.check_retained(offset)?;
    if stream.has_removed(offset..offset + 1) {
        let detail = format!("offset {offset} of stream {:?} was erased", stream.identity.name);
        return Err(Error::new(ErrorCode::Removed, detail)
            .with_reason(ErrorReason::EventErased)
            .with_value(stream.first_offset()));
    }
    let ledger = path.ledger(caller.tenant_id()).ok_or_else(|| not_covered(&stream, offset))?;
    let (size, loader) = (path.tree_size(&ledger, tree_size)?, reads.loader.clone());
    let prover = Prover {
        loader,
        ledger,
        stream: stream.clone(),
        offset,
        size,
        position,
        allows_other_subjects,
    };
    let built = reads.on_pool(&caller, move |_| prover.build(signer));
    let (offsets, body) = deadline.bound("the proof", built).await?;
    if stream.identity.data_class == DataClass::Phi {
        // Unlike a read, a proof passes its whole block to the application.
        let delivery = Delivery::exactly(offsets.clone());
        let access = stream_access(&stream, Operation::Prove, delivery);
        let ticket = reads.audit.access(&caller, &access);
        let ticket = deadline.bound("the audit record of a proof", ticket).await?;
        ticket.add(offsets.start, offsets.end);
    }
    let payload = block_payload(reads, stream, offsets);
    Ok(TaggedResponse::streaming(Response::Prove(body), payload))
}

fn readable_stream(catalogue: &Catalogue, caller: &Caller, id: u64) -> Result<Arc<Stream>, Error> {
    let audit = catalogue.audit(caller.tenant_id())?;
    if audit.identity.stream_id == id {
        permissions::check_audit(caller, Operation::Prove)?;
        return Ok(audit.clone());
    }
    permissions::check_streams(catalogue, caller.tenant_id(), caller.role())?;
    permissions::stream(catalogue, caller, Action::Read, id).cloned()
}

/// Builds the proof of one event.
struct Prover {
    loader: BlockLoader,
    ledger: Arc<Ledger>,
    stream: Arc<Stream>,
    offset: u64,
    /// The size of the tree that is signed.
    size: u64,
    position: u64,
    allows_other_subjects: bool,
}

/// The ledger record that vouches for a block, and the encoded headers that connect the two.
struct Anchor {
    index: u64,
    record: LedgerEntry,
    headers: Vec<u8>,
}

impl Prover {
    /// Also returns the offsets of the event's block.
    fn build(&self, signer: TenantSigner) -> Result<(Range<u64>, ProveResponse), Error> {
        let Prover { loader, ledger, stream, .. } = self;
        let block = loader.block_at(stream, self.offset)?;
        let bytes = loader.load_checked(stream, &[block])?;
        let view = parse_block(&bytes)?;
        let previous = match stream.chain_start() {
            (first_offset, chain) if first_offset == block.first_offset => chain,
            (first_offset, _) if first_offset > block.first_offset => {
                return Err(errors::removed_meanwhile(&stream.identity.name));
            }
            _ => loader.header(stream, &loader.block_at(stream, block.first_offset - 1)?)?.chain,
        };
        if view.header.chain_after(&previous) != view.header.chain {
            return Err(self.broken_chain());
        }
        // Records about a block are committed after it.
        let first_index = ledger.stream.end_at(loader.index(), block.index)?;
        let Anchor { index, record, headers } = match content_hash(view.body()) {
            hash if hash == view.header.content => self.head(&view.header, first_index)?,
            hash => self.erasure(&view.header, hash)?,
        };
        // This comes before the audit record, because a rejected proof discloses nothing.
        if !self.allows_other_subjects {
            check_disclosure(&view, self.offset)?;
        }
        let (record, mut hashes) = (record.encode(), TreeReader::new(loader, ledger));
        let mut subtree = |level, index| hashes.subtree(level, index);
        if subtree(0, index)? != tree::leaf_hash(&record) {
            return Err(altered(index));
        }
        let response = ProveResponse {
            inclusion: tree::inclusion_proof(index, self.size, &mut subtree)?,
            checkpoint: signer.sign(self.size, tree::root(self.size, subtree)?),
            record,
            record_index: index,
            stream_name: stream.identity.name.clone(),
            data_class: stream.identity.data_class.number(),
            previous,
            headers,
            position: self.position,
        };
        Ok((block.first_offset..block.end_offset(), response))
    }

    /// Anchors an unchanged block at the nearest head.
    fn head(&self, block: &BlockHeader, first_index: u64) -> Result<Anchor, Error> {
        let Prover { loader, ledger, stream, offset, size, .. } = self;
        let found = covering_head(loader, ledger, (block.stream_id, *offset), first_index..*size)?;
        let (index, head) = found.ok_or_else(|| not_covered(stream, *offset))?;
        let mut following = Vec::new();
        stream.walk(loader.index(), &mut None, block.end_offset(), head.next_offset, |next| {
            following.push(*next);
            following.len() < BLOCKS_PER_HEAD - 1
        })?;
        let (mut chain, mut headers) = (block.chain, Vec::new());
        for next in &following {
            let header = loader.header(stream, next)?;
            chain = header.chain_after(&chain);
            // The caller does not receive these blocks, and a checksum would reveal a short event.
            headers.extend(
                BlockHeader { body_crc: 0, flags: header.flags & BLOCK_FLAG_ATTRIBUTES, ..header }
                    .encode(),
            );
        }
        if chain != head.chain {
            return Err(self.broken_chain());
        }
        Ok(Anchor { index, record: LedgerEntry::Head(head), headers })
    }

    /// Anchors a block whose body no longer matches its hash at the erasure that rewrote it.
    fn erasure(&self, block: &BlockHeader, body_hash: Hash) -> Result<Anchor, Error> {
        let Prover { loader, ledger, stream, offset, .. } = self;
        let recorded = stream.removed().and_then(|r| r.shared.get(&block.first_offset).copied());
        let (index, hash) = recorded.ok_or_else(|| self.broken_chain())?;
        if index >= self.size {
            return Err(not_covered(stream, *offset));
        }
        if hash != body_hash {
            return Err(self.broken_chain());
        }
        let found = loader.find_blocks(&ledger.stream, &mut None, index..index + 1, 0)?;
        let bytes = loader.load_checked(&ledger.stream, &found)?;
        let records = parse_block(&bytes)?;
        let encoded = records.event(index.wrapping_sub(records.header.first_offset) as usize);
        let record = decode_record(index, encoded.ok_or_else(|| altered(index))?)?;
        Ok(Anchor { index, record: record.ok_or_else(|| altered(index))?, headers: Vec::new() })
    }

    fn broken_chain(&self) -> Error {
        let detail = format!(
            "the stored blocks of stream {} near offset {} do not match the ledger; \
             run `kimberlite verify`",
            self.stream.identity.stream_id, self.offset
        );
        Error::new(ErrorCode::Corruption, detail).with_value(self.offset)
    }
}

fn not_covered(stream: &Stream, offset: u64) -> Error {
    let detail = format!(
        "offset {offset} of stream {} has not been signed yet; have an admin or \
         auditor call signed_checkpoint (`kimberlite sign`), then retry",
        stream.identity.stream_id
    );
    Error::new(ErrorCode::OffsetOutOfRange, detail).with_value(stream.head().0)
}
