//! The audit trail: records of reads, refusals and administrative acts in each tenant's `_audit`,
//! and the access report that is computed from them.
//!
//! Operations get a ticket from [`AuditRecorder`] before they send anything; the committer collects what
//! else there is to write. Invariant: no health data is sent before the record of the access is
//! durable.

mod access;
mod acts;
mod deliveries;
mod denial;
mod later_accesses;
mod outcomes;
mod recorder;
pub(crate) mod records;
mod refusals;
mod statement_records;
mod statement_text;
mod windows;

pub(crate) use self::access::{AccessTable, AuditedStreams, ErasedRange, PresentTenant};
pub use self::acts::{AdminAct, AuditedToken};
pub(crate) use self::deliveries::Delivery;
pub(crate) use self::later_accesses::LaterAccesses;
pub use self::later_accesses::TrailGap;
pub(crate) use self::outcomes::AuditedCall;
pub(crate) use self::recorder::{AuditRecorder, AuditTicket, InlineCommitter};
pub(crate) use self::records::{MAX_WINDOW_MS, RecordedFilter, StreamAccess, TypeSearch};
pub(crate) use self::refusals::Attempt;
pub(crate) use self::statement_records::StatementAccess;
pub(crate) use self::statement_text::{mask_compiled, mask_failed};
