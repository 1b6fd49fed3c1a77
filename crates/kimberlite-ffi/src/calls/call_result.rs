//! What operations give, in the form that C gets.

use crate::owned::ResultPointer;
use crate::queue::CompletionPayload;

/// The result of an operation, which a blocking call writes to its output and a completion carries.
pub(crate) trait CallResult: Send + 'static {
    /// The type of the output.
    type Output;

    fn into_output(self) -> Self::Output;

    fn into_payload(self) -> CompletionPayload;
}

impl CallResult for () {
    type Output = ();

    fn into_output(self) {}

    fn into_payload(self) -> CompletionPayload {
        CompletionPayload::default()
    }
}

impl CallResult for u64 {
    type Output = u64;

    fn into_output(self) -> u64 {
        self
    }

    fn into_payload(self) -> CompletionPayload {
        CompletionPayload { values: [self, 0, 0], ..CompletionPayload::default() }
    }
}

impl CallResult for bool {
    type Output = bool;

    fn into_output(self) -> bool {
        self
    }

    fn into_payload(self) -> CompletionPayload {
        u64::from(self).into_payload()
    }
}

impl<C: 'static> CallResult for ResultPointer<C> {
    type Output = *mut C;

    fn into_output(self) -> *mut C {
        self.0
    }

    fn into_payload(self) -> CompletionPayload {
        CompletionPayload { result: self.0.cast(), ..CompletionPayload::default() }
    }
}
