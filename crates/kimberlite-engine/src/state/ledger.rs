//! A tenant's ledger: the `_ledger` stream and the state derived from its records.

use std::collections::BTreeMap;
use std::sync::Arc;

use kimberlite_proof::tree::{self, Frontier};
use kimberlite_proof::{Hash, LedgerEntry, Move};
use kimberlite_wire::Error;
use kimberlite_wire::codec::{DecodeError, Field, Reader};

use super::ledger_tree::LedgerTree;
use super::stream::Stream;
use super::tail_cache::parse_block;
use crate::sync::{AtomicU64, Mutex, MutexGuard, lock};

#[derive(Debug)]
pub(crate) struct Ledger {
    pub(crate) stream: Arc<Stream>,
    state: Mutex<LedgerState>,
    /// Heads cover every event up to this position. It only shortens searches, so it is neither
    /// replicated nor saved.
    pub(crate) covered_position: AtomicU64,
}

#[derive(Debug, Default)]
pub(crate) struct LedgerState {
    pub(crate) tree: LedgerTree,
    /// The next offset of each stream's newest head.
    covered: BTreeMap<u64, u64>,
    /// The previous log id of the newest `restore` record; zeroes if there is none.
    pub(crate) restored_from: [u8; 16],
}

/// The event type of `erase` and `expire` records, by which the index finds them.
pub(crate) const REMOVAL_TYPE: &str = "removal";
/// The same for `delete` records.
pub(crate) const DELETION_TYPE: &str = "deletion";

/// Selects records through the attribute index, which lists them by subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordKey {
    /// The heads of a stream.
    Heads(u64),
    /// The erasures with this reference hash.
    Erasures(Hash),
    /// The deletion of a stream.
    Deletion(u64),
}

impl RecordKey {
    pub(crate) fn of(record: &LedgerEntry) -> Option<RecordKey> {
        match record {
            LedgerEntry::Head(head) => Some(RecordKey::Heads(head.stream_id)),
            LedgerEntry::Erase(erase) => Some(RecordKey::Erasures(erase.reference)),
            LedgerEntry::Delete(deletion) => Some(RecordKey::Deletion(deletion.stream_id)),
            LedgerEntry::Policy(_)
            | LedgerEntry::DeletingPolicy(_)
            | LedgerEntry::Restore(_)
            | LedgerEntry::ExpireRanges(_)
            | LedgerEntry::Migration(_)
            | LedgerEntry::Expire(_) => None,
        }
    }

    /// Logs contain these strings, so they must not change.
    pub(crate) fn subject(self) -> String {
        match self {
            RecordKey::Heads(stream_id) => stream_id.to_string(),
            RecordKey::Deletion(stream_id) => format!("delete/{stream_id}"),
            RecordKey::Erasures(hash) => {
                format!("erase/{:x}", u64::from_be_bytes(std::array::from_fn(|at| hash[at])))
            }
        }
    }
}

/// A committed record that changes state outside the ledger.
#[derive(Debug)]
pub(super) struct AppliedRecord {
    pub(super) tenant_id: u64,
    /// Its offset in the ledger.
    pub(super) index: u64,
    pub(super) position: u64,
    pub(super) timestamp_ns: u64,
    pub(super) record: Change,
}

#[derive(Debug)]
pub(super) enum Change {
    Entry(LedgerEntry),
    /// With the ledger up to this record.
    Move(Box<Move>, Frontier),
}

impl Ledger {
    pub(super) fn new(stream: Arc<Stream>) -> Ledger {
        Ledger { stream, state: Mutex::default(), covered_position: AtomicU64::new(0) }
    }

    /// The committer waits while this is held.
    pub(crate) fn state(&self) -> MutexGuard<'_, LedgerState> {
        lock(&self.state)
    }

    /// The first offset of a stream that no head covers.
    pub(crate) fn covered(&self, stream_id: u64) -> u64 {
        self.state().covered.get(&stream_id).copied().unwrap_or(0)
    }

    pub(super) fn forget(&self, stream_id: u64) {
        self.state().covered.remove(&stream_id);
    }

    /// Adds the records of the block at the start of `bytes`. Returns all except heads.
    pub(super) fn apply(&self, bytes: &[u8], position: u64) -> Result<Vec<AppliedRecord>, Error> {
        let (block, mut state, mut others) = (parse_block(bytes)?, self.state(), Vec::new());
        let (tenant_id, timestamp_ns) = (block.header.tenant_id, block.header.timestamp_ns);
        for (index, encoded) in (block.header.first_offset..).zip(block.events()) {
            let entry = decode_record(index, encoded)?;
            state.tree.push(tree::leaf_hash(encoded));
            let record = match entry {
                Some(LedgerEntry::Head(head)) => {
                    state.covered.insert(head.stream_id, head.next_offset);
                    continue;
                }
                Some(entry) => {
                    if let LedgerEntry::Restore(restore) = &entry {
                        state.restored_from = restore.previous_log_id;
                    }
                    Change::Entry(entry)
                }
                None => {
                    let Some(step) = Move::decode(encoded)? else { continue };
                    Change::Move(Box::new(step), state.tree.frontier())
                }
            };
            others.push(AppliedRecord { tenant_id, index, position, timestamp_ns, record });
        }
        Ok(others)
    }
}

/// Decodes a stored record; `None` for a [`Move`]. A malformed one is CORRUPTION, not an invalid
/// proof.
pub(crate) fn decode_record(index: u64, encoded: &[u8]) -> Result<Option<LedgerEntry>, Error> {
    use kimberlite_wire::ErrorCode::{Corruption, VersionMismatch};
    let entry = || LedgerEntry::decode(encoded).map(Some);
    let decoded = Move::decode(encoded).and_then(|step| step.map_or_else(entry, |_| Ok(None)));
    decoded.map_err(|error| match error.code {
        VersionMismatch => error,
        _ => Error::new(Corruption, format!("record {index} of _ledger is malformed")),
    })
}

impl Field for LedgerState {
    fn put(&self, out: &mut Vec<u8>) {
        self.tree.put(out);
        self.restored_from.put(out);
        (self.covered.len() as u64).put(out);
        for (stream_id, next_offset) in &self.covered {
            stream_id.put(out);
            next_offset.put(out);
        }
    }

    fn take(reader: &mut Reader<'_>) -> Result<LedgerState, DecodeError> {
        let (tree, restored_from) = (Field::take(reader)?, Field::take(reader)?);
        let pairs = (0..u64::take(reader)?).map(|_| Ok((u64::take(reader)?, u64::take(reader)?)));
        Ok(LedgerState { tree, restored_from, covered: pairs.collect::<Result<_, DecodeError>>()? })
    }
}
