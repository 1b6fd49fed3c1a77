//! Proofs of single events (c2sp.org/tlog-proof).
//!
//! The signature covers the tree's root, the root covers a ledger record, the record covers the
//! stream's identity and a chain hash, and the chain hash covers the block.

use std::fmt;

use kimberlite_wire::block::{BlockHeader, BlockView, MAX_BLOCK_BODY_BYTES};
use kimberlite_wire::block::{content_hash, genesis, hide_writer_number};
use kimberlite_wire::codec::{DecodeError, Field, Reader, put_bytes};
use kimberlite_wire::sha256::Hash;
use kimberlite_wire::{Attributes, DataClass, Error};

use crate::checkpoint::{Checkpoint, PROOF_FORMAT, VerifiedCheckpoint, verify_checkpoint};
use crate::disclosure::count_others;
use crate::record::{LedgerEntry, SharedBlock, fields};
use crate::text::{from_base64, hash_lines, invalid, normalize};
use crate::text::{parse_decimal, parse_hash, to_base64};
use crate::{migration, tombstone, tree};

/// The size limit of a proof: the largest block and ledger record in Base64, and a checkpoint.
pub const MAX_PROOF_BYTES: usize = 2 * MAX_BLOCK_BODY_BYTES + (16 << 20);
const EXTRA_MAGIC: [u8; 4] = *b"KMP1";

/// What a later block contributes to the hash chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChainLink {
    /// The block's commit time.
    pub timestamp_ns: u64,
    /// The number of its events.
    pub count: u32,
    /// The content hash in its header.
    pub content: Hash,
}

fields!(ChainLink: timestamp_ns, count, content);

impl From<&BlockHeader> for ChainLink {
    fn from(header: &BlockHeader) -> ChainLink {
        ChainLink {
            timestamp_ns: header.timestamp_ns,
            count: header.count,
            content: header.content,
        }
    }
}

/// The `extra` data of a proof, which connects an event to a ledger record.
#[derive(Clone)]
pub struct EventProof<'a> {
    /// The encoded record: a head at or after the block, or the erasure that last rewrote it.
    pub record: &'a [u8],
    /// The stream's name.
    pub stream_name: &'a str,
    /// The stream's data class.
    pub data_class: DataClass,
    /// The event's offset.
    pub offset: u64,
    /// The chain hash before the block; the genesis hash for the first block.
    pub previous: Hash,
    /// The event's block as readers receive it, with header and padding.
    pub block: &'a [u8],
    /// The following blocks up to and including the head's. Empty for an erasure.
    pub links: Vec<ChainLink>,
}

/// An event whose proof was verified. The signature covers every field.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProvenEvent {
    /// The tenant.
    pub tenant_id: u64,
    /// The stream's id.
    pub stream_id: u64,
    /// The stream's name.
    pub stream_name: String,
    /// The number of the stream's [`DataClass`].
    pub data_class: u8,
    /// The event's offset. Compare it and the stream with what you asked for.
    pub offset: u64,
    /// The commit time, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
    /// Whether a migration supplied the commit time. The database did not observe such a time.
    pub has_supplied_time: bool,
    /// The event's data.
    pub data: Vec<u8>,
    /// The event type.
    pub event_type: Option<String>,
    /// The subject.
    pub subject: Option<String>,
    /// The writer's id for the event.
    pub event_id: Option<String>,
    /// The event time that the writer gave, in nanoseconds since the Unix epoch.
    pub time_ns: Option<i64>,
    /// The metadata, a JSON object.
    pub metadata: Option<String>,
    /// The principal that wrote the event, if the block's hash covers it.
    pub written_by: Option<String>,
    /// The person for whom the writer acted.
    pub acting_for: Option<String>,
    /// The purpose that the writer gave.
    pub purpose: Option<String>,
    /// Whether other events of its block were erased. If so, the proof shows the event as of that
    /// erasure, rather than as of its commit.
    pub rewritten: bool,
    /// The size of the signed checkpoint in the proof.
    pub checkpoint_size: u64,
    /// The number of other events that can be read from the proof.
    pub other_events: u64,
    /// The number of other subjects among them. Each event without a subject counts as one.
    pub other_subjects: u64,
}

impl fmt::Debug for ProvenEvent {
    /// Omits the data and attributes, which must not reach logs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProvenEvent")
            .field("stream_id", &self.stream_id)
            .field("offset", &self.offset)
            .field("rewritten", &self.rewritten)
            .finish_non_exhaustive()
    }
}

