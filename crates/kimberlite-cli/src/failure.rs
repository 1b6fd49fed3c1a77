//! Errors of the command: what happened, what to do, and the exit code.

use std::fmt;
use std::io;

use kimberlite::{Error, ErrorCode, ErrorReason};

/// The exit codes. They are a stable interface, documented in docs/guides/cli.md.
pub(crate) mod exit {
    /// Success.
    pub(crate) const OK: u8 = 0;
    /// Any failure without its own code.
    pub(crate) const FAILED: u8 = 1;
    /// An argument, an option, a statement or the input is invalid.
    pub(crate) const USAGE: u8 = 2;
    /// The stream, tenant, offset, reader or file does not exist.
    pub(crate) const NOT_FOUND: u8 = 3;
    /// The token is unknown or does not permit the operation, or a key is missing or wrong.
    pub(crate) const REFUSED: u8 = 4;
    /// No server responded in time; trying again may help.
    pub(crate) const UNAVAILABLE: u8 = 5;
    /// Something else already exists: a different next offset or data class, a file, or the owner
    /// of a named reader.
    pub(crate) const CONFLICT: u8 = 6;
    /// Stored data does not match its hash chain, checksums or signature.
    pub(crate) const NOT_VERIFIED: u8 = 7;
    /// An append or a transaction was interrupted, and its outcome is unknown.
    pub(crate) const UNKNOWN_OUTCOME: u8 = 8;
    /// Added to the number of the signal that ended the command.
    pub(crate) const SIGNAL: u8 = 128;
}

/// Why a command failed or stopped.
#[derive(Debug)]
pub(crate) enum Failure {
    /// An error with a message.
    Error {
        /// The exit code.
        code: u8,
        /// What went wrong, on one line.
        message: String,
        /// What to do about it, if there is something to suggest.
        hint: Option<String>,
    },
    /// The reader of standard output closed it, as `head` does.
    OutputClosed,
    /// A signal ended the command.
    Signal(Signal),
}

/// A signal that ends the command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Signal {
    /// SIGHUP: the terminal is gone.
    Hangup,
    /// SIGINT: Ctrl-C.
    Interrupt,
    /// SIGTERM.
    Terminate,
}

impl Signal {
    /// The signal's number, for the exit code.
    pub(crate) const fn number(self) -> u8 {
        match self {
            Signal::Hangup => 1,
            Signal::Interrupt => 2,
            Signal::Terminate => 15,
        }
    }
}

/// The result of a command.
pub(crate) type CliResult<T> = Result<T, Failure>;

impl Failure {
    /// An error with an exit code.
    pub(crate) fn new(code: u8, message: impl Into<String>) -> Failure {
        Failure::Error { code, message: message.into(), hint: None }
    }

    /// An error with the general exit code.
    pub(crate) fn failed(message: impl Into<String>) -> Failure {
        Failure::new(exit::FAILED, message)
    }

    /// An error about invalid input.
    pub(crate) fn usage(message: impl Into<String>) -> Failure {
        Failure::new(exit::USAGE, message)
    }

    /// Sets the hint.
    pub(crate) fn hint(self, text: impl Into<String>) -> Failure {
        match self {
            Failure::Error { code, message, .. } => {
                Failure::Error { code, message, hint: Some(text.into()) }
            }
            other => other,
        }
    }

    /// Prefixes the message with what was attempted.
    pub(crate) fn during(self, what: impl fmt::Display) -> Failure {
        match self {
            Failure::Error { code, message, hint } => {
                Failure::Error { code, message: format!("{what}: {message}"), hint }
            }
            other => other,
        }
    }

    /// An error about a file that could not be opened, read or written.
    pub(crate) fn file(path: &std::path::Path, error: &io::Error) -> Failure {
        let code = match error.kind() {
            io::ErrorKind::NotFound => exit::NOT_FOUND,
            _ => exit::FAILED,
        };
        Failure::new(code, format!("{}: {error}", path.display()))
    }

