//! Typed reasons, which tell apart the causes of one error code.
//!
//! Released programs construct `Error` and `ErrorBody` with literals, so neither can gain a field.
//! An `Error` that is not retryable therefore keeps its reason in `retry_after_ms`, for which it has
//! no other use. On the wire and in the C ABI, the two are separate.

use super::Error;
use crate::codec::{DecodeError, Field};
use crate::generated_contract::{ErrorCode, ErrorReason};
use crate::generated_messages::ErrorBody;
use crate::generated_traits::tag;
use crate::tags::Tags;

/// Servers before protocol version 4 send no reason. These parts of their messages identify it.
const RELEASED_MESSAGES: [(ErrorReason, &str); 10] = [
    (ErrorReason::ActorRequired, " has require_actor;"),
    (ErrorReason::ReadOnly, " is open read-only,"),
    (ErrorReason::RemovalDisabled, " needs removal,"),
    (ErrorReason::RemovalNotAllowed, " needs allow_removal,"),
    (ErrorReason::EventsExpired, " has expired;"),
    (ErrorReason::EventErased, " was erased"),
    (ErrorReason::QueryTimeLimit, " raise query.timeout_ms"),
    (ErrorReason::UnknownTable, "no such table: "),
    (ErrorReason::DamagedBlock, " on are damaged"),
    (ErrorReason::UnknownRelayedWrite, " unknown role or operation"),
];

impl ErrorReason {
    /// The code of errors with this reason. It must not be retryable.
    const fn code(self) -> ErrorCode {
        match self {
            Self::Unspecified => ErrorCode::Internal,
            Self::ActorRequired
            | Self::ReadOnly
            | Self::RemovalDisabled
            | Self::RemovalNotAllowed => ErrorCode::PermissionDenied,
            Self::EventsExpired | Self::EventErased | Self::HistoryChanged => ErrorCode::Removed,
            Self::ScopeWidened => ErrorCode::OffsetOutOfRange,
            Self::ErasedEventId => ErrorCode::EventIdConflict,
            Self::QueryTimeLimit => ErrorCode::Timeout,
            Self::QuotaExceeded => ErrorCode::LimitExceeded,
            Self::UnknownTable => ErrorCode::QuerySyntax,
            Self::DamagedBlock => ErrorCode::Corruption,
            Self::UnknownRelayedWrite => ErrorCode::Protocol,
            Self::AddressInUse
            | Self::InsecureListener
            | Self::UnknownType
            | Self::InvalidData
            | Self::RuleViolated => ErrorCode::InvalidArgument,
        }
    }

    fn of_number(number: u32) -> ErrorReason {
        u8::try_from(number).ok().and_then(Self::from_number).unwrap_or(Self::Unspecified)
    }

    fn of_released_message(error: &Error) -> ErrorReason {
        // Text between quotes is the user's.
        let mut parts = error.detail.as_bytes().split(|byte| *byte == b'"');
        let ends = [parts.next().unwrap_or_default(), parts.next_back().unwrap_or_default()];
        let contains =
            |text: &[u8]| ends.iter().any(|end| end.windows(text.len()).any(|w| w == text));
        RELEASED_MESSAGES
            .iter()
            .find(|(reason, text)| reason.code() == error.code && contains(text.as_bytes()))
            .map_or(Self::Unspecified, |(reason, _)| *reason)
    }
}

impl Error {
    /// Sets the reason, unless it belongs to another code.
    pub fn with_reason(mut self, reason: ErrorReason) -> Error {
        if reason.code() == self.code {
            self.retry_after_ms = reason.number().into();
        }
        self
    }

    /// The cause, where the code has several. Use it instead of matching the detail.
    pub fn reason(&self) -> ErrorReason {
        let reason = ErrorReason::of_number(self.retry_after_ms);
        if reason.code() == self.code { reason } else { ErrorReason::Unspecified }
    }

    /// How long to wait before the next attempt; 0 if unspecified.
    pub fn retry_delay_ms(&self) -> u32 {
        if self.reason() == ErrorReason::Unspecified { self.retry_after_ms } else { 0 }
    }

    /// Appends the body of an error frame: an [`ErrorBody`], the reason and the tagged fields.
    pub fn encode(&self, out: &mut Vec<u8>) {
        ErrorBody { retry_after_ms: self.retry_delay_ms(), ..self.to_body() }.encode(out);
        let mut tags = Tags::default();
        tags.set_unless_default(tag::STREAM_ID, self.stream_id().unwrap_or(0));
        if self.reason() != ErrorReason::Unspecified || !tags.as_bytes().is_empty() {
            u32::from(self.reason().number()).put(out);
            out.extend_from_slice(tags.as_bytes());
        }
    }

    /// Reads the body of an error frame. An error with code 0 becomes PROTOCOL.
    pub fn decode(bytes: &[u8]) -> Result<Error, DecodeError> {
        ErrorBody::decode(bytes).map(|body| Error::from_frame(body, bytes))
    }

