//! A worker of a group: a subscription that delivers one event at a time from its partitions.
//!
//! The scheduler decides. The membership sends its heartbeats in the background, so that they
//! continue during a slow handler, and the source reads events on the consumer's thread.

mod lookup;
mod membership;
mod partition_feed;
mod retry_policy;
mod scheduler;
mod source;

pub(super) use membership::Membership;
pub(super) use source::WorkerSource;
