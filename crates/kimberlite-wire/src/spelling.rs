//! The rule that a call must spell a stream's name exactly.
//!
//! SQL ignores the ASCII case of table names, so no two streams of a tenant differ only in case.
//! Case-sensitive ids can still produce two such names, and one must not reach the other's events.

use crate::error::Error;
use crate::generated_contract::{ErrorCode, ErrorReason};

/// Checks the name in a call against the name of the stream that it matches when case is ignored.
/// The error contains `stored`, so the caller must already be allowed to see that stream.
///
/// The code is not STREAM_NOT_FOUND, which aggregates and many programs treat as an empty stream.
pub fn check_spelling(given: &str, stored: &str) -> Result<(), Error> {
    debug_assert!(given.eq_ignore_ascii_case(stored));
    if given == stored {
        return Ok(());
    }
    let detail = format!(
        "the name {given:?} differs only in case from the existing stream {stored:?}; use that \
         spelling, or a name that differs in more than case"
    );
    Err(Error::new(ErrorCode::StreamExists, detail).with_reason(ErrorReason::NameCaseMismatch))
}
