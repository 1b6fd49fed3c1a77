//! The bytes on disk: segments, groups, entries, footers, checkpoints, votes, and file names.
//! Everything here works on buffers; nothing opens a file. Users of the crate see what `lib.rs`
//! exports of it. Every byte that is read back is covered by a checksum or must be zero.

pub(crate) mod attribute_key;
pub(crate) mod attribute_list;
pub(crate) mod block_location;
pub(crate) mod bytes;
pub(crate) mod checkpoint;
pub(crate) mod encryption_header;
pub(crate) mod entry;
pub(crate) mod file_names;
pub(crate) mod footer;
pub(crate) mod group;
mod key_hash;
pub(crate) mod log_entry;
pub(crate) mod packed;
pub(crate) mod padding;
pub(crate) mod parity;
pub(crate) mod placement;
pub(crate) mod run;
pub(crate) mod run_key;
pub(crate) mod run_page;
pub(crate) mod segment;
pub(crate) mod segment_summary;
pub(crate) mod sequencer;
pub(crate) mod spelling_key;
pub(crate) mod vote;
pub(crate) mod word_key;
