//! The one point that records denials. Every response passes it, including its payload, and so does
//! every error with which a server rejects a known caller.

use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::Error;

use super::denial::Denial;
use super::recorder::AuditRecorder;
use super::refusals::Attempt;
use crate::caller::Caller;
use crate::response::{BoxFuture, OperationResult, PayloadStream, TaggedResponse};

/// The longest time that a denial waits for its record.
const MAX_WAIT: Duration = Duration::from_secs(1);

/// A request whose outcome is not known yet.
pub(crate) struct AuditedCall {
    pub(crate) audit: Arc<AuditRecorder>,
    pub(crate) caller: Arc<Caller>,
    pub(crate) attempt: Attempt,
    pub(crate) timeout: Option<Duration>,
}

impl AuditedCall {
    /// Returns the same response, whose errors pass through [`AuditedCall::fail`].
    pub(crate) fn observe(
        self,
        response: BoxFuture<'static, OperationResult>,
    ) -> BoxFuture<'static, OperationResult> {
        Box::pin(async move {
            let error = match response.await {
                Ok(TaggedResponse { body, tags, payload: Some(inner) }) => {
                    let payload = ObservedPayload { inner, call: Some(self), failure: None };
                    return Ok(TaggedResponse { body, tags, payload: Some(Box::new(payload)) });
                }
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            Err(self.fail(error).await)
        })
    }

    /// Returns the error, after recording it if it is a denial. A record that fails or is slow does
    /// not change the error.
    pub(crate) fn fail(self, error: Error) -> BoxFuture<'static, Error> {
        Box::pin(async move {
            if let Some(denial) = Denial::of(&self.caller, &error) {
                let wait = self.timeout.map_or(MAX_WAIT, |left| MAX_WAIT.min(left / 2));
                self.audit.refusal(&self.caller, self.attempt, denial, &error, wait).await;
            }
            error
        })
    }
}

/// A cached statement checks some permissions only while it runs.
struct ObservedPayload {
    inner: Box<dyn PayloadStream>,
    call: Option<AuditedCall>,
    failure: Option<BoxFuture<'static, Error>>,
}

impl PayloadStream for ObservedPayload {
    fn poll_chunk(
        &mut self,
        cx: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        if self.call.is_some() {
            match ready!(self.inner.poll_chunk(cx, max_bytes)) {
                Some(Err(error)) => self.failure = self.call.take().map(|call| call.fail(error)),
                chunk => return Poll::Ready(chunk),
            }
        }
        let Some(failure) = &mut self.failure else { return Poll::Ready(None) };
        let error = ready!(failure.as_mut().poll(cx));
        self.failure = None;
        Poll::Ready(Some(Err(error)))
    }
}
