//! Backups of a Kimberlite database: what the commands `kimberlite backup`, `restore` and `repair`
//! do. docs/guides/backup.md is their manual.
//!
//! A backup holds the log's entries without their frames, in objects that never change, in a
//! [`Store`]: a folder or a bucket. [`back_up`] and [`follow`] add to it what a [`Source`] has,
//! [`restore`] writes a new database from it, and [`repair`] takes single segments from any source.
//! [`verify`] checks a whole backup without writing anything. [`move_tenant`] restores one tenant
//! from its running database, and hands it over to that copy.
//!
//! # Guarantees
//!
//! - Nothing is overwritten or deleted, and objects appear in the log's order. Whenever a backup
//!   is interrupted, the store holds the log up to some position, and the next run goes on there.
//! - A store holds one history of one database, in one or more self-contained generations.
//! - Encrypted data is written in plaintext only with [`Encryption::Plaintext`].
//! - A restore to any position reapplies the erasures, holds and locks that the backup knows of.
//! - A restored folder gets its name after its checksums and hash chains were checked and it was
//!   opened once.
//!
//! The functions need a Tokio runtime with its timer and, for buckets, its sockets.
#![forbid(unsafe_code)]

mod backup;
mod blocking;
mod catalogue;
mod codec;
mod copier;
mod directory;
mod encryption;
mod erasures;
mod forget;
mod generation;
mod identity;
mod inventory;
mod layout;
mod object;
mod payload;
mod recovery_clock;
mod removal_marker;
mod renewal;
mod repair;
mod report;
mod reporter;
mod restore;
mod server;
mod source;
mod store;
mod truncation;
mod uploader;

pub use backup::{BackupOptions, BackupReport, back_up, follow};
pub use directory::enclosing_database;
pub use encryption::Encryption;
pub use erasures::decode_erasure_records;
pub use forget::forget;
pub use inventory::{GenerationInfo, GenerationState, list_generations};
pub use kimberlite_engine::{LaterRule, ProtectedLoss};
pub use repair::{RepairedSegment, repair, repair_with};
pub use report::register;
pub use restore::{
    ExpectedEnd, MoveOptions, MoveProgress, MoveStage, MoveState, ReappliedRemoval, RestoreOptions,
    RestoreOutcome, RestorePoint, RestoreReport, cancel_move, describe_move, finish_move,
    forget_copy, move_tenant, restore, restore_with, verify, verify_with,
};
pub use server::MemberAccess;
pub use source::Source;
pub use store::{RetryOptions, Store, StoreOptions};
pub use truncation::{SalvageOutcome, salvage_database};
