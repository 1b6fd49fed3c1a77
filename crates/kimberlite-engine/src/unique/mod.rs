//! The parts of unique indexes that read the log: lookups for appends, the check of a stream, and
//! what erasures and expiries must preserve. `commit::unique` makes the decisions.
//!
//! A value belongs to the subject whose newest event with the field has it. Invariant: no stored
//! state names an owner, so a restart, a failover and a restore all find the same one in the log.

mod check;
mod doubts;
mod erasure;
mod events;
mod expiry;
mod given_up;
mod lookup;

pub(crate) use self::check::StreamCheck;
pub(crate) use self::erasure::released_values;
pub(crate) use self::expiry::DueOwners;
pub(crate) use self::lookup::{add_guards, needs_lookup, step};
