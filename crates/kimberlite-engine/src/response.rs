//! What the engine responds with.

use std::future::Future;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use kimberlite_wire::{Error, Response, Tagged, Tags};

/// A boxed future that any executor can run.
pub type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What an operation returns.
pub(crate) type OperationResult = Result<TaggedResponse, Error>;

/// The response to one request.
pub struct TaggedResponse {
    /// The body, which is sent first.
    pub body: Response,
    /// The body's tagged fields.
    pub tags: Tags,
    /// The blocks or rows that follow it, for operations that return any.
    pub payload: Option<Box<dyn PayloadStream>>,
}

impl TaggedResponse {
    /// A response without a payload.
    pub fn new(body: Response) -> TaggedResponse {
        Tagged::from(body).into()
    }

    /// A response that `payload` follows.
    pub fn streaming(body: Response, payload: Box<dyn PayloadStream>) -> TaggedResponse {
        TaggedResponse { payload: Some(payload), ..TaggedResponse::new(body) }
    }

    /// Separates what is encoded in the first frame from the payload.
    pub fn split(self) -> (Tagged<Response>, Option<Box<dyn PayloadStream>>) {
        (Tagged { body: self.body, tags: self.tags }, self.payload)
    }
}

impl From<Tagged<Response>> for TaggedResponse {
    fn from(Tagged { body, tags }: Tagged<Response>) -> TaggedResponse {
        TaggedResponse { body, tags, payload: None }
    }
}

impl std::fmt::Debug for TaggedResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("TaggedResponse")
            .field("body", &self.body)
            .field("tags", &self.tags)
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
