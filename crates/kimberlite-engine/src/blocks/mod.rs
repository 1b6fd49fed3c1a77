//! The only access to stored blocks: finds, loads and validates them, and records damage.
//!
//! Invariant: no bytes leave this module until their checksums match and their header is the one
//! that the index expects. Valid checksums alone prove little, because a disk can return, or
//! overwrite a block with, an intact block from elsewhere.

mod batch;
mod buffers;
mod copies;
mod damage;
mod excerpts;
mod later_removals;
mod loader;
mod page_end;
mod paused_checks;
mod retained;
mod scan;
mod search;
mod tombstones;
mod unsent;
mod validation;
mod word_search;

pub(crate) use self::batch::BlockBatch;
pub use self::damage::{Damage, DamagedPlace};
pub(crate) use self::excerpts::{NarrowedBlocks, expected_block_bytes};
pub(crate) use self::later_removals::removed_ranges;
pub(crate) use self::loader::{BlockLoader, HELD_BYTES, LogRole, missing_block};
pub(crate) use self::page_end::page_end;
pub(crate) use self::paused_checks::NextPart;
pub(crate) use self::retained::RetainedBlocks;
pub(crate) use self::scan::{MAX_ENTRY_BYTES, ScannedBlock, ScannedBlocks};
pub(crate) use self::search::BlockSearch;
pub(crate) use self::tombstones::{is_authentic, tombstone_hash};
pub(crate) use self::unsent::UnsentBytes;
pub(crate) use self::word_search::WordSearch;
