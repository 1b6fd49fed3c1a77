//! Typed reasons, which tell apart the causes of one error code.

use super::Error;
use crate::generated_contract::{ErrorCode, ErrorReason};

impl ErrorReason {
    /// The code of errors with this reason.
    pub(super) const fn code(self) -> ErrorCode {
        match self {
            Self::Unspecified => ErrorCode::Internal,
            Self::ActorRequired
            | Self::ReadOnly
            | Self::RemovalDisabled
            | Self::RemovalNotAllowed => ErrorCode::PermissionDenied,
            Self::EventsExpired | Self::EventErased | Self::HistoryChanged => ErrorCode::Removed,
            Self::ScopeWidened => ErrorCode::OffsetOutOfRange,
            Self::NameCaseMismatch => ErrorCode::StreamExists,
            Self::ErasedEventId => ErrorCode::EventIdConflict,
            Self::QueryTimeLimit => ErrorCode::Timeout,
            Self::QuotaExceeded => ErrorCode::LimitExceeded,
            Self::UnknownTable => ErrorCode::QuerySyntax,
            Self::DamagedBlock => ErrorCode::Corruption,
            Self::UnknownRelayedWrite => ErrorCode::Protocol,
            Self::UnverifiableEvents => ErrorCode::ProofInvalid,
            Self::AddressInUse
            | Self::OtherSubjects
            | Self::InsecureListener
            | Self::UnknownType
            | Self::InvalidData
            | Self::RuleViolated
            | Self::ValueTaken
            | Self::DuplicateValues
            | Self::SubjectWithoutEvents => ErrorCode::InvalidArgument,
        }
    }
}

impl Error {
    /// Sets the reason, unless it belongs to another code.
    pub fn with_reason(mut self, reason: ErrorReason) -> Error {
        if reason.code() == self.code {
            self.reason = reason;
        }
        self
    }

    /// The cause, where the code has several. Use it instead of matching the detail.
    pub const fn reason(&self) -> ErrorReason {
        self.reason
    }
}
