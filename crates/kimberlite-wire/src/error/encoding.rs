//! The body of an error frame. The engine library and the links between members use it too.

use super::Error;
use crate::codec::{DecodeError, Field};
use crate::generated_contract::{ErrorCode, ErrorReason};
use crate::generated_messages::ErrorBody;
use crate::generated_traits::tag;
use crate::tags::Tags;

/// The encoded length of an [`ErrorBody`] with an empty detail.
const FIXED_BYTES: usize = 25;

impl Error {
    /// The fixed fields of its frame. [`Error::encode`] adds the reason and the stream.
    pub fn to_body(&self) -> ErrorBody {
        ErrorBody {
            code: self.number,
            detail: self.detail.clone(),
            value: self.value,
            retry_after_ms: self.retry_after_ms,
            no_effect: self.no_effect,
        }
    }

    /// The error with these fixed fields; PROTOCOL if its code is 0. [`Error::decode`] also reads
    /// the reason and the stream.
    pub fn from_body(body: ErrorBody) -> Error {
        if body.code == ErrorCode::Ok.number() {
            return Error::protocol("the server sent an error with code 0");
        }
        let code = ErrorCode::from_number(body.code).unwrap_or(ErrorCode::Unknown);
        Error {
            number: body.code,
            value: body.value,
            retry_after_ms: body.retry_after_ms,
            no_effect: body.no_effect,
            ..Error::new(code, body.detail)
        }
    }

    /// Appends the body of an error frame: an [`ErrorBody`], the reason and the tagged fields.
    pub fn encode(&self, out: &mut Vec<u8>) {
        self.to_body().encode(out);
        let mut tags = Tags::default();
        tags.set_unless_default(tag::STREAM_ID, self.stream_id().unwrap_or(0));
        if self.reason != ErrorReason::Unspecified || !tags.as_bytes().is_empty() {
            u32::from(self.reason.number()).put(out);
            out.extend_from_slice(tags.as_bytes());
        }
    }

    /// Reads the body of an error frame. An error with code 0 becomes PROTOCOL.
    pub fn decode(bytes: &[u8]) -> Result<Error, DecodeError> {
        ErrorBody::decode(bytes).map(|body| Error::from_frame(body, bytes))
    }

    /// [`Error::decode`], where `body` was already decoded from `bytes`.
    pub(crate) fn from_frame(body: ErrorBody, bytes: &[u8]) -> Error {
        let rest = bytes.get(FIXED_BYTES + body.detail.len()..).unwrap_or_default();
        let error = Error::from_body(body);
        let Some((number, tags)) = rest.split_first_chunk() else { return error };
        // A later release may send a reason that this one does not know.
        let number = u8::try_from(u32::from_le_bytes(*number)).ok();
        let reason = number.and_then(ErrorReason::from_number).unwrap_or(ErrorReason::Unspecified);
        // Malformed tags must not hide the error, which may say that a write had no effect.
        let tags = Tags::decode(tags).unwrap_or_default();
        error.with_reason(reason).with_stream_id(tags.or_default(tag::STREAM_ID))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(error: &Error) -> Vec<u8> {
        let mut bytes = Vec::new();
        error.encode(&mut bytes);
        bytes
    }

    /// Every reason arrives whatever the message, and leaves the fixed fields alone.
    #[test]
    fn reasons_cross_the_wire() {
        for reason in ErrorReason::ALL {
            let plain = Error::new(reason.code(), "any text").with_value(7);
            let bytes = encoded(&plain.clone().with_reason(reason));
            let error = Error::decode(&bytes).unwrap();
            assert_eq!((error.reason(), error.retry_after_ms, error.value), (reason, 0, 7));
            assert_eq!(ErrorBody::decode(&bytes), Ok(plain.to_body()));
        }
    }

    /// The reason and the stream have the bytes that version 0.1.1 sends and expects.
    #[test]
    fn a_conflict_has_fixed_bytes() {
        let conflict = Error::conflict(ErrorCode::EventIdConflict, "a", 7, "b")
            .with_reason(ErrorReason::ErasedEventId);
        let bytes = encoded(&conflict);
        assert_eq!(conflict.detail, "a of stream 7 b");
        let reason = [ErrorReason::ErasedEventId.number(), 0, 0, 0];
        let stream = [20, 0, 8, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(bytes[FIXED_BYTES + conflict.detail.len()..], [&reason[..], &stream].concat());
        // A follower decodes its leader's error, and encodes it for the client.
        assert_eq!(encoded(&Error::decode(&bytes).unwrap()), bytes);
    }

    /// Neither a delay nor a later version's reason is read as a known reason.
    #[test]
    fn other_numbers_are_not_reasons() {
        let mut denied = Error::new(ErrorCode::PermissionDenied, "no");
        denied.retry_after_ms = ErrorReason::ActorRequired.number().into();
        assert_eq!(denied.reason(), ErrorReason::Unspecified);
        let mut bytes = encoded(&denied);
        assert_eq!(Error::decode(&bytes).as_ref(), Ok(&denied));
        257u32.put(&mut bytes);
        assert_eq!(Error::decode(&bytes), Ok(denied));
    }

    /// A conflict keeps its stream however its detail is worded.
    #[test]
    fn streams_cross_the_wire_as_fields() {
        let conflict = Error::conflict(ErrorCode::OffsetMismatch, "the next offset", 7, "is 3");
        for detail in ["expected offset 2", "a copy of stream 9 differs"] {
            let error = Error::decode(&encoded(&conflict.clone().with_detail(detail))).unwrap();
            assert_eq!((error.stream_id(), error.detail.as_str()), (Some(7), detail));
        }
    }

    /// A message gives an error neither a reason nor a stream.
    #[test]
    fn messages_are_not_interpreted() {
        for code in [ErrorCode::Removed, ErrorCode::OffsetMismatch] {
            let sent = Error::new(code, "offset 0 of stream 2 was erased");
            let error = Error::decode(&encoded(&sent)).unwrap();
            assert_eq!((error.reason(), error.stream_id()), (ErrorReason::Unspecified, None));
        }
    }
}