/// Verifies a proof offline and returns its event. The key and origin are those of
/// [`verify_checkpoint`].
pub fn verify_proof(proof: &str, public_key: &str, origin: &str) -> Result<ProvenEvent, Error> {
    let text = normalize("proof", proof, MAX_PROOF_BYTES)?;
    let file = ProofFile::parse(&text)?;
    let VerifiedCheckpoint { origin, size, root, .. } =
        verify_checkpoint(file.checkpoint, public_key, origin)?;
    file.check(&Checkpoint { origin, size, root })
}

/// What the issuer of a proof needs to know about it. No signature was checked.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ProofSummary {
    /// The signed checkpoint with which the proof ends.
    pub signed_checkpoint: String,
    /// The event's stream.
    pub stream_id: u64,
    /// The event's data.
    pub data: Vec<u8>,
}

/// Checks that a proof's hashes lead to its checkpoint, but not who signed that.
pub fn inspect_proof(proof: &str) -> Result<ProofSummary, Error> {
    let text = normalize("proof", proof, MAX_PROOF_BYTES)?;
    let file = ProofFile::parse(&text)?;
    let event = file.check(&Checkpoint::parse_unverified(file.checkpoint)?)?;
    Ok(ProofSummary {
        signed_checkpoint: file.checkpoint.to_string(),
        stream_id: event.stream_id,
        data: event.data,
    })
}

struct ProofFile<'a> {
    extra: Vec<u8>,
    index: u64,
    path: Vec<Hash>,
    checkpoint: &'a str,
}

impl<'a> ProofFile<'a> {
    fn parse(text: &'a str) -> Result<ProofFile<'a>, Error> {
        let Some(rest) = text.strip_prefix(PROOF_FORMAT).and_then(|rest| rest.strip_prefix("v1\n"))
        else {
            return Err(match Checkpoint::parse_unverified(text) {
                Ok(_) => invalid("expected a proof, but this is a signed checkpoint"),
                Err(_) => invalid(format!("a proof must begin with the line {PROOF_FORMAT}v1")),
            });
        };
        let (head, checkpoint) = rest
            .split_once("\n\n")
            .ok_or_else(|| invalid("the proof is truncated, or its blank lines were removed"))?;
        let damaged = |line: &str| {
            invalid(format!("the proof's {line} line is damaged, or long lines were wrapped"))
        };
        let mut lines = head.lines();
        let mut field = |name: &str| lines.next()?.strip_prefix(name);
        let extra = field("extra ").and_then(from_base64).ok_or_else(|| damaged("extra"))?;
        let index = field("index ").and_then(parse_decimal).ok_or_else(|| damaged("index"))?;
        let path = lines.map(parse_hash).collect::<Option<_>>().ok_or_else(|| damaged("hash"))?;
        Ok(ProofFile { extra, index, path, checkpoint })
    }

    fn check(&self, checkpoint: &Checkpoint) -> Result<ProvenEvent, Error> {
        let (proof, block) = self.contents()?;
        let leaf = tree::leaf_hash(proof.record);
        if !tree::is_included(&leaf, self.index, checkpoint.size, &checkpoint.root, &self.path) {
            return Err(invalid("the proof's ledger record is not in the signed checkpoint"));
        }
        checkpoint.check_tenant(block.header.tenant_id)?;
        let rewritten = proof.check_block(&block)?;
        let event = proof.event(&block, rewritten, checkpoint.size);
        event.ok_or_else(|| invalid("the proof's block does not contain its offset"))
    }

    fn contents(&self) -> Result<(EventProof<'_>, BlockView<'_>), Error> {
        let proof = EventProof::decode(&self.extra)
            .ok_or_else(|| invalid("the proof's extra line is damaged or has an unknown format"))?;
        match BlockView::parse(proof.block) {
            Ok(Some((block, len))) if len == proof.block.len() && block.writer_number() == 0 => {
                Ok((proof, block))
            }
            _ => Err(invalid("the proof's block is damaged")),
        }
    }
}

impl<'a> EventProof<'a> {
    /// The complete proof, given the record's index and its inclusion proof in a signed checkpoint.
    pub fn to_text(&self, index: u64, inclusion: &[Hash], signed_checkpoint: &str) -> String {
        let mut extra = EXTRA_MAGIC.to_vec();
        put_bytes(&mut extra, self.record);
        put_bytes(&mut extra, self.stream_name.as_bytes());
        self.data_class.number().put(&mut extra);
        self.offset.put(&mut extra);
        self.previous.put(&mut extra);
        self.links.put(&mut extra);
        let block_start = extra.len();
        extra.extend_from_slice(self.block);
        // No hash covers the writer number.
        hide_writer_number(&mut extra[block_start..]);
        // Any event of the block is provable, so only this detects accidental damage to the offset.
        let checksum = content_hash(&extra[..block_start]);
        extra.extend_from_slice(&checksum[..4]);
        let (extra, path) = (to_base64(&extra), hash_lines(inclusion));
        format!("{PROOF_FORMAT}v1\nextra {extra}\nindex {index}\n{path}\n{signed_checkpoint}")
    }

