//! The operations `load_histories` and `commit_command`, with which clients run commands on
//! aggregates.
//!
//! A load returns each part's events and its version. A commit is a conditional append whose guards
//! require those versions. Invariant: a version identifies the retained events of its history, so a
//! state with the current version may be decided on, however old or unconfirmed its load was.

mod access;
mod commit;
mod counter;
mod digest;
mod events;
mod gaps;
mod imported;
mod load;
mod metadata;
mod page;
mod parts;
mod prepare;
mod request_id;
mod scan;
mod validation;
mod version;

pub(crate) use self::commit::commit_command;
pub(crate) use self::load::load_histories;
pub(crate) use self::request_id::event_id_prefix;
