//! The error type of every layer.

mod reason;

use std::fmt;

use crate::codec::DecodeError;
use crate::generated_contract::ErrorCode;
use crate::generated_messages::ErrorBody;

/// Precedes the stream id in the detail of a conflict. `Error` stores the id there, because programs
/// construct it with literals, and so do protocol versions before 5.
const STREAM_MARKER: &str = " of stream ";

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
    /// For retryable errors, how long to wait before the next attempt; 0 if unspecified. Other
    /// errors store their [`Error::reason`] here.
    pub retry_after_ms: u32,
    /// The request certainly changed nothing, although the code alone, such as STORAGE, leaves that
    /// open.
    pub no_effect: bool,
    /// The key of an append that was sent and whose outcome is unknown.
    pub outcome_unknown: Option<AppendKey>,
}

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
        }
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
        if !matches!(self.code, ErrorCode::OffsetMismatch | ErrorCode::EventIdConflict) {
            return None;
        }
        let (detail, marker) = (self.detail.as_bytes(), STREAM_MARKER.as_bytes());
        let start = detail.windows(marker.len()).position(|bytes| bytes == marker)? + marker.len();
        let mut digits = detail.iter().skip(start).take_while(|byte| byte.is_ascii_digit());
        let id = digits.try_fold(0u64, |id, d| id.checked_mul(10)?.checked_add((d - b'0').into()));
        id.filter(|id| *id != 0)
    }

    /// Makes [`Error::stream_id`] return this id, whatever the detail says.
    fn set_stream_id(&mut self, stream_id: u64) {
        if self.stream_id() != Some(stream_id) {
            self.detail = format!("conflict{STREAM_MARKER}{stream_id}: {}", self.detail);
        }
    }

    /// The detail, with this name in place of the [`Error::stream_id`] if there is one.
    pub fn detail_with_stream_name(&self, name: &str) -> String {
        let Some(id) = self.stream_id() else { return self.detail.clone() };
        self.detail.replacen(
            &format!("{STREAM_MARKER}{id}"),
            &format!("{STREAM_MARKER}{name:?}"),
            1,
        )
    }

    /// An error with a [`Error::stream_id`]. Its detail is "`what` of stream N `rest`", so `what`
    /// must not contain user text.
    pub fn conflict(code: ErrorCode, what: &str, stream_id: u64, rest: &str) -> Error {
        Error::new(code, format!("{what}{STREAM_MARKER}{stream_id} {rest}"))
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

    /// The body of the frame that carries it.
    pub fn to_body(&self) -> ErrorBody {
        ErrorBody {
            code: self.number,
            detail: self.detail.clone(),
            value: self.value,
            retry_after_ms: self.retry_after_ms,
            no_effect: self.no_effect,
        }
    }

    /// The error in a frame; PROTOCOL if its code is 0.
    pub fn from_body(body: ErrorBody) -> Error {
        if body.code == ErrorCode::Ok.number() {
            return Error::protocol("the server sent an error with code 0");
        }
        let code = ErrorCode::from_number(body.code).unwrap_or(ErrorCode::Unknown);
        Error {
            code,
            number: body.code,
            detail: body.detail,
            value: body.value,
            retry_after_ms: body.retry_after_ms,
            no_effect: body.no_effect,
            outcome_unknown: None,
        }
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
