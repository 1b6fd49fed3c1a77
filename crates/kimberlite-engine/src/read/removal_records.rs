//! Finds a ledger's `erase` and `expire` records through the attribute index.

use std::ops::Range;

use kimberlite_log::AttributeFilter;
use kimberlite_proof::{Hash, LedgerEntry};
use kimberlite_wire::{Error, Place};

use crate::blocks::{BlockLoader, BlockSearch, removed_ranges};
use crate::state::{Ledger, REMOVAL_TYPE, RecordKey, decode_record};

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
    let search = BlockSearch::new(&filter, offset_at(positions.start)?..offset_at(positions.end)?);
    search.find(loader, &ledger.stream, |block, view| {
        let (position, timestamp_ns) = (block.index, block.timestamp_ns);
        for (index, encoded) in (block.first_offset..).zip(view.events()) {
            let Some(record) = decode_record(index, encoded)? else { continue };
            let is_wanted = match &record {
                LedgerEntry::Erase(erase) => reference.is_none_or(|r| r == erase.reference),
                LedgerEntry::Expire(_) => reference.is_none(),
                _ => false,
            };
            if is_wanted && !visit(LoggedRemoval { index, position, timestamp_ns, record }) {
                return Ok(Some(()));
            }
        }
        Ok(None)
    })?;
    Ok(())
}
