//! Tests the log and its recovery on real and simulated disks.

mod backlog;
mod block_scan;
mod bounded_cache;
mod checkpoints;
mod common;
mod compaction;
mod compaction_repair;
mod compression;
mod conversion;
mod copies;
mod crash;
mod damage;
mod encryption;
mod full;
mod lies;
mod lineage;
mod log;
mod member;
mod member_model;
mod model;
mod redaction;
mod rewrite;
mod rotation_after_removal;
mod scrub;
mod sectors;
mod slow_close;
