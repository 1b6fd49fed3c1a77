//! The operation `append_if`: idempotent appends and subject conditions.
//!
//! A write pins the tails of its streams, looks up older events in the log, and then goes to the
//! committer. If an id is known, the stored events are compared afterwards to recognize a repeat.
//! Invariant: the committer never reads the log, and the log holds ordinary appends.

mod lookup;
mod lookup_queue;
mod metadata;
mod outcome;
mod request;

pub(crate) use self::lookup::try_inline;
pub(crate) use self::lookup_queue::LookupQueue;
pub(crate) use self::outcome::audit_matches;
pub(crate) use self::request::{append_if, id_guard};
