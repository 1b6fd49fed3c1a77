//! Finds a ledger's `erase` and `expire` records through the attribute index.

use std::ops::Range;

use kimberlite_log::AttributeFilter;
use kimberlite_proof::{Hash, LedgerEntry};
use kimberlite_wire::{Error, Place};

use crate::blocks::{BlockBatch, BlockLoader, BlockSearch, removed_ranges};
use crate::state::{Ledger, REMOVAL_TYPE, RecordKey, decode_record};

/// Neighbors are read together, because a read in a compacted segment fetches a whole chunk.
const BLOCKS_PER_READ: usize = 16;

pub(crate) struct LoggedRemoval {
    /// Its offset in the ledger.
    pub(crate) index: u64,
    pub(crate) position: u64,
    pub(crate) timestamp_ns: u64,
    pub(crate) record: LedgerEntry,
}

impl LoggedRemoval {
    /// The removed events, each range with its stream.
    pub(crate) fn ranges(&self) -> Vec<(u64, Range<u64>)> {
        removed_ranges(&self.record)
    }
}

/// Passes the removals at some applied positions to `visit`, in order, until it returns `false`.
/// A reference hash selects the records of one erasure.
pub(crate) fn visit_removals(
    loader: &BlockLoader,
    ledger: &Ledger,
    positions: Range<u64>,
    reference: Option<Hash>,
    mut visit: impl FnMut(LoggedRemoval) -> bool,
) -> Result<(), Error> {
    let subjects = Vec::from_iter(reference.map(|hash| RecordKey::Erasures(hash).subject()));
    let filter = AttributeFilter::new(&[REMOVAL_TYPE], &subjects);
    let offset_at = |position| ledger.stream.offset_at(loader.index(), Place::before(position));
    let offsets = offset_at(positions.start)?..offset_at(positions.end)?;
    let mut search = BlockSearch::new(&filter, offsets);
    let mut tombstone = Vec::new();
    while !search.rest.is_empty() {
        let mut found = Vec::new();
        search.step(loader, &ledger.stream, |block| {
            found.push(*block);
            Ok(None::<()>)
        })?;
        for blocks in found.chunks(BLOCKS_PER_READ) {
            let batch = BlockBatch::read(loader, blocks)?;
            let mut at = 0;
            for block in blocks {
                let view = batch.visible(loader, &ledger.stream, (at, block), &mut tombstone)?;
                at += block.len();
                for (index, encoded) in (block.first_offset..).zip(view.events()) {
                    let Some(record) = decode_record(index, encoded)? else { continue };
                    let is_wanted = match &record {
                        LedgerEntry::Erase(erase) => reference.is_none_or(|r| r == erase.reference),
                        LedgerEntry::Expire(_) | LedgerEntry::ExpireRanges(_) => {
                            reference.is_none()
                        }
                        _ => false,
                    };
                    let (position, timestamp_ns) = (block.index, block.timestamp_ns);
                    if is_wanted && !visit(LoggedRemoval { index, position, timestamp_ns, record })
                    {
                        return Ok(());
                    }
                }
            }
        }
    }
    Ok(())
}
