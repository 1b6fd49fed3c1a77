//! A worker of a group: a subscription that delivers events from its partitions, one page at a time.
//!
//! The scheduler decides. The membership sends its heartbeats in the background, so that they
//! continue during a slow handler, and the source reads events on the consumer's thread.

mod lookup;
mod membership;
mod partition_feed;
mod preview;
mod read_ahead;
mod retry_policy;
mod scheduler;
mod source;
mod subject_queues;

pub(super) use membership::Membership;
pub(super) use source::WorkerSource;
