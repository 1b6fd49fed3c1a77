//! What the engine responds with.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use kimberlite_wire::{Error, Response};

/// A boxed future that any executor can run.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What an operation returns.
pub(crate) type OperationResult = Result<EngineResponse, Error>;

/// The response to one request.
pub struct EngineResponse {
    /// The body, which is sent first.
    pub body: Response,
    /// The blocks or rows that follow it, for operations that return any.
    pub payload: Option<Box<dyn PayloadStream>>,
}

impl EngineResponse {
    /// A response without a payload.
    pub(crate) fn new(body: Response) -> EngineResponse {
        EngineResponse { body, payload: None }
    }

    /// A response with a [trailer](Response::trailer), which takes the place of the payload.
    pub fn with_trailer(body: Response, trailer: Bytes) -> EngineResponse {
        let payload = (!trailer.is_empty()).then(|| Box::new(Trailer(trailer)) as _);
        EngineResponse { body, payload }
    }

    /// Removes the trailer, to be sent at the end of the body.
    pub fn take_trailer(&mut self) -> Option<Bytes> {
        let mut trailer = self.payload.take_if(|_| self.body.may_have_trailer())?;
        let polled = trailer.poll_chunk(&mut Context::from_waker(Waker::noop()), usize::MAX);
        if let Poll::Ready(chunk) = polled { chunk?.ok() } else { None }
    }

    /// A response that `payload` follows.
    pub(crate) fn streaming(body: Response, payload: Box<dyn PayloadStream>) -> EngineResponse {
        EngineResponse { body, payload: Some(payload) }
    }
}

impl std::fmt::Debug for EngineResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EngineResponse")
            .field("body", &self.body)
            .field("payload", &self.payload.is_some())
            .finish()
    }
}

/// A result that needs no waiting.
pub(crate) fn ready(result: OperationResult) -> BoxFuture<'static, OperationResult> {
    Box::pin(std::future::ready(result))
}

/// The payload of a response, produced at the pace of its reader. Dropping it stops the work behind
/// it.
pub trait PayloadStream: Send {
    /// The next bytes, at least 1 and at most `max_bytes` (0 counts as 1). A chunk may end in the
    /// middle of a block or a batch of rows: the receiver joins chunks before it parses them.
    ///
    /// `None` is the end, which a subscription never reaches. Nothing follows the end or an error.
    /// While the stream is pending, it wakes the context's waker once polling again is worthwhile;
    /// the waker of a later call replaces that of an earlier one.
    fn poll_chunk(
        &mut self,
        cx: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Option<Result<Bytes, Error>>>;
}

struct Trailer(Bytes);

impl PayloadStream for Trailer {
    fn poll_chunk(
        &mut self,
        _: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        let chunk = self.0.split_to(max_bytes.max(1).min(self.0.len()));
        Poll::Ready((!chunk.is_empty()).then_some(Ok(chunk)))
    }
}

/// Translates the errors of a response and of its payload.
pub(crate) fn translating(
    response: BoxFuture<'static, OperationResult>,
    translate: fn(Error) -> Error,
) -> BoxFuture<'static, OperationResult> {
    Box::pin(async move {
        let EngineResponse { body, payload } = response.await.map_err(translate)?;
        let payload = payload.map(|inner| Box::new(TranslatedPayload { inner, translate }) as _);
        Ok(EngineResponse { body, payload })
    })
}

struct TranslatedPayload {
    inner: Box<dyn PayloadStream>,
    translate: fn(Error) -> Error,
}

impl PayloadStream for TranslatedPayload {
    fn poll_chunk(
        &mut self,
        cx: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        self.inner.poll_chunk(cx, max_bytes).map_err(self.translate)
    }
}
