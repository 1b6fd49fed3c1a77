//! Errors as problem details (RFC 9457).

use hyper::StatusCode;
use kimberlite_wire::{Attribute, Error, ErrorCode, ErrorReason, EventBatch};

use super::json::JsonWriter;

pub(super) const MEDIA_TYPE: &str = "application/problem+json";
const ERROR_PAGES: &str = "https://kimberlitedb.github.io/kimberlite/errors/";
/// The number of conflicting events that a detail names.
const MAX_NAMED_EVENTS: usize = 20;

/// A failed request.
pub(super) struct Problem {
    pub(super) status: StatusCode,
    pub(super) error: Error,
    /// Whether it is a write that may have committed.
    pub(super) is_outcome_unknown: bool,
    /// The index of each event whose id is in use, and that id if the request has it.
    conflicts: Vec<(u32, Option<String>)>,
}

impl From<Error> for Problem {
    fn from(error: Error) -> Problem {
        if error.reason() == ErrorReason::ValueTaken {
            return Problem::new(StatusCode::CONFLICT, error);
        }
        let row = STATUSES.iter().find(|(_, codes)| codes.contains(&error.code));
        let status = row.and_then(|(status, _)| StatusCode::from_u16(*status).ok());
        Problem::new(status.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), error)
    }
}

impl Problem {
    pub(super) fn new(status: StatusCode, error: Error) -> Problem {
        Problem { status, error, is_outcome_unknown: false, conflicts: Vec::new() }
    }

    /// The failure of an append, which names the events at these indexes. The detail has no ids,
    /// because programs log it.
    pub(super) fn of_append(mut error: Error, batch: &EventBatch, used_ids: &[u32]) -> Problem {
        let ids =
            Vec::from_iter(batch.attributes().column(Attribute::EventId).into_iter().flatten());
        let id = |index| ids.get(index as usize).map(|id| String::from_utf8_lossy(id).into());
        let conflicts = Vec::from_iter(used_ids.iter().map(|&index| (index, id(index))));
        // The ids of an Idempotency-Key depend on the batch, so its events cannot be resent singly.
        if !used_ids.is_empty() && ids.len() > 1 {
            let named = Vec::from_iter(used_ids.iter().take(MAX_NAMED_EVENTS).map(u32::to_string));
            let more = if used_ids.len() > named.len() { " and more" } else { "" };
            error.detail = format!(
                "nothing was stored, because the ids of these events are in use: {}{more} (counted \
                 from 0). Resend the events singly, to store the new ones and recognize \
                 redeliveries",
                named.join(", ")
            );
        }
        Problem { conflicts, ..error.into() }
    }

    /// The failure of a write that was started. Clients and proxies may repeat a request after 503,
    /// so an unknown outcome never has that status.
    pub(super) fn of_write(mut problem: Problem) -> Problem {
        problem.is_outcome_unknown = !problem.error.is_refusal();
        if problem.is_outcome_unknown && problem.status == StatusCode::SERVICE_UNAVAILABLE {
            problem.status = StatusCode::GATEWAY_TIMEOUT;
        }
        problem
    }

    pub(super) fn write(&self, json: &mut JsonWriter) {
        let Problem { status, error, is_outcome_unknown, conflicts } = self;
        let start = json.bytes.len();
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
        if !conflicts.is_empty() {
            json.open("conflicts", "[");
            for (index, event_id) in conflicts {
                json.open("", "{");
                json.value("index", index);
                json.optional("event_id", event_id.as_ref());
                json.close("}");
            }
            json.close("]");
        }
        json.close("}");
        // The media type has no charset, and clients that do not know it guess one.
        json.escape_from(start, |_| true);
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
