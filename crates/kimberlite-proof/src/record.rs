//! The records of a tenant's ledger. Each has exactly one encoding, which is a leaf of the tree.

use kimberlite_wire::block::BlockHeader;
use kimberlite_wire::codec::{DecodeError, Field, Reader};
use kimberlite_wire::sha256::Hash;
use kimberlite_wire::{DataClass, Error, ErrorCode};

use crate::text::{digest, invalid};

const HEAD: u8 = 1;
const POLICY: u8 = 2;
const ERASE: u8 = 3;
const RESTORE: u8 = 4;
const EXPIRE: u8 = 5;
const DELETE: u8 = 6;
const DELETING_POLICY: u8 = 7;
pub(crate) const MOVE: u8 = 8;
const MIGRATION: u8 = 9;
const EXPIRE_RANGES: u8 = 10;

/// One record of a ledger, other than a [`Move`](crate::Move).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LedgerEntry {
    /// A point on a stream's hash chain.
    Head(Head),
    /// A retention policy.
    Policy(Policy),
    /// An erasure in one stream.
    Erase(Erase),
    /// A restore from a backup.
    Restore(Restore),
    /// The end of the migration that built the database.
    Migration(Migration),
    /// An expiry in one stream.
    Expire(Expire),
    /// The deletion of a stream.
    Delete(Deletion),
    /// A retention policy that also deletes the streams that it has emptied.
    DeletingPolicy(Policy),
    /// An expiry in one stream, around events that stay or have stayed.
    ExpireRanges(ExpireRanges),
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
    /// How long after their commit events expire; 0 for never.
    pub expire_after_ms: u64,
    /// Whether a stream's events expire only when all of them are due.
    pub whole_stream: bool,
}

/// The events that one erasure removed from one stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Erase {
    /// The [`reference_hash`] of the request's reference, or [`GIVEN_UP_REFERENCE`].
    pub reference: Hash,
    /// The stream.
    pub stream_id: u64,
    /// See [`Head::genesis`].
    pub genesis: Hash,
    /// Non-empty, disjoint ranges in ascending order.
    pub ranges: Vec<ErasedRange>,
    /// The affected blocks that still contain other events, in ascending order.
    pub shared: Vec<SharedBlock>,
    /// The number of events that remain in those blocks. In a closing record, the number of
    /// matching events that a hold or retention period protected.
    pub survivors: u64,
    /// The number of erased events whose blocks had no salt.
    pub unsalted: u64,
}

/// The reference of the erase records for damaged blocks that were given up. No request has it,
/// because nobody can find a string with this hash.
pub const GIVEN_UP_REFERENCE: Hash = [0xff; 32];

impl Erase {
    /// Whether its events were lost to damage. Such a record belongs to no erasure request.
    pub fn is_given_up(&self) -> bool {
        self.reference == GIVEN_UP_REFERENCE
    }

    /// Whether it only states that a request is complete. Its stream is then the request's, or 0.
    pub fn is_closing(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Whether it erases the subjects that its request had stored, instead of a client's events.
    #[doc(hidden)]
    pub fn is_of_requests(&self, tenant_id: u64) -> bool {
        let (stream_id, class) = (self.stream_id, kimberlite_wire::DataClass::NonPhi);
        self.genesis
            == kimberlite_wire::block::genesis(tenant_id, stream_id, REQUESTS_STREAM, class)
    }
}

/// The name of the stream in which the database stores the subjects of open erasure requests.
#[doc(hidden)]
pub const REQUESTS_STREAM: &str = "_requests";

/// The oldest blocks of a stream have expired. The record has the chain inputs of the last one.
/// For a deleted tenant, `genesis` and `previous` are zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expire {
    /// The stream.
    pub stream_id: u64,
    /// See [`Head::genesis`].
    pub genesis: Hash,
    /// The first offset that had not expired before.
    pub first_offset: u64,
    /// The first retained offset.
    pub end_offset: u64,
    /// The chain hash after the last expired block.
    pub chain: Hash,
    /// The chain hash before that block.
    pub previous: Hash,
    /// The block's commit time.
    pub timestamp_ns: u64,
    /// The block's number of events.
    pub count: u32,
    /// The block's content hash.
    pub content: Hash,
}

impl Expire {
    /// The record for the events from `first_offset` to the end of a block.
    pub fn new(genesis: Hash, first_offset: u64, previous: Hash, last: &BlockHeader) -> Expire {
        let BlockHeader { stream_id, chain, timestamp_ns, count, content, .. } = *last;
        let end_offset = last.end_offset();
        Expire {
            stream_id,
            genesis,
            first_offset,
            end_offset,
            chain,
            previous,
            timestamp_ns,
            count,
            content,
        }
    }

    fn is_valid(&self) -> bool {
        (1..=self.end_offset.saturating_sub(self.first_offset)).contains(&u64::from(self.count))
    }

