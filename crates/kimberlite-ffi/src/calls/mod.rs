//! How operations run. Each has one body, generic over [`Call`]: for a [`BlockingCall`] the
//! caller's thread waits, for a [`SubmittedCall`] the operation's completion goes to a queue.
//! Exports make the call from their arguments and pass it to the body. A submitted operation
//! completes exactly once, whether it succeeds, fails, panics or is cancelled.

mod blocking;
mod call_options;
mod call_result;
mod submitted;
mod target;

use std::future::Future;
use std::sync::Arc;

use kimberlite_client::{CallOptions, Stop};
use kimberlite_wire::Error;

pub(crate) use blocking::{BlockingCall, wait};
pub use call_options::KmbCallOptions;
pub(crate) use call_options::read_options;
pub(crate) use call_result::CallResult;
pub(crate) use submitted::SubmittedCall;
use target::OperationTarget;

/// A call of an operation that gives a `T`: its options, and how the caller gets the result.
pub(crate) trait Call<T: CallResult>: Sized {
    /// Runs the operation, whose future `operation` makes from the target and the call's options.
    fn run<Target, Fut>(
        self,
        target: Target,
        operation: impl FnOnce(Target, CallOptions) -> Fut + Send + 'static,
    ) -> Result<(), Error>
    where
        Target: OperationTarget,
        Fut: Future<Output = Result<T, Error>> + Send + 'static;

    /// Has kmb_cancel request this stop instead of dropping the future, for an operation whose
    /// error matters even then. `None` if nobody can cancel the call.
    fn cancelled_by_stop(&mut self) -> Option<Arc<Stop>>;
}
