//! The errors of this crate.

use kimberlite_wire::{Error, ErrorCode};

pub(crate) fn unavailable(detail: impl Into<String>) -> Error {
    Error::new(ErrorCode::KeyUnavailable, detail)
}

/// `ring` rejects only lengths that this crate never passes.
pub(crate) fn rejected(_: ring::error::Unspecified) -> Error {
    Error::new(ErrorCode::Internal, "the cryptography library rejected a key or message length")
}
