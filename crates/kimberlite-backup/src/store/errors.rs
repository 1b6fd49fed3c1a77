//! Classifies and explains the errors of object stores.
//!
//! The HTTP status is not enough: S3 reports both a timeout and an expired token as 400.

use kimberlite_wire::{Error, ErrorCode};
use object_store::Error as StoreError;
use object_store::client::{HttpError, HttpErrorKind};

/// object_store exposes the status and body of a response only in its message, after this string.
const STATUS_PREFIX: &str = "non-2xx status code: ";
/// Provider error codes that are transient despite their 4xx status.
const TRANSIENT_CODES: [&str; 7] = [
    "BadDigest",
    "ConditionalRequestConflict",
    "IDPCommunicationError",
    "IncompleteBody",
    "OperationAborted",
    "RequestTimeout",
    "Throttling",
];
const CREDENTIAL_CODES: [&str; 5] = [
    "ExpiredToken",
    "ExpiredTokenException",
    "InvalidIdentityToken",
    "InvalidToken",
    "TokenRefreshRequired",
];
const ARCHIVE_CODES: [&str; 3] = ["BlobArchived", "BlobBeingRehydrated", "InvalidObjectState"];

/// Whether a failed request is worth retrying.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FailureKind {
    /// No connection was established: an outage, or a wrong address.
    Unreachable,
    Transient,
    /// It recurs until an operator intervenes.
    Permanent,
}

pub(super) fn classify(error: &StoreError) -> FailureKind {
    let text = with_cause(error);
    if let Some(ErrorResponse { status, code, .. }) = ErrorResponse::parse(&text) {
        let is_transient =
            matches!(status, 408 | 429 | 500 | 502..) || TRANSIENT_CODES.contains(&code);
        return if is_transient { FailureKind::Transient } else { FailureKind::Permanent };
    }
    match causes(error).find_map(|cause| cause.downcast_ref().map(HttpError::kind)) {
        _ if configuration_advice(&text).is_some() => FailureKind::Permanent,
        Some(HttpErrorKind::Connect) => FailureKind::Unreachable,
        Some(_) => FailureKind::Transient,
        None => FailureKind::Permanent,
    }
}

/// `action` is what failed, such as `read s3://backups/clinic`.
pub(super) fn explain(action: &str, error: &StoreError) -> Error {
    let text = with_cause(error);
    let Some(ErrorResponse { status, code, message }) = ErrorResponse::parse(&text) else {
        let advice = configuration_advice(&text).unwrap_or_default();
        return Error::new(ErrorCode::Storage, format!("cannot {action}: {text}{advice}"));
    };
    let (error_code, advice) = match status {
        _ if ARCHIVE_CODES.contains(&code) => (
            ErrorCode::Storage,
            "; the object is archived. Restore or rehydrate the backup's objects to an online \
             storage class, then retry",
        ),
        _ if status == 401 || CREDENTIAL_CODES.contains(&code) => {
            (ErrorCode::AuthFailed, "; renew the credentials, then retry")
        }
        403 => (ErrorCode::PermissionDenied, ""),
        501 => (
            ErrorCode::Storage,
            "; if an S3 server lacks conditional writes, set AWS_CONDITIONAL_PUT=disabled",
        ),
        _ => (ErrorCode::Storage, ""),
    };
    // The rest of an XML body is omitted, because S3 echoes a rejected session token in it.
    let cause = if code.is_empty() { &text } else { &format!("HTTP {status} {code} ({message})") };
    Error::new(error_code, format!("cannot {action}: {cause}{advice}"))
}

/// The message and its innermost cause, which the HTTP client omits.
pub(super) fn with_cause(error: &StoreError) -> String {
    let text = error.to_string();
    match causes(error).last().map(ToString::to_string) {
        Some(cause) if !text.contains(&cause) => format!("{text}: {cause}"),
        _ => text,
    }
}

fn causes(error: &StoreError) -> impl Iterator<Item = &(dyn std::error::Error + 'static)> {
    std::iter::successors(std::error::Error::source(error), |cause| cause.source())
}

/// The remedy for a transport error that is caused by the local configuration.
fn configuration_advice(text: &str) -> Option<&'static str> {
    if text.contains("invalid peer certificate") {
        Some("; for a private CA, set SSL_CERT_FILE to its certificate")
    } else if text.contains("URL scheme is not allowed") {
        Some("; an http:// endpoint requires AWS_ALLOW_HTTP=true, or its AZURE_ or GOOGLE_ form")
    } else {
        None
    }
}

/// All three providers describe errors with the same two XML elements.
struct ErrorResponse<'a> {
    status: u16,
    /// Empty if the body has another format.
    code: &'a str,
    message: &'a str,
}

impl ErrorResponse<'_> {
    fn parse(text: &str) -> Option<ErrorResponse<'_>> {
        let (_, response) = text.split_once(STATUS_PREFIX)?;
        let element = |tag: &str| response.split_once(tag)?.1.split(['<', '\n']).next();
        Some(ErrorResponse {
            status: response.get(..3)?.parse().ok()?,
            code: element("<Code>").unwrap_or_default(),
            message: element("<Message>").unwrap_or_default(),
        })
    }
}
