//! The records of a tenant's ledger. Each has exactly one encoding, which is a leaf of the tree.

use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::sha256::Hash;
use kimberlite_wire::{Error, ErrorCode};

use crate::text::{digest, invalid};

const HEAD: u8 = 1;
const POLICY: u8 = 2;
const ERASE: u8 = 3;
const RESTORE: u8 = 4;

/// One record of a ledger.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LedgerRecord {
    /// A point on a stream's hash chain.
    Head(Head),
    /// A retention policy.
    Policy(Policy),
    /// An erasure in one stream.
    Erase(Erase),
    /// A restore from a backup.
    Restore(Restore),
}

/// The state of a stream's hash chain after one block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// The stream.
    pub stream_id: u64,
    /// The start of the chain, which covers the tenant and the stream's name and data class.
    pub genesis: Hash,
    /// The offset after the block's last event.
    pub next_offset: u64,
    /// The block's commit time, in nanoseconds since the Unix epoch.
    pub timestamp_ns: u64,
    /// The chain hash after the block.
    pub chain: Hash,
}

/// A retention policy. It replaces the previous policy of its scope.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Policy {
    /// The stream, or 0 if the scope is a prefix.
    pub stream_id: u64,
    /// A prefix of stream names, ignoring ASCII case. The empty prefix selects the whole tenant.
    pub prefix: String,
    /// How long events are protected from removal after their commit.
    pub keep_for_ms: u64,
    /// Whether `keep_for_ms` can only increase from now on.
    pub locked: bool,
    /// Whether events of different subjects may share a block.
    pub pack_blocks: bool,
}

/// The events that one erasure removed from one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Erase {
    /// The [`reference_hash`] of the request's reference.
    pub reference: Hash,
    /// The stream.
    pub stream_id: u64,
    /// See [`Head::genesis`].
    pub genesis: Hash,
    /// Non-empty, disjoint ranges in ascending order.
    pub ranges: Vec<ErasedRange>,
    /// The affected blocks that still contain other events, in ascending order.
    pub shared: Vec<SharedBlock>,
}

/// Consecutive erased events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErasedRange {
    /// The first erased offset.
    pub first_offset: u64,
    /// The offset after the last erased event.
    pub end_offset: u64,
    /// The chain hash of the block that contains the last erased event.
    pub chain: Hash,
}

/// A block that an erasure rewrote, so that its content hash no longer matches its body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedBlock {
    /// The block's first offset.
    pub first_offset: u64,
    /// The block's unchanged chain hash.
    pub chain: Hash,
    /// SHA-256 of the new body, as readers receive it.
    pub body_hash: Hash,
}

/// States that the ledger continues that of another log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restore {
    /// The id of the log that was backed up.
    pub previous_log_id: [u8; 16],
    /// How many records were restored.
    pub tree_size: u64,
}

/// Identifies an erasure request in the ledger, which every role can read.
pub fn reference_hash(reference: &str) -> Hash {
    digest(&[b"kmb-reference-1", reference.as_bytes()])
}

/// Encodes a struct as its fields, in the order given.
macro_rules! fields {
    ($name:ident: $($field:ident),+) => {
        impl Field for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $(self.$field.put(out);)+
            }

            fn take(reader: &mut Reader<'_>) -> Result<$name, DecodeError> {
                Ok($name { $($field: Field::take(reader)?),+ })
            }
        }
    };
}
pub(crate) use fields;

fields!(Head: stream_id, genesis, next_offset, timestamp_ns, chain);
fields!(Policy: stream_id, prefix, keep_for_ms, locked, pack_blocks);
fields!(Erase: reference, stream_id, genesis, ranges, shared);
fields!(ErasedRange: first_offset, end_offset, chain);
fields!(SharedBlock: first_offset, chain, body_hash);
fields!(Restore: previous_log_id, tree_size);

impl LedgerRecord {
    /// The canonical encoding.
    pub fn encode(&self) -> Vec<u8> {
        fn tagged(tag: u8, record: &impl Field) -> Vec<u8> {
            let mut out = Vec::with_capacity(96);
            out.push(tag);
            record.put(&mut out);
            out
        }
        match self {
            LedgerRecord::Head(head) => tagged(HEAD, head),
            LedgerRecord::Policy(policy) => tagged(POLICY, policy),
            LedgerRecord::Erase(erase) => tagged(ERASE, erase),
            LedgerRecord::Restore(restore) => tagged(RESTORE, restore),
        }
    }

    /// Accepts only the canonical encoding. An unknown record type could describe a removal, so it
    /// fails with VERSION_MISMATCH instead of being skipped.
    pub fn decode(bytes: &[u8]) -> Result<LedgerRecord, Error> {
        let malformed = || invalid("a ledger record is malformed");
        let (tag, body) = bytes.split_first().ok_or_else(malformed)?;
        let reader = &mut Reader::new(body);
        let record = match *tag {
            HEAD => Field::take(reader).map(LedgerRecord::Head),
            POLICY => Field::take(reader).map(LedgerRecord::Policy),
            ERASE => Field::take(reader).map(LedgerRecord::Erase),
            RESTORE => Field::take(reader).map(LedgerRecord::Restore),
            _ => {
                let detail = format!("ledger record type {tag} is unknown; upgrade Kimberlite");
                return Err(Error::new(ErrorCode::VersionMismatch, detail));
            }
        };
        record.ok().filter(|record| reader.is_empty() && record.is_valid()).ok_or_else(malformed)
    }

    fn is_valid(&self) -> bool {
        match self {
            LedgerRecord::Head(_) | LedgerRecord::Restore(_) => true,
            LedgerRecord::Policy(policy) => policy.stream_id == 0 || policy.prefix.is_empty(),
            LedgerRecord::Erase(Erase { ranges, shared, .. }) => {
                ranges.iter().all(|range| range.first_offset < range.end_offset)
                    && ranges.is_sorted_by(|a, b| a.end_offset <= b.first_offset)
                    && shared.is_sorted_by(|a, b| a.first_offset < b.first_offset)
            }
        }
    }
}
