//! A running member: what its tasks share ([`state`]), and the tasks.
//!
//! [`start`] starts them. Invariants: one proposer at a time, who begins an epoch whenever the fate
//! of an earlier entry is open; no answer from a state that a majority has not confirmed.

pub(crate) mod accept_loss;
mod admission;
mod backup_reports;
pub(crate) mod changes;
mod clocks;
mod commit;
pub(crate) mod compaction;
mod copies;
mod copy_rounds;
mod divergence;
pub(crate) mod file_copy;
mod file_source;
mod formats;
mod gathering;
pub(crate) mod handover;
mod health;
pub(crate) mod reads;
mod recovery;
pub(crate) mod relay;
pub(crate) mod repair;
mod role;
pub(crate) mod serve;
mod stall;
pub(crate) mod start;
pub(crate) mod state;
pub(crate) mod survey;
pub(crate) mod verify;
