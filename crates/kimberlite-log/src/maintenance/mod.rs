//! One scheduler runs all background work of a directory, as jobs that take one step at a time.
//!
//! | lane | jobs, by priority | limit |
//! | --- | --- | --- |
//! | writer | preparation | none, because commits wait for it |
//! | commits | expiry | none, because it mostly waits for commits |
//! | disk | compaction, re-encryption, compression, scrub | the shared I/O budget |
//!
//! A lane runs one step at a time, in a thread that exists only while the lane has work. Lanes keep
//! a job from waiting behind another that waits for it. A cluster member runs the disk lane in its
//! own task instead, which a simulation can reproduce.

pub(crate) mod job;
mod queue;
pub(crate) mod scheduler;
