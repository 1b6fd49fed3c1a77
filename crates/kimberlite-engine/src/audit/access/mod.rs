//! The table `_access`: who received, or may have received, the events of a subject.
//!
//! A scan finds the subject's events through the attribute index, then compares them with each
//! audit record. It reads the trail backwards, so that the record which closes a window is known
//! before the start records that it makes exact. A scan by caller instead finds the caller's records,
//! and then the events that each one covers, or that their merged ranges cover.
//!
//! Invariants: no access is omitted unless a row says that the report is incomplete, and no column
//! contains event data, because auditors may read this table.

mod access_time;
mod by_caller;
mod coverage;
mod erasures;
mod findings;
mod memory;
mod merged;
mod prefilter;
mod record;
mod removed;
mod row;
mod scan;
mod sources;
mod spellings;
mod subject_events;
mod table;
mod trail_index;
mod walk;
mod writes;

pub(crate) use self::erasures::{ErasedRange, PresentTenant};
pub(crate) use self::sources::{AuditedStreams, FINDINGS_NAME};
pub(crate) use self::table::AccessTable;
