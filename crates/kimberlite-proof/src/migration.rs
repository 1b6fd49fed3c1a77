//! The marks of commit times that a migration supplied.
//!
//! The ledger says which times those are. A proof contains no such record, so each migrated block
//! also names a reserved writer, which its hash covers.

use kimberlite_wire::Error;
use kimberlite_wire::block::{BlockHeader, BlockView};

use crate::record::Migration;
use crate::text::invalid;

/// The writer of every event whose commit time a migration supplied, and of no other.
pub const MIGRATION_WRITER: &str = "kimberlite.migration";

/// Whether a block names that writer; `None` if it names none.
pub(crate) fn is_marked(block: &BlockView<'_>) -> Option<bool> {
    block.attributes().origin().map(|origin| origin.written_by == MIGRATION_WRITER)
}

/// Compares the marks of a history's blocks with its ledger.
#[derive(Debug, Default)]
pub(crate) struct SuppliedTimes {
    pub(crate) migration: Option<Migration>,
    /// The number of covered events with a supplied time.
    pub(crate) events: u64,
}

impl SuppliedTimes {
    /// The record precedes every head, so no block is checked without it.
    pub(crate) fn add_record(&mut self, index: u64, migration: Migration) -> Result<(), Error> {
        if index > 0 {
            return Err(invalid(format!(
                "ledger record {index} is a migration, but not the first"
            )));
        }
        self.migration = Some(migration);
        Ok(())
    }

    /// Checks a block of a client's stream. `is_signed` says whether the checkpoint covers it.
    pub(crate) fn add_block(
        &mut self,
        block: &BlockView<'_>,
        is_signed: bool,
    ) -> Result<(), Error> {
        let BlockHeader { stream_id, first_offset, timestamp_ns, count, .. } = block.header;
        let is_supplied = self.migration.is_some_and(|it| timestamp_ns <= it.last_ns);
        // An erasure of all its events also removes a block's writer.
        let is_erased = || block.erased().is_some_and(|erased| erased.count() == count);
        let agrees = match is_marked(block) {
            Some(is_marked) => is_marked == is_supplied,
            None => !is_supplied || is_erased(),
        };
        if !agrees {
            let detail = format!(
                "stream {stream_id}, offset {first_offset}: the block and the ledger disagree on \
                 whether a migration supplied its commit time"
            );
            return Err(invalid(detail).with_value(first_offset));
        }
        if is_supplied && is_signed && !is_erased() {
            self.events += u64::from(count);
        }
        Ok(())
    }
}