    /// The exit code.
    pub(crate) fn code(&self) -> u8 {
        match self {
            Failure::Error { code, .. } => *code,
            Failure::OutputClosed => exit::OK,
            Failure::Signal(signal) => exit::SIGNAL + signal.number(),
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        let code = if error.outcome_unknown.is_some() {
            exit::UNKNOWN_OUTCOME
        } else if matches!(error.reason(), ErrorReason::ValueTaken | ErrorReason::DuplicateValues) {
            exit::CONFLICT
        } else {
            code_of(error.code)
        };
        let message = if error.detail.is_empty() {
            error.code.message().trim_end_matches('.').to_string()
        } else {
            error.detail.clone()
        };
        let message = format!("{message} [{}]", error.code.name());
        Failure::Error { code, message, hint: hint_of(&error).map(str::to_string) }
    }
}

/// The exit code of each error; unknown ones have the general code.
fn code_of(code: ErrorCode) -> u8 {
    match code {
        ErrorCode::StreamNotFound
        | ErrorCode::TenantNotFound
        | ErrorCode::TenantMoved
        | ErrorCode::OffsetOutOfRange
        | ErrorCode::Removed => exit::NOT_FOUND,
        ErrorCode::InvalidArgument
        | ErrorCode::InvalidDataClass
        | ErrorCode::InvalidUtf8
        | ErrorCode::LimitExceeded
        | ErrorCode::QuerySyntax => exit::USAGE,
        ErrorCode::AuthFailed | ErrorCode::PermissionDenied | ErrorCode::KeyUnavailable => {
            exit::REFUSED
        }
        ErrorCode::ConnectionFailed
        | ErrorCode::ClusterUnavailable
        | ErrorCode::Overloaded
        | ErrorCode::Timeout => exit::UNAVAILABLE,
        ErrorCode::OffsetMismatch
        | ErrorCode::EventIdConflict
        | ErrorCode::StreamExists
        | ErrorCode::Retained
        | ErrorCode::ReaderTaken => exit::CONFLICT,
        ErrorCode::Corruption | ErrorCode::ProofInvalid => exit::NOT_VERIFIED,
        _ => exit::FAILED,
    }
}

/// Whether a call was refused only because it names no person.
pub(crate) fn needs_actor(error: &Error) -> bool {
    error.reason() == ErrorReason::ActorRequired
}

/// What a user of the command can do; the general advice of the API is for programs.
fn hint_of(error: &Error) -> Option<&'static str> {
    match error.reason() {
        ErrorReason::ActorRequired => {
            Some("name the person with --acting-for USER or KIMBERLITE_ACTING_FOR")
        }
        ErrorReason::EventsExpired => {
            Some("read, tail, follow and export continue with --skip-expired")
        }
        // Their details name the remedy.
        ErrorReason::ReadOnly
        | ErrorReason::RemovalDisabled
        | ErrorReason::RemovalNotAllowed
        | ErrorReason::NameCaseMismatch
        | ErrorReason::ValueTaken
        | ErrorReason::DuplicateValues
        | ErrorReason::QueryTimeLimit => None,
        _ => hint_of_code(error.code),
    }
}

fn hint_of_code(code: ErrorCode) -> Option<&'static str> {
    Some(match code {
        ErrorCode::ConnectionFailed => {
            "check --address and that the server is running; `kimberlite dev` starts one"
        }
        ErrorCode::AuthFailed => "pass the token with --token-file FILE or KIMBERLITE_TOKEN",
        ErrorCode::PermissionDenied => "use a token whose role and grants allow this on the tenant",
        ErrorCode::TenantNotFound => "check --tenant",
        ErrorCode::TenantMoved => "`kimberlite tenants status TENANT` shows the state of the move",
        ErrorCode::StreamNotFound => {
            "`kimberlite streams list` shows all streams, `kimberlite streams create` creates one"
        }
        ErrorCode::Timeout => "allow more time with --timeout-ms",
        ErrorCode::ClusterUnavailable | ErrorCode::Overloaded => "try again in a moment",
        ErrorCode::StreamExists => "use another name, or the existing data class",
        ErrorCode::ReaderTaken => "`kimberlite readers` shows which readers are active",
        ErrorCode::VersionMismatch => "install compatible versions",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Errors keep their name and get the exit code of their kind; an unknown outcome takes
    /// precedence.
    #[test]
    fn errors_have_codes() {
        let of = |code| Failure::from(Error::new(code, "x")).code();
        assert_eq!(of(ErrorCode::StreamNotFound), exit::NOT_FOUND);
        assert_eq!(of(ErrorCode::QuerySyntax), exit::USAGE);
        assert_eq!(of(ErrorCode::AuthFailed), exit::REFUSED);
        assert_eq!(of(ErrorCode::Timeout), exit::UNAVAILABLE);
        assert_eq!(of(ErrorCode::OffsetMismatch), exit::CONFLICT);
        assert_eq!(of(ErrorCode::Corruption), exit::NOT_VERIFIED);
        assert_eq!(of(ErrorCode::Storage), exit::FAILED);
        let key = kimberlite::AppendKey { producer_id: 1, sequence: 1 };
        let mut cut = Error::new(ErrorCode::Timeout, "");
        cut.outcome_unknown = Some(key);
        assert_eq!(Failure::from(cut).code(), exit::UNKNOWN_OUTCOME);
        assert_eq!(Failure::Signal(Signal::Terminate).code(), 143);
    }
}