    fn decode(extra: &'a [u8]) -> Option<EventProof<'a>> {
        let (extra, checksum) = extra.split_last_chunk::<4>()?;
        let reader = &mut Reader::new(extra.strip_prefix(&EXTRA_MAGIC)?);
        let proof = EventProof {
            record: reader.take_bytes().ok()?,
            stream_name: std::str::from_utf8(reader.take_bytes().ok()?).ok()?,
            data_class: DataClass::from_number(Field::take(reader).ok()?)?,
            offset: Field::take(reader).ok()?,
            previous: Field::take(reader).ok()?,
            links: Field::take(reader).ok()?,
            block: reader.take(reader.len()).ok()?,
        };
        let before_block = &extra[..extra.len() - proof.block.len()];
        content_hash(before_block).starts_with(checksum).then_some(proof)
    }

    /// Checks that the record covers the block and the stream. Returns whether it is an erasure.
    fn check_block(&self, block: &BlockView<'_>) -> Result<bool, Error> {
        let header = &block.header;
        let BlockHeader { tenant_id, stream_id, first_offset, chain, .. } = *header;
        let stream = (stream_id, genesis(tenant_id, stream_id, self.stream_name, self.data_class));
        let body_hash = content_hash(block.body());
        let record = LedgerEntry::decode(self.record)?;
        let is_covered = match &record {
            LedgerEntry::Head(head) => {
                let last = self.last_header(header);
                (head.stream_id, head.genesis) == stream
                    && body_hash == header.content
                    && (head.chain, head.next_offset) == (last.chain, last.end_offset())
                    && head.timestamp_ns == last.timestamp_ns
            }
            LedgerEntry::Erase(erase) => {
                (erase.stream_id, erase.genesis) == stream
                    && self.links.is_empty()
                    && erase.shared.contains(&SharedBlock { first_offset, chain, body_hash })
            }
            LedgerEntry::Policy(_)
            | LedgerEntry::Restore(_)
            | LedgerEntry::Migration(_)
            | LedgerEntry::Expire(_)
            | LedgerEntry::ExpireRanges(_)
            | LedgerEntry::Delete(_)
            | LedgerEntry::DeletingPolicy(_) => false,
        };
        if !is_covered || header.chain_after(&self.previous) != chain {
            return Err(invalid("the proof's event or stream differs from what was signed"));
        }
        let rewritten = matches!(record, LedgerEntry::Erase(_));
        let survives = || {
            let erased = tombstone::erased_ranges(block);
            erased.is_some_and(|erased| !erased.iter().any(|range| range.contains(&self.offset)))
        };
        if rewritten && !survives() {
            return Err(invalid(format!("the event at offset {} was erased", self.offset)));
        }
        Ok(rewritten)
    }

    /// The chained fields of the last linked block.
    fn last_header(&self, first: &BlockHeader) -> BlockHeader {
        self.links.iter().fold(*first, |previous, &ChainLink { timestamp_ns, count, content }| {
            let first_offset = previous.end_offset();
            let next = BlockHeader { first_offset, timestamp_ns, count, content, ..previous };
            BlockHeader { chain: next.chain_after(&previous.chain), ..next }
        })
    }

    fn event(&self, block: &BlockView<'_>, rewritten: bool, size: u64) -> Option<ProvenEvent> {
        let index = usize::try_from(self.offset.checked_sub(block.header.first_offset)?).ok()?;
        let data = block.event(index)?.to_vec();
        let section = block.attributes();
        let attributes = Attributes::from_stored(|attribute| {
            section.column(attribute).and_then(|mut values| values.nth(index)).unwrap_or_default()
        });
        let writer = section.origin();
        let owned = |text: Option<&str>| text.filter(|text| !text.is_empty()).map(str::to_string);
        let (other_events, other_subjects) = count_others(block, self.offset);
        Some(ProvenEvent {
            tenant_id: block.header.tenant_id,
            stream_id: block.header.stream_id,
            stream_name: self.stream_name.to_string(),
            data_class: self.data_class.number(),
            offset: self.offset,
            timestamp_ns: block.header.timestamp_ns,
            has_supplied_time: migration::is_marked(block) == Some(true),
            data,
            event_type: owned(attributes.event_type),
            subject: owned(attributes.subject),
            event_id: owned(attributes.event_id),
            time_ns: attributes.time_ns,
            metadata: owned(attributes.metadata),
            written_by: owned(writer.map(|writer| writer.written_by)),
            acting_for: owned(writer.map(|writer| writer.acting_for)),
            purpose: owned(writer.map(|writer| writer.purpose)),
            rewritten,
            checkpoint_size: size,
            other_events,
            other_subjects,
        })
    }
}
