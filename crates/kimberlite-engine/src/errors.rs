//! Errors that several parts of the engine return.

use kimberlite_wire::{Error, ErrorCode};
pub(crate) use kimberlite_wire::{overloaded, removed_meanwhile};

/// The error of calls to a closed engine.
pub(crate) fn closed() -> Error {
    Error::new(ErrorCode::Closed, "the database is closed; reopen it")
}

/// The error of a member that has received compacted blocks, but not yet their ledger records.
pub(crate) fn removal_pending() -> Error {
    Error::new(ErrorCode::ClusterUnavailable, "this member is still catching up with a removal")
}
