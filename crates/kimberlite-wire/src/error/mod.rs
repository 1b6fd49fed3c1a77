//! The error type of every layer.

mod encoding;
mod reason;

use std::fmt;
use std::num::NonZeroU64;

use crate::codec::DecodeError;
use crate::generated_contract::{ErrorCode, ErrorReason};

/// Settles an append whose outcome is unknown: append the same events again with this key. They are
/// never appended twice, and the result is that of the one append.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct AppendKey {
    /// The producer that sent the append.
    pub producer_id: u64,
    /// The producer's number for it.
    pub sequence: u64,
}

/// An error: its code, and a detail that says what was wrong and what to do. It never contains a
/// token, event data or the value of a parameter.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Error {
    /// What went wrong; `Unknown` for a number that this version does not know.
    pub code: ErrorCode,
    /// The code's number, or the received one if the code is `Unknown`.
    pub number: u32,
    /// What was wrong with which field or bound.
    pub detail: String,
    /// Depends on the code: the actual next offset, the position in a statement, or the bound; else
    /// 0.
    pub value: u64,
    /// For retryable errors, how long to wait before the next attempt; 0 if unspecified.
    pub retry_after_ms: u32,
    /// The request certainly changed nothing, although the code alone, such as STORAGE, leaves that
    /// open.
    pub no_effect: bool,
    /// The key of an append that was sent and whose outcome is unknown.
    pub outcome_unknown: Option<AppendKey>,
    /// Private, because it must belong to the code.
    reason: ErrorReason,
    /// Stream ids start at 1, so the `Option` takes no space.
    stream_id: Option<NonZeroU64>,
}

// Hot paths return `Result<_, Error>` by value.
const _: () = assert!(size_of::<Error>() <= 80);

impl Error {
    /// An error with a detail. The code `Ok` is a bug of the caller and becomes INTERNAL.
    // Marking it cold makes the compiler optimize the paths that lead to an error for size.
    #[cold]
    #[inline(never)]
    pub fn new(code: ErrorCode, detail: impl Into<String>) -> Error {
        let code = if matches!(code, ErrorCode::Ok) { ErrorCode::Internal } else { code };
        Error {
            code,
            number: code.number(),
            detail: detail.into(),
            value: 0,
            retry_after_ms: 0,
            no_effect: false,
            outcome_unknown: None,
            reason: ErrorReason::Unspecified,
            stream_id: None,
        }
    }

    /// Replaces the detail, and keeps everything else.
    pub fn with_detail(mut self, detail: impl Into<String>) -> Error {
        self.detail = detail.into();
        self
    }

    /// Puts "`context`: " before the detail, and keeps everything else.
    pub fn with_context(self, context: impl fmt::Display) -> Error {
        let detail = format!("{context}: {}", self.detail);
        self.with_detail(detail)
    }

    /// Sets the value.
    pub fn with_value(mut self, value: u64) -> Error {
        self.value = value;
        self
    }

    /// Marks that the request certainly changed nothing.
    pub fn without_effect(mut self) -> Error {
        self.no_effect = true;
        self
    }

    /// Whether an append that was sent once and failed with this error certainly did not happen.
    pub const fn is_refusal(&self) -> bool {
        self.no_effect
            || !matches!(
                self.code,
                ErrorCode::Timeout
                    | ErrorCode::Cancelled
                    | ErrorCode::Closed
                    | ErrorCode::Internal
                    | ErrorCode::Panic
                    | ErrorCode::Storage
                    | ErrorCode::Unknown
            )
    }

    /// Whether another call may succeed later, without the risk of a duplicate.
    pub const fn is_retryable(&self) -> bool {
        self.code.is_retryable()
    }

    /// The stream of an OFFSET_MISMATCH or EVENT_ID_CONFLICT.
    pub fn stream_id(&self) -> Option<u64> {
        self.stream_id.map(NonZeroU64::get)
    }

    /// Sets the stream, unless the code has none.
    fn with_stream_id(mut self, stream_id: u64) -> Error {
        if matches!(self.code, ErrorCode::OffsetMismatch | ErrorCode::EventIdConflict) {
            self.stream_id = NonZeroU64::new(stream_id);
        }
        self
    }

    /// An error with a [`Error::stream_id`]. Its detail is "`what` of stream N `rest`".
    pub fn conflict(code: ErrorCode, what: &str, stream_id: u64, rest: &str) -> Error {
        Error::new(code, format!("{what} of stream {stream_id} {rest}")).with_stream_id(stream_id)
    }

    /// INVALID_ARGUMENT.
    pub fn invalid(detail: impl Into<String>) -> Error {
        Error::new(ErrorCode::InvalidArgument, detail)
    }

    /// PROTOCOL.
    pub fn protocol(detail: impl Into<String>) -> Error {
        Error::new(ErrorCode::Protocol, detail)
    }

    /// LIMIT_EXCEEDED: `what` is `actual`, but may be at most `bound`.
    pub fn limit(what: &str, actual: u64, bound: u64) -> Error {
        let detail = format!("{what} is {actual}; at most {bound} is allowed");
        Error::new(ErrorCode::LimitExceeded, detail).with_value(bound)
    }

    pub(crate) fn unknown_option(name: &str, kind: &str) -> Error {
        Error::invalid(format!("there is no option {name:?} that takes a {kind}"))
    }

    pub(crate) fn option_out_of_range(name: &str, value: u64, minimum: u64, maximum: u64) -> Error {
        Error::invalid(format!("option {name} is {value}; it must be from {minimum} to {maximum}"))
    }
}

/// OVERLOADED, with the advice to wait that long before trying again.
pub fn overloaded(detail: impl Into<String>, retry_after_ms: u32) -> Error {
    let mut error = Error::new(ErrorCode::Overloaded, detail.into());
    error.retry_after_ms = retry_after_ms;
    error
}

/// A retryable error for an operation that a removal has overtaken.
pub fn removed_meanwhile(stream: &str) -> Error {
    overloaded(format!("events of stream {stream:?} were removed during the call; try again"), 1)
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({}): {}", self.code.name(), self.number, self.code.message())?;
        if !self.detail.is_empty() {
            write!(f, " {}", self.detail)?;
        }
        Ok(())
    }
}

impl std::error::Error for Error {}

impl From<DecodeError> for Error {
    fn from(e: DecodeError) -> Error {
        Error::protocol(e.to_string())
    }
}