    /// [`Error::decode`], where `body` was already decoded from `bytes`.
    pub(crate) fn from_frame(body: ErrorBody, bytes: &[u8]) -> Error {
        /// The encoded length of an [`ErrorBody`] with an empty detail.
        const FIXED_BYTES: usize = 25;
        let rest = bytes.get(FIXED_BYTES + body.detail.len()..).unwrap_or_default();
        let mut error = Error::from_body(body);
        // A peer's delay must not be mistaken for a reason.
        error.retry_after_ms = error.retry_delay_ms();
        let Some((number, tags)) = rest.split_first_chunk() else {
            let reason = ErrorReason::of_released_message(&error);
            return error.with_reason(reason);
        };
        // Malformed tags must not hide the error, which may say that a write had no effect.
        if let Some(stream_id) = Tags::decode(tags).ok().and_then(|tags| tags.get(tag::STREAM_ID)) {
            error.set_stream_id(stream_id);
        }
        error.with_reason(ErrorReason::of_number(u32::from_le_bytes(*number)))
    }
}

#[cfg(test)]
mod tests {
    use super::ErrorReason::*;
    use super::*;

    fn encoded(error: &Error) -> Vec<u8> {
        let mut bytes = Vec::new();
        error.encode(&mut bytes);
        bytes
    }

    /// Every reason arrives whatever the message, and released clients see no change.
    #[test]
    fn reasons_cross_the_wire() {
        for reason in ErrorReason::ALL {
            let plain = Error::new(reason.code(), "any text").with_value(7);
            assert!(!plain.is_retryable());
            let bytes = encoded(&plain.clone().with_reason(reason));
            let error = Error::decode(&bytes).unwrap();
            assert_eq!((error.reason(), error.retry_delay_ms(), error.value), (reason, 0, 7));
            assert_eq!(ErrorBody::decode(&bytes), Ok(plain.to_body()));
        }
    }

    /// Neither a delay nor a later version's reason is read as a known reason.
    #[test]
    fn other_numbers_are_not_reasons() {
        let busy = Error { retry_after_ms: 1, ..Error::new(ErrorCode::Overloaded, "") };
        assert_eq!((busy.reason(), busy.retry_delay_ms()), (Unspecified, 1));
        assert_eq!(Error::decode(&encoded(&busy)), Ok(busy));
        let denied = Error::new(ErrorCode::PermissionDenied, "it has require_actor;");
        let mut bytes = Vec::new();
        ErrorBody { retry_after_ms: 1, ..denied.to_body() }.encode(&mut bytes);
        257u32.put(&mut bytes);
        assert_eq!(Error::decode(&bytes), Ok(denied));
    }

    /// A conflict's stream comes from its tagged field, however the server words the detail.
    #[test]
    fn streams_cross_the_wire_as_fields() {
        let conflict = Error::conflict(ErrorCode::OffsetMismatch, "the next offset", 7, "is 3");
        let bytes = encoded(&conflict);
        assert_eq!(Error::decode(&bytes), Ok(conflict.clone()));
        let after_body = &bytes[25 + conflict.detail.len()..];
        for detail in ["expected offset 2", "a copy of stream 9 differs"] {
            let mut reworded = Vec::new();
            ErrorBody { detail: detail.into(), ..conflict.to_body() }.encode(&mut reworded);
            let error = Error::decode(&[&reworded, after_body].concat()).unwrap();
            assert_eq!((error.stream_id(), error.detail.ends_with(detail)), (Some(7), true));
        }
    }

    /// The messages of released servers get their reasons, and quoted names cannot imitate them.
    #[test]
    fn released_messages_have_reasons() {
        let reason_of = |code, detail: &str| {
            Error::decode(&encoded(&Error::new(code, detail))).unwrap().reason()
        };
        for (reason, detail) in [
            (ActorRequired, r#"read needs a person, because the token of "a" has require_actor; "#),
            (ReadOnly, "the database is open read-only, so nothing was written"),
            (RemovalDisabled, "erase needs removal, which is disabled or unavailable"),
            (RemovalNotAllowed, r#"erase needs allow_removal, which "a" does not have"#),
            (EventsExpired, r#"offset 0 of stream "s" has expired; the first retained offset"#),
            (EventErased, r#"offset 0 of stream "it has expired;" was erased"#),
            (QueryTimeLimit, "or timestamp, or raise query.timeout_ms in the server's"),
            (UnknownTable, "no such table: t (at byte 14 of the statement)"),
            (DamagedBlock, "the events from offset 0 of stream 2 on are damaged (checksum)"),
            (UnknownRelayedWrite, "a relayed write has an unknown role or operation"),
        ] {
            assert_eq!(reason_of(reason.code(), detail), reason);
            assert_eq!(reason_of(ErrorCode::Storage, detail), Unspecified);
        }
        let detail = format!("stream {:?} needs a read grant", "\" has require_actor; \"");
        assert_eq!(reason_of(ErrorCode::PermissionDenied, &detail), Unspecified);
    }
}