    /// Whether the chain inputs produce the chain hash, which then vouches for the commit time.
    pub fn is_consistent(&self, tenant_id: u64) -> bool {
        let Expire { stream_id, chain, timestamp_ns, count, content, .. } = *self;
        let first_offset = self.end_offset.saturating_sub(count.into());
        let last = BlockHeader {
            flags: 0,
            body_len: 0,
            body_crc: 0,
            key_id: 0,
            count,
            tenant_id,
            stream_id,
            first_offset,
            timestamp_ns,
            content,
            chain,
        };
        last.chain_after(&self.previous) == chain
    }
}

/// Blocks have expired that need not be a stream's oldest. Those after a retained event keep their
/// hashes, through which that event's chain still reaches a head.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExpireRanges {
    /// The stream.
    pub stream_id: u64,
    /// See [`Head::genesis`].
    pub genesis: Hash,
    /// The events that had not expired before: whole blocks, as disjoint ranges in ascending order.
    pub ranges: Vec<ErasedRange>,
    /// Set if the stream's first retained offset advances. This record or an earlier one has the
    /// events that it passes among its ranges.
    pub prefix: Option<Expire>,
}

/// All that remains of a deleted stream. Earlier records have expired all of its events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deletion {
    /// The stream.
    pub stream_id: u64,
    /// Its name, which selects the policies that applied to it.
    pub name: String,
    /// The number of its data class.
    pub data_class: u8,
    /// The position of its creation.
    pub created_position: u64,
    /// The position of its last event; 0 if it had none.
    pub last_position: u64,
    /// The offset after its last event.
    pub next_offset: u64,
    /// The hash at the end of its chain.
    pub chain: Hash,
}

impl Deletion {
    /// The data class. Decoding rejects unknown numbers, which otherwise count as PHI.
    pub fn class(&self) -> DataClass {
        DataClass::from_number(self.data_class).unwrap_or(DataClass::Phi)
    }
}

/// Consecutive events that were erased, or that an [`ExpireRanges`] has removed.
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

/// States that the commit times up to `last_ns` come from another system, and not from the
/// database's clock. Times are in nanoseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Migration {
    /// The number of migrated events.
    pub events: u64,
    /// The first supplied commit time.
    pub first_ns: u64,
    /// The last supplied commit time. Every event that was not migrated has a later one.
    pub last_ns: u64,
    /// The real time at which the migration wrote its first event.
    pub started_ns: u64,
    /// The real time at which it was sealed.
    pub sealed_ns: u64,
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
fields!(Erase: reference, stream_id, genesis, ranges, shared, survivors, unsalted);
fields!(Expire:
    stream_id, genesis, first_offset, end_offset, chain, previous, timestamp_ns, count, content);
fields!(Deletion:
    stream_id, name, data_class, created_position, last_position, next_offset, chain);
fields!(ErasedRange: first_offset, end_offset, chain);
fields!(SharedBlock: first_offset, chain, body_hash);
fields!(Restore: previous_log_id, tree_size);
fields!(Migration: events, first_ns, last_ns, started_ns, sealed_ns);

impl Field for ExpireRanges {
    fn put(&self, out: &mut Vec<u8>) {
        self.stream_id.put(out);
        self.genesis.put(out);
        self.ranges.put(out);
        self.prefix.is_some().put(out);
        self.prefix.iter().for_each(|prefix| prefix.put(out));
    }

    fn take(reader: &mut Reader<'_>) -> Result<ExpireRanges, DecodeError> {
        Ok(ExpireRanges {
            stream_id: Field::take(reader)?,
            genesis: Field::take(reader)?,
            ranges: Field::take(reader)?,
            prefix: bool::take(reader)?.then(|| Field::take(reader)).transpose()?,
        })
    }
}

