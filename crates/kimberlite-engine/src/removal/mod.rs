//! Erasure and expiry. Searches run outside the committer, which receives their records in bounded
//! batches. Compaction later removes the bytes.
//!
//! Invariant: a batch commits only if the tenant's holds, policies and removals are unchanged since
//! its search began.

mod advance;
mod attest;
mod backup_report;
mod blockers;
mod carry_over;
mod clock_calls;
mod delete_stream;
mod deleted_tenant;
mod earlier_releases;
mod erase;
mod erase_search;
mod erasure;
mod expire;
mod expire_search;
mod last_search;
mod later_changes;
mod maintenance;
mod members;
mod mentions;
mod part;
mod pending_readers;
mod quotas;
mod removal_path;
pub(crate) mod report_files;
mod request;
mod resent;
mod restore;
mod restore_notes;
mod rules;
mod scope;
mod set_policy;
mod settle;
mod stalled;
mod status;
mod stored_subjects;
mod subject_matches;
mod survivors;
mod task;
mod unnotified;
mod usage;

pub(crate) use self::advance::advance_requests;
pub(crate) use self::backup_report::{known_backups, own_report_files, report_backup};
pub use self::carry_over::LaterRule;
pub(crate) use self::carry_over::carry_over;
pub(crate) use self::clock_calls::{clock_status, confirm_clock};
pub(crate) use self::delete_stream::delete_stream;
pub(crate) use self::erase::erase;
pub(crate) use self::expire::{expire, expire_automatically};
pub use self::later_changes::LaterChanges;
pub(crate) use self::maintenance::{configure, finish_maintenance, resume_maintenance};
pub use self::members::{MemberProgress, MemberReports, MemberSurvey};
pub(crate) use self::pending_readers::pending_readers;
pub(crate) use self::quotas::{set_quota, tenant_usage};
pub(crate) use self::removal_path::RemovalPath;
pub use self::removal_path::{RemovalSettings, RemovalStats};
pub(crate) use self::restore::{copy_removals, reapply, record_skipped, removal_records};
pub(crate) use self::restore_notes::{reapply_notes, restore_subjects};
pub(crate) use self::set_policy::finish_policy;
pub(crate) use self::settle::settle_erasure;
pub(crate) use self::status::removal_status;
