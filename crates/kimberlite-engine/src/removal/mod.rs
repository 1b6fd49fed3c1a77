//! Erasure and expiry. Searches run outside the committer, which receives their records in bounded
//! batches. Compaction later removes the bytes.
//!
//! Invariant: a batch commits only if no other removal of the tenant has committed since its search
//! began, and no hold or policy that was set since then covers its events.

mod batch_contents;
mod delete_stream;
mod deleted_tenant;
pub(crate) mod erase_search;
pub(crate) mod expire;
pub(crate) mod expire_search;
pub(crate) mod expiry_survivors;
mod give_up;
pub(crate) mod kept;
pub(crate) mod members;
pub(crate) mod mentions;
pub(crate) mod part;
pub(crate) mod random;
pub(crate) mod removal_path;
pub(crate) mod resent;
pub(crate) mod rules;
pub(crate) mod scope_streams;
mod set_policy;
pub(crate) mod stalled;
pub(crate) mod staying;
pub(crate) mod subject_matches;
pub(crate) mod survivors;
pub(crate) mod task;
mod without_subject;

pub(crate) use self::delete_stream::delete_stream;
pub(crate) use self::expire::{expire, expire_automatically};
pub(crate) use self::give_up::give_up_block;
pub use self::members::{MemberProgress, MemberReports, MemberSurvey};
pub(crate) use self::removal_path::RemovalPath;
pub use self::removal_path::{RemovalSettings, RemovalStats};
pub(crate) use self::set_policy::{finish_policy, policy_tags};
pub(crate) use self::without_subject::count_without_subject;
