//! Which errors deny access.

use kimberlite_wire::{Error, ErrorCode, ErrorReason};

use crate::caller::Caller;

/// Why a caller was denied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Denial {
    /// Its role, grants or flags do not allow the request, or it named another person.
    Permission,
    /// It has grants, and named a stream that it cannot see. A missing stream counts like a hidden
    /// one, because the time to write the record would otherwise distinguish them.
    UnknownStream,
    /// Its token is authentic, but expired or revoked.
    LapsedToken,
}

impl Denial {
    pub(super) fn of(caller: &Caller, error: &Error) -> Option<Denial> {
        let unknown_stream = caller.grants().map(|_| Denial::UnknownStream);
        match error.code {
            ErrorCode::PermissionDenied => Some(Denial::Permission),
            ErrorCode::AuthFailed => Some(Denial::LapsedToken),
            ErrorCode::StreamNotFound => unknown_stream,
            _ if error.reason() == ErrorReason::UnknownTable => unknown_stream,
            _ => None,
        }
    }

    /// The record's `reason`, which explains errors other than PERMISSION_DENIED.
    pub(super) fn reason(self) -> Option<&'static str> {
        match self {
            Denial::Permission => None,
            Denial::UnknownStream => Some("unknown_stream"),
            Denial::LapsedToken => Some("lapsed_token"),
        }
    }
}
