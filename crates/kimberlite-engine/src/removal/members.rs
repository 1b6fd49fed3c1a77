//! How the engine learns of the compaction, the damage and the backup reports on other members.

use std::fmt::Debug;

use kimberlite_wire::{Error, VerifyResponse};

use crate::report_files::ReportFile;
use crate::response::BoxFuture;

/// How far one member has compacted.
#[derive(Clone, Debug, Default)]
pub struct MemberProgress {
    /// Its address; empty for a single node.
    pub name: String,
    /// It has confirmed that the tenant's removals up to this position have left its files.
    pub compacted_through: u64,
    /// Why it has not come further; empty if nothing is known.
    pub obstacle: String,
}

/// What waits in the directories of the other members.
#[derive(Debug, Default)]
pub struct MemberReports {
    /// The files of those that responded.
    pub files: Vec<ReportFile>,
    /// The others, which may know of any backup.
    pub silent: Vec<MemberProgress>,
}

/// The members of a cluster.
pub trait MemberSurvey: Debug + Send + Sync {
    /// Asks each member for the highest of these ascending positions up to which it has compacted
    /// a tenant's removals. Any thread may poll the future.
    fn progress(
        &self,
        tenant_id: u64,
        positions: Vec<u64>,
    ) -> BoxFuture<'static, Result<Vec<MemberProgress>, Error>>;

    /// Has the other members verify the block of a stream that follows the events that `from` has
    /// counted. Returns the address of one that has it intact. Otherwise, it fails unless all of
    /// them have found it damaged.
    fn intact_copy(
        &self,
        stream_id: u64,
        from: VerifyResponse,
    ) -> BoxFuture<'static, Result<Option<String>, Error>>;

    /// Has the other members delete the report files with these names, and collects the rest. By
    /// then, this member has applied every report whose file is gone.
    fn reports(&self, obsolete: Vec<String>) -> BoxFuture<'static, Result<MemberReports, Error>>;
}
