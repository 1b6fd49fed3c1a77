//! Appends to several streams that happen together or not at all.

use crate::error::Error;
use crate::generated_contract::constant::ANY_OFFSET;
use crate::generated_contract::{ErrorCode, limit};
use crate::generated_messages::TransactRequest;

impl TransactRequest {
    /// Refuses a transaction that no state of the database would allow.
    pub fn check(&self) -> Result<(), Error> {
        let parts = (self.appends.len() + self.unchanged.len()) as u64;
        if parts > limit::TRANSACTION_STREAMS {
            let what = "the number of the transaction's appends and conditions";
            return Err(Error::limit(what, parts, limit::TRANSACTION_STREAMS));
        }
        if self.appends.is_empty() {
            return Err(Error::invalid("appends is empty; a transaction needs at least one"));
        }
        for (index, append) in self.appends.iter().enumerate() {
            let stream_id = append.stream_id;
            if append.count == 0 {
                let detail = format!("append {index} has no events; give at least one");
                return Err(Error::invalid(detail));
            }
            if self.appends[..index].iter().any(|earlier| earlier.stream_id == stream_id) {
                let detail = format!("stream {stream_id} has two appends; merge them");
                return Err(Error::invalid(detail));
            }
        }
        match self.unchanged.iter().position(|condition| condition.offset == ANY_OFFSET) {
            Some(index) => Err(Error::invalid(format!(
                "the offset of condition {index} is {ANY_OFFSET}; give the stream's next offset"
            ))),
            None => Ok(()),
        }
    }

    /// Whether a refusal proves that no copy of this request was or will be carried out: a stream
    /// is beyond the offset that it must have, which the server marks with `no_effect`.
    pub const fn is_refused_for_good(error: &Error) -> bool {
        matches!(error.code, ErrorCode::OffsetMismatch) && error.no_effect
    }
}
