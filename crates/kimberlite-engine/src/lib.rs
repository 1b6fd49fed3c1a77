//! Kimberlite's tenants, streams and SQL over its log, behind one call: [`Engine::execute`].
//!
//! Operations that write go through one queue to the thread `kimberlite-commit`, which decides on
//! them, writes them to the log in groups, applies them and responds once they are durable. Reads
//! look at the applied state alone and take no part in that.
//!
//! Each folder uses only those after it: `query`, `removal`, `command`, `conditional`, `ledger`,
//! `read`, `pool`, `commit`, `audit`, `queue`, `sql`, `blocks`, `state`. `engine.rs` stands above
//! them all, and [`member`] and `migration.rs` above that.
//!
//! Items that are hidden from this documentation are internal, and may change in any release.
#![deny(unsafe_code)]

mod audit;
mod audited_options;
mod backup_report;
mod blocks;
mod caller;
mod clock;
mod clock_calls;
mod command;
mod commit;
mod conditional;
mod engine;
mod engine_clock;
mod engine_maintenance;
mod engine_removal;
#[cfg(all(test, shuttle))]
mod engine_schedules;
mod erasure;
mod errors;
mod grants;
#[allow(unsafe_code)]
mod heap;
mod ledger;
pub mod member;
mod migration;
mod options;
mod panics;
mod permissions;
mod pool;
mod prefixes;
mod query;
mod queue;
mod quotas;
mod read;
mod removal;
mod removal_job;
mod replica;
mod report_files;
mod response;
mod restore;
#[cfg(all(test, shuttle))]
#[path = "../../../reliability/schedules.rs"]
mod schedules;
pub mod sql;
mod state;
mod stats;
mod sync;
mod unique;
mod wait;
mod waiters;

pub use audit::{AdminAct, AuditedToken, TrailGap};
pub use audited_options::AuditedOption;
pub use blocks::{Damage, DamagedPlace};
pub use caller::{Caller, LOCAL_PRINCIPAL};
pub use clock::{Clock, PLAUSIBLE_GAP_NS, SystemClock, format_utc};
pub use engine::{Engine, check_folder, database_for_indexer, make_folder};
pub use engine_clock::ClockStats;
pub use engine_maintenance::CompressionSettings;
pub use grants::Grants;
pub use heap::release_free_memory;
pub use kimberlite_crypto::{KeyRing, KeySource};
#[doc(hidden)]
pub use kimberlite_log::descriptors;
pub use kimberlite_log::{JobKind, JobStatus, has_database_files};
#[doc(hidden)]
pub use migration::{MigrationOptions, MigrationStatus, MigrationWriter, RequestEventIds};
pub use options::{EngineOptions, RecoveryProgress, Storage};
pub use read::log_reads::BackupProgress;
pub use removal::{MemberProgress, MemberReports, MemberSurvey, RemovalSettings, RemovalStats};
pub use report_files::{ReportFile, leave_backup_report};
pub use response::{BoxFuture, PayloadStream, TaggedResponse};
pub use restore::{LaterChanges, LaterRule, ProtectedLoss, ReappliedRecords};
#[doc(hidden)]
pub use state::TenantFilter;
pub use state::chains::ChainCheck;
#[doc(hidden)]
pub use state::chains::LedgerPrefixes;
pub use state::{Successor, UNLISTED_BACKUPS, source_copy_name};
pub use stats::{CommitStats, Histogram, Load, QuotaStats, WorkerGroupStats};
