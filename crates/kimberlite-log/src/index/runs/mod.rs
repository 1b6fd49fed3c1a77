//! Sorted runs, which find a stream's blocks by offset, subject, type, event id, time, word or
//! field.
//!
//! Each complete segment gets a run, and four adjacent runs are merged into one. Runs only speed up
//! lookups: where one is missing or damaged, the footers serve until it has been built again.
//!
//! A segment gets a new run when compaction rewrites it, or when a field is declared. If a larger
//! run covers that segment, the new one is a *patch*, which replaces the segment's postings when
//! the parts of the larger run that it changes are rewritten.
//! Invariant: a run of one segment is at least as recent as any run that covers it.

mod changed_parts;
pub(super) mod checked_pages;
mod copies;
pub(super) mod listing_sums;
mod maintenance;
mod merge;
pub(super) mod reader;
mod reindexing;
pub(super) mod search;
mod startup_check;
