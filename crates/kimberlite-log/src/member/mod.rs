//! The log of a cluster's member, whose last entries are durable before they are committed.
//!
//! One thread owns a [`log::MemberLog`], so votes, entries and cuts reach the disk in one order.
//! Invariant: committed entries are never cut, and no state, footer or checkpoint holds any others.

mod cut;
pub(crate) mod file_list;
mod install;
pub(crate) mod log;
pub(crate) mod placement;
pub(crate) mod received;
pub(crate) mod vote_file;
