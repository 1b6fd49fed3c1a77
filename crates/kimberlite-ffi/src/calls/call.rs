//! The options of a call, and how its caller gets the result.

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;

use kimberlite_client::{CallOptions, Stop};
use kimberlite_wire::{CompletionKind, Error};

use super::blocking::wait;
use super::call_options::{KmbCallOptions, read_options};
use super::call_result::CallResult;
use super::submitted::SubmittedCall;
use super::target::OperationTarget;
use crate::boundary::arguments::OutParam;
use crate::boundary::vector_state::reset_vector_state;
use crate::objects::client::ClientState;
use crate::queue::KmbQueue;

/// A call of an operation that returns a `T`.
pub(crate) struct Call<T: CallResult> {
    mode: CallMode<T::Output>,
    options: CallOptions,
}

/// With a trait instead, the library would contain every operation's future twice.
enum CallMode<Output> {
    Blocking(OutParam<Output>),
    Submitted(SubmittedCall),
}

impl<T: CallResult> Call<T> {
    fn new(mode: CallMode<T::Output>) -> Call<T> {
        reset_vector_state();
        Call { mode, options: CallOptions::default() }
    }

    /// A call whose result is written to `output` before it returns.
    pub(crate) fn blocking(output: OutParam<T::Output>) -> Call<T> {
        Call::new(CallMode::Blocking(output))
    }

    /// A call that returns immediately, and whose completion goes to a queue.
    ///
    /// # Safety
    /// `operation_out` must be NULL or valid for writing until the operation has started.
    pub(crate) unsafe fn submitted(
        queue: *mut KmbQueue,
        kind: CompletionKind,
        tag: u64,
        operation_out: *mut u64,
    ) -> Result<Call<T>, Error> {
        // SAFETY: the caller's promise.
        let call = unsafe { SubmittedCall::new(queue, kind, tag, operation_out)? };
        Ok(Call::new(CallMode::Submitted(call)))
    }

    /// Replaces the default options.
    ///
    /// # Safety
    /// The pointer must be NULL or valid for reading.
    pub(crate) unsafe fn with_options(self, options: *const KmbCallOptions) -> Result<Self, Error> {
        // SAFETY: the caller's promise.
        Ok(Call { options: unsafe { read_options(options)? }, ..self })
    }

    /// Runs the future that `operation` creates from the target and the call's options.
    pub(crate) fn run<Target, Fut>(
        self,
        target: Target,
        operation: impl FnOnce(Target, CallOptions) -> Fut + Send + 'static,
    ) -> Result<(), Error>
    where
        Target: OperationTarget,
        Fut: Future<Output = Result<T, Error>> + Send + 'static,
    {
        let Call { mode, options } = self;
        match mode {
            CallMode::Blocking(output) => {
                // A future has several kilobytes, which passing it by value would copy.
                let result = wait(pin!(operation(target, options)))?;
                output.write(result.into_output());
                Ok(())
            }
            CallMode::Submitted(call) => {
                let pending = target.client().map(ClientState::begin).transpose()?;
                let future = async move { operation(target, options).await.map(T::into_payload) };
                call.start(pending, Box::pin(future))
            }
        }
    }

    /// Has kmb_cancel request this stop instead of dropping the future, for an operation whose
    /// error matters even then. `None` if nobody can cancel the call.
    pub(crate) fn cancelled_by_stop(&mut self) -> Option<Arc<Stop>> {
        match &mut self.mode {
            CallMode::Blocking(_) => None,
            CallMode::Submitted(call) => Some(call.cancelled_by_stop()),
        }
    }
}
