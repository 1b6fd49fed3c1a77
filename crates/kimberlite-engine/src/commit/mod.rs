//! Everything that changes the database: checked, queued, decided, written to the log, applied.
//!
//! The engine makes an operation with a function of [`checks`] and submits it to [`WritePath`].
//! Invariant: no caller gets a response before the state on which it was decided is durable.

mod admin;
mod append_if;
mod append_rules;
mod appends;
mod bodies;
pub(crate) mod checks;
mod committer;
mod decider;
mod deduplication;
mod failed_events;
mod failures;
mod field_indexes;
mod filings;
pub(crate) mod forwarding;
mod group_settings;
#[cfg(test)]
mod group_tests;
mod ledger;
pub(crate) mod member;
mod migration;
mod move_copies;
mod moves;
mod named_readers;
mod owed_notices;
mod partitions;
mod quotas;
mod removal;
mod retention;
mod rule_changes;
mod salts;
mod scope_gaps;
mod sequencer;
mod staged;
mod staged_retention;
mod staged_values;
mod summaries;
#[cfg(test)]
mod tests;
mod type_gaps;
mod unique;
mod versions;
mod views;
mod worker_groups;
mod write_path;

pub(crate) use self::committer::Committer;
pub(crate) use self::decider::Decider;
pub(crate) use self::migration::{PastEvent, PastHistory, PastStream};
pub(crate) use self::moves::{frozen_state, released_ledger, streams_hash};
pub(crate) use self::retention::change_retention;
pub(crate) use self::salts::{discard_unused_salts, new_salt};
pub(crate) use self::views::name_taken;
pub(crate) use self::write_path::WritePath;