/// The expiry settings are present only if events expire.
impl Field for Policy {
    fn put(&self, out: &mut Vec<u8>) {
        self.stream_id.put(out);
        self.prefix.put(out);
        self.keep_for_ms.put(out);
        self.locked.put(out);
        self.pack_blocks.put(out);
        if self.expire_after_ms > 0 {
            self.expire_after_ms.put(out);
            self.whole_stream.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<Policy, DecodeError> {
        let policy = Policy {
            stream_id: Field::take(reader)?,
            prefix: Field::take(reader)?,
            keep_for_ms: Field::take(reader)?,
            locked: Field::take(reader)?,
            pack_blocks: Field::take(reader)?,
            ..Policy::default()
        };
        if reader.is_empty() {
            return Ok(policy);
        }
        match (u64::take(reader)?, bool::take(reader)?) {
            (0, _) => Err(DecodeError::new("has an empty expiry period")),
            (expire_after_ms, whole_stream) => {
                Ok(Policy { expire_after_ms, whole_stream, ..policy })
            }
        }
    }
}

impl LedgerEntry {
    /// The stream in which it expires events, if it is an expiry of either kind.
    pub fn expired_stream(&self) -> Option<u64> {
        match self {
            LedgerEntry::Expire(expire) => Some(expire.stream_id),
            LedgerEntry::ExpireRanges(expiry) => Some(expiry.stream_id),
            _ => None,
        }
    }

    /// Whether it is an expiry of either kind.
    pub fn is_expiry(&self) -> bool {
        self.expired_stream().is_some()
    }

    /// How it advances a stream's first retained offset, if it does.
    pub fn expired_prefix(&self) -> Option<&Expire> {
        match self {
            LedgerEntry::Expire(expire) => Some(expire),
            LedgerEntry::ExpireRanges(expiry) => expiry.prefix.as_ref(),
            _ => None,
        }
    }

    /// The canonical encoding.
    pub fn encode(&self) -> Vec<u8> {
        fn tagged(tag: u8, record: &impl Field) -> Vec<u8> {
            let mut out = Vec::with_capacity(96);
            out.push(tag);
            record.put(&mut out);
            out
        }
        match self {
            LedgerEntry::Head(head) => tagged(HEAD, head),
            LedgerEntry::Policy(policy) => tagged(POLICY, policy),
            LedgerEntry::Erase(erase) => tagged(ERASE, erase),
            LedgerEntry::Restore(restore) => tagged(RESTORE, restore),
            LedgerEntry::Migration(migration) => tagged(MIGRATION, migration),
            LedgerEntry::Expire(expire) => tagged(EXPIRE, expire),
            LedgerEntry::Delete(deletion) => tagged(DELETE, deletion),
            LedgerEntry::DeletingPolicy(policy) => tagged(DELETING_POLICY, policy),
            LedgerEntry::ExpireRanges(expiry) => tagged(EXPIRE_RANGES, expiry),
        }
    }

    /// Accepts only the canonical encoding. An unknown record type could describe a removal, so it
    /// fails with VERSION_MISMATCH instead of being skipped.
    pub fn decode(bytes: &[u8]) -> Result<LedgerEntry, Error> {
        let malformed = || invalid("a ledger record is malformed");
        let (tag, body) = bytes.split_first().ok_or_else(malformed)?;
        let reader = &mut Reader::new(body);
        let record = match *tag {
            HEAD => Field::take(reader).map(LedgerEntry::Head),
            POLICY => Field::take(reader).map(LedgerEntry::Policy),
            ERASE => Field::take(reader).map(LedgerEntry::Erase),
            RESTORE => Field::take(reader).map(LedgerEntry::Restore),
            MIGRATION => Field::take(reader).map(LedgerEntry::Migration),
            EXPIRE => Field::take(reader).map(LedgerEntry::Expire),
            DELETE => Field::take(reader).map(LedgerEntry::Delete),
            DELETING_POLICY => Field::take(reader).map(LedgerEntry::DeletingPolicy),
            EXPIRE_RANGES => Field::take(reader).map(LedgerEntry::ExpireRanges),
            MOVE => {
                let detail = "this record belongs to a tenant's move; decode it with Move";
                return Err(Error::new(ErrorCode::VersionMismatch, detail));
            }
            _ => {
                let detail = format!("ledger record type {tag} is unknown; upgrade Kimberlite");
                return Err(Error::new(ErrorCode::VersionMismatch, detail));
            }
        };
        record.ok().filter(|record| reader.is_empty() && record.is_valid()).ok_or_else(malformed)
    }

    fn is_valid(&self) -> bool {
        match self {
            LedgerEntry::Head(_) | LedgerEntry::Restore(_) => true,
            LedgerEntry::Expire(expire) => expire.is_valid(),
            LedgerEntry::ExpireRanges(ExpireRanges { stream_id, genesis, ranges, prefix }) => {
                let is_own = |it: Expire| it.stream_id == *stream_id && it.genesis == *genesis;
                are_ascending(ranges)
                    && prefix.map_or(!ranges.is_empty(), |it| it.is_valid() && is_own(it))
            }
            LedgerEntry::Migration(Migration { first_ns, last_ns, sealed_ns, .. }) => {
                first_ns <= last_ns && last_ns < sealed_ns
            }
            LedgerEntry::Delete(Deletion { name, data_class, .. }) => {
                !name.starts_with('_') && DataClass::from_number(*data_class).is_some()
            }
            LedgerEntry::Policy(policy) | LedgerEntry::DeletingPolicy(policy) => {
                policy.stream_id == 0 || policy.prefix.is_empty()
            }
            LedgerEntry::Erase(Erase { ranges, shared, .. }) => {
                are_ascending(ranges) && shared.is_sorted_by(|a, b| a.first_offset < b.first_offset)
            }
        }
    }
}

fn are_ascending(ranges: &[ErasedRange]) -> bool {
    ranges.iter().all(|range| range.first_offset < range.end_offset)
        && ranges.is_sorted_by(|a, b| a.end_offset <= b.first_offset)
}
