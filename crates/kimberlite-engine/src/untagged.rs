//! The engine's public entry points, which have twins and trailers instead of tagged fields.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::{Error, Request, Response, Tagged, older_peers};

use crate::caller::Caller;
use crate::engine::Engine;
use crate::may_block::may_block;
use crate::response::{BoxFuture, OperationResult, PayloadStream};

/// The response to one request.
pub struct EngineResponse {
    /// The body, which is sent first.
    pub body: Response,
    /// The blocks or rows that follow it, for operations that return any.
    pub payload: Option<Box<dyn PayloadStream>>,
}

impl EngineResponse {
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
}

impl std::fmt::Debug for EngineResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EngineResponse")
            .field("body", &self.body)
            .field("payload", &self.payload.is_some())
            .finish()
    }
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

/// Runs a request that may be a twin, and returns its response with a trailer instead of tags.
pub fn without_tags(
    request: Request,
    mut payload: Bytes,
    execute: impl FnOnce(Tagged<Request>, Bytes) -> BoxFuture<'static, OperationResult>,
) -> BoxFuture<'static, Result<EngineResponse, Error>> {
    let sent = request.operation();
    let response = older_peers::upgrade_request(request.into(), &mut payload)
        .map(|request| execute(request, payload));
    Box::pin(async move {
        let (response, payload) = response?.await?.split();
        let (body, trailer) = older_peers::downgrade_response(sent, response)?;
        Ok(match payload {
            Some(_) => EngineResponse { body, payload },
            None => EngineResponse::with_trailer(body, trailer),
        })
    })
}

impl Engine {
    /// Runs the operation that the request asks for; `payload` holds the events of an append.
    ///
    /// Appends and other writes are queued before this returns, so that the order of calls is the
    /// order of appends. The calling thread hashes a large append first.
    ///
    /// `timeout` bounds waiting and queries. A write that has not begun by then is not made
    /// (TIMEOUT); one that has begun is waited for. Dropping the future cancels reads and queries,
    /// but not a write, which is under way.
    pub fn handle(
        &self,
        caller: &Arc<Caller>,
        request: Request,
        payload: Bytes,
        timeout: Option<Duration>,
    ) -> BoxFuture<'static, Result<EngineResponse, Error>> {
        self.handle_blocking(caller, request, payload, timeout, may_block())
    }

    /// [`Engine::handle`] for a thread that may be able to wait for the disk.
    ///
    /// `may_block` lets the engine block this thread for an append: the thread then commits it by
    /// itself if it is small and no other request waits, which saves waking two threads. Such a
    /// call exceeds its deadline by as long as the disk takes. If the disk was slow before, the
    /// commit thread waits for it instead. The future's first poll does the same for the audit
    /// record of a read.
    pub fn handle_blocking(
        &self,
        caller: &Arc<Caller>,
        request: Request,
        payload: Bytes,
        timeout: Option<Duration>,
        may_block: bool,
    ) -> BoxFuture<'static, Result<EngineResponse, Error>> {
        without_tags(request, payload, |request, payload| {
            self.execute(caller, request, payload, timeout, may_block)
        })
    }

    /// Ends a request with an error of the backend, and audits it as [`Engine::handle`] would.
    pub fn refuse(
        &self,
        caller: &Arc<Caller>,
        request: &Request,
        error: Error,
        timeout: Option<Duration>,
    ) -> BoxFuture<'static, Result<EngineResponse, Error>> {
        without_tags(request.clone(), Bytes::new(), |request, _| {
            self.reject(caller, &request.body, error, timeout)
        })
    }
}
