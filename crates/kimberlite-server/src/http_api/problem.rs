//! Errors as problem details (RFC 9457).

use hyper::StatusCode;
use kimberlite_wire::{Error, ErrorCode, ErrorReason};

use super::json::JsonWriter;

pub(super) const MEDIA_TYPE: &str = "application/problem+json";
const ERROR_PAGES: &str = "https://kimberlitedb.github.io/kimberlite/errors/";

/// A failed request.
pub(super) struct Problem {
    pub(super) status: StatusCode,
    pub(super) error: Error,
    /// Whether it is a write that may have committed.
    pub(super) is_outcome_unknown: bool,
}

impl From<Error> for Problem {
    fn from(error: Error) -> Problem {
        let row = STATUSES.iter().find(|(_, codes)| codes.contains(&error.code));
        let status = row.and_then(|(status, _)| StatusCode::from_u16(*status).ok());
        Problem::new(status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), error)
    }
}

impl Problem {
    pub(super) fn new(status: StatusCode, error: Error) -> Problem {
        Problem { status, error, is_outcome_unknown: false }
    }

    /// The failure of a write that was started. Clients and proxies may repeat a request after 503,
    /// so an unknown outcome never has that status.
    pub(super) fn of_write(error: Error) -> Problem {
        let mut problem = Problem { is_outcome_unknown: !error.is_refusal(), ..error.into() };
        if problem.is_outcome_unknown && problem.status == StatusCode::SERVICE_UNAVAILABLE {
            problem.status = StatusCode::GATEWAY_TIMEOUT;
        }
        problem
    }

    pub(super) fn write(&self, json: &mut JsonWriter) {
        let Problem { status, error, is_outcome_unknown } = self;
        let reason = Some(error.reason()).filter(|reason| *reason != ErrorReason::Unspecified);
        json.open("", "{");
        json.value("type", format!("{ERROR_PAGES}{}.html", error.code.name()));
        json.value("title", error.code.message());
        json.value("status", status.as_u16());
        json.value("detail", &error.detail);
        json.value("code", error.code.name());
        json.optional("reason", reason.map(ErrorReason::name));
        json.number("value", error.value);
        json.value("retryable", error.is_retryable());
        json.value("outcome_unknown", is_outcome_unknown);
        json.close("}");
    }
}

/// The codes of each status. The HTTP client is not the peer that PROTOCOL and VERSION_MISMATCH are
/// about, so those are the server's errors.
pub(super) const STATUSES: [(u16, &[ErrorCode]); 13] = {
    use ErrorCode::*;
    [
        (400, &[InvalidArgument, InvalidDataClass, InvalidUtf8, QuerySyntax]),
        (401, &[AuthFailed]),
        (403, &[PermissionDenied]),
        (404, &[StreamNotFound, TenantNotFound]),
        (409, &[OffsetMismatch, OffsetOutOfRange, StreamExists, EventIdConflict, Retained]),
        (409, &[ProducerExpired, ReaderTaken]),
        (410, &[Removed, TenantMoved]),
        (422, &[LimitExceeded, QueryExecution, ProofInvalid]),
        (429, &[Overloaded]),
        (500, &[Storage, Corruption, KeyUnavailable, Protocol, VersionMismatch]),
        (500, &[Internal, Panic, Unknown, NullPointer, Forked]),
        (503, &[ClusterUnavailable, ConnectionFailed, Closed, Cancelled]),
        (504, &[Timeout]),
    ]
};

#[cfg(test)]
mod tests {
    use super::*;

    /// Every error has exactly one status. A match on a non-exhaustive enum cannot ensure it.
    #[test]
    fn every_code_has_a_status() {
        for code in ErrorCode::ALL.into_iter().filter(|code| *code != ErrorCode::Ok) {
            let rows = STATUSES.iter().filter(|(_, codes)| codes.contains(&code));
            assert_eq!(rows.count(), 1, "{code:?}");
        }
    }
}
