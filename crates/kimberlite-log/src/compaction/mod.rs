//! Compaction deletes erased and expired events from the files. No entry or block changes its
//! position or length, so checkpoints, cursors and in-place repairs stay valid.
//!
//! A *pass* applies all removals up to one position:
//!
//! 1. The segment with that position is completed and indexed. Earlier checkpoints are deleted once
//!    a later one exists, so recovery never resumes before a removal whose events are gone.
//! 2. Each affected segment is validated and copied into a packed file, which is read back. Its
//!    footers are replaced, and then a rename replaces the segment.
//! 3. The file `.compacted` records each segment, and finally the position.
//!
//! Every step can be repeated. A segment that fails stays unchanged and does not delay the others.
//! The pass is then *partial*: it is complete for every tenant that has no removed event there.
//! On a full disk, a pass borrows the reserve, and retries the segments that did not fit for as
//! long as others free space.

pub(crate) mod compactor;
mod compression;
mod compression_job;
mod conversion_gate;
mod damaged_block;
pub(crate) mod edit;
mod free_space;
mod partial;
mod pass;
mod plan;
mod progress;
pub(crate) mod removals;
mod segment_copy;
mod void_entries;
