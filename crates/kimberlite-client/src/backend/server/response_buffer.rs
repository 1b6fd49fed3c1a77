//! The part of a response that has arrived, between the thread that receives it and the one that
//! waits.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use kimberlite_wire::{Error, Response, Tagged};

use crate::answer::Answer;
use crate::sync::lock;

/// The response to one call.
#[derive(Default)]
pub(super) struct ResponseBuffer {
    received: Mutex<ReceivedResponse>,
}

#[derive(Default)]
struct ReceivedResponse {
    waker: Option<Waker>,
    body: Option<Tagged<Response>>,
    chunks: VecDeque<Bytes>,
    /// How the call ended: with a whole response, with the end of a stream, or with an error.
    result: Option<Result<Option<Answer>, Error>>,
}

/// What the receiving thread adds. Each method returns the task to wake, which must happen without
/// any lock.
impl ResponseBuffer {
    pub(super) fn put_body(&self, body: Tagged<Response>) -> Option<Waker> {
        let mut received = lock(&self.received);
        received.body = Some(body);
        received.waker.take()
    }

    pub(super) fn put_chunk(&self, chunk: Bytes) -> Option<Waker> {
        let mut received = lock(&self.received);
        received.chunks.push_back(chunk);
        received.waker.take()
    }

    pub(super) fn finish(&self, result: Result<Option<Answer>, Error>) -> Option<Waker> {
        let mut received = lock(&self.received);
        received.result = Some(result);
        received.waker.take()
    }
}

/// What the waiting task takes.
impl ResponseBuffer {
    /// The result of a call that collects its response.
    pub(super) fn poll_result(&self, context: &Context<'_>) -> Poll<Result<Option<Answer>, Error>> {
        let mut received = lock(&self.received);
        match received.result.take() {
            Some(result) => Poll::Ready(result),
            None => received.wait(context),
        }
    }

    /// The body of a response that is streamed.
    pub(super) fn poll_body(&self, context: &Context<'_>) -> Poll<Result<Tagged<Response>, Error>> {
        let mut received = lock(&self.received);
        if let Some(body) = received.body.take() {
            return Poll::Ready(Ok(body));
        }
        match received.result.take() {
            Some(Err(e)) => Poll::Ready(Err(e)),
            Some(Ok(_)) => Poll::Ready(Err(Error::protocol("the response ended without a body"))),
            None => received.wait(context),
        }
    }

    /// The next chunk of a response that is streamed; `None` at its end.
    pub(super) fn poll_chunk(&self, context: &Context<'_>) -> Poll<Option<Result<Bytes, Error>>> {
        let mut received = lock(&self.received);
        if let Some(chunk) = received.chunks.pop_front() {
            return Poll::Ready(Some(Ok(chunk)));
        }
        match &received.result {
            Some(Ok(_)) => Poll::Ready(None),
            Some(Err(e)) => Poll::Ready(Some(Err(e.clone()))),
            None => received.wait(context),
        }
    }
}

impl ReceivedResponse {
    fn wait<T>(&mut self, context: &Context<'_>) -> Poll<T> {
        match &mut self.waker {
            Some(waker) => waker.clone_from(context.waker()),
            None => self.waker = Some(context.waker().clone()),
        }
        Poll::Pending
    }
}
