//! Turns what a handler writes into a response, which is streamed if it is large.
//!
//! A handler runs only while the connection asks for more, so a slow reader slows it down.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use hyper::header::{self, HeaderValue};
use hyper::{Response, StatusCode};
use kimberlite_engine::BoxFuture;
use kimberlite_wire::Error;

use super::json::JsonWriter;
use super::problem::{self, Problem};
use crate::budget::ConnectionBuffers;
use crate::state::SharedState;

pub(super) const JSON: &str = "application/json";
/// Without the charset, Python's `requests` decodes any text as ISO-8859-1.
pub(super) const EVENT_STREAM: &str = "text/event-stream; charset=utf-8";
/// A response is sent once it has this size. Until then, an error still gets its own status.
const CHUNK_BYTES: usize = 64 << 10;

/// A running handler. It returns its output with the last bytes.
pub(super) type Work = BoxFuture<'static, Result<Output, Problem>>;

/// The chunk that a handler has flushed.
#[derive(Clone, Default)]
pub(super) struct Flushed(Arc<Mutex<Option<Bytes>>>);

impl Flushed {
    fn replace(&self, chunk: Option<Bytes>) -> Option<Bytes> {
        std::mem::replace(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner), chunk)
    }
}

/// What a handler writes to.
pub(super) struct Output {
    pub(super) json: JsonWriter,
    pub(super) status: StatusCode,
    flushed: Flushed,
    buffered: ConnectionBuffers,
}

impl Output {
    pub(super) fn new(shared: &SharedState, flushed: Flushed) -> Output {
        let mut json = JsonWriter::default();
        // Most responses are small, and glibc allocates up to this size from a thread's cache.
        json.bytes.reserve(1 << 10);
        let buffered = ConnectionBuffers::new(&shared.buffers);
        Output { json, status: StatusCode::OK, flushed, buffered }
    }

    /// Avoids repeated growth of the buffer for about this much more output.
    pub(super) fn reserve(&mut self, bytes: usize) {
        self.json.bytes.reserve(bytes.min(CHUNK_BYTES));
    }

    /// Sends what was written, and returns when the connection wants more. Meanwhile the handler
    /// keeps `held_bytes` of its own.
    pub(super) async fn flush(&mut self, held_bytes: usize) {
        self.buffered.set(held_bytes + self.json.bytes.len());
        self.flushed.replace(Some(std::mem::take(&mut self.json.bytes).into()));
        // No wake-up is needed: the producer returns the chunk, and is then polled again.
        let mut is_taken = false;
        poll_fn(|_| {
            if std::mem::replace(&mut is_taken, true) { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
        self.buffered.set(0);
    }

    pub(super) async fn flush_if_full(&mut self, held_bytes: usize) {
        if self.json.bytes.len() >= CHUNK_BYTES {
            self.flush(held_bytes).await;
        }
    }
}

/// Runs a handler from chunk to chunk.
pub(super) struct Producer {
    pub(super) work: Work,
    pub(super) flushed: Flushed,
    pub(super) media_type: &'static str,
}

impl Producer {
    /// The next chunk, with the status if it is the last one.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Result<(Bytes, Option<StatusCode>), Problem>> {
        match self.work.as_mut().poll(cx)? {
            Poll::Ready(output) => Poll::Ready(Ok((output.json.bytes.into(), Some(output.status)))),
            Poll::Pending => {
                self.flushed.replace(None).map_or(Poll::Pending, |c| Poll::Ready(Ok((c, None))))
            }
        }
    }

    /// Waits for the first chunk.
    pub(super) async fn respond(mut self) -> Result<Response<ResponseBody>, Problem> {
        let (chunk, status) = poll_fn(|cx| self.poll(cx)).await?;
        let mut response = response(status.unwrap_or_default(), self.media_type, chunk);
        if status.is_none() {
            response.body_mut().rest = Rest::Producer(self);
            // Without this, nginx holds back a subscription's events.
            response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
        }
        Ok(response)
    }
}

pub(super) fn response(
    status: StatusCode,
    media_type: &'static str,
    body: Bytes,
) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody { next: body, rest: Rest::Nothing });
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

pub(super) fn problem_response(problem: &Problem) -> Response<ResponseBody> {
    let mut json = JsonWriter::default();
    problem.write(&mut json);
    json.raw("\n");
    let mut response = response(problem.status, problem::MEDIA_TYPE, json.bytes.into());
    let headers = response.headers_mut();
    if problem.error.is_retryable() {
        let seconds = problem.error.retry_after_ms.div_ceil(1_000).max(1);
        headers.insert(header::RETRY_AFTER, seconds.into());
    }
    if problem.status == StatusCode::UNAUTHORIZED {
        headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
    }
    response
}

pub(super) struct ResponseBody {
    next: Bytes,
    rest: Rest,
}

enum Rest {
    Nothing,
    Producer(Producer),
    /// The connection is aborted, so that the response lacks its final chunk. The flag is set once
    /// the connection has had a turn to send the problem.
    Failure(Error, bool),
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Error>>> {
        while self.next.is_empty() {
            let producer = match &mut self.rest {
                Rest::Nothing => return Poll::Ready(None),
                Rest::Producer(producer) => producer,
                Rest::Failure(error, true) => return Poll::Ready(Some(Err(error.clone()))),
                Rest::Failure(_, has_yielded) => {
                    *has_yielded = true;
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
            };
            let is_sse = producer.media_type == EVENT_STREAM;
            match ready!(producer.poll(cx)) {
                Ok((chunk, None)) => self.next = chunk,
                Ok((chunk, Some(_))) => (self.next, self.rest) = (chunk, Rest::Nothing),
                Err(problem) => {
                    // A JSON document stays unclosed, so it is invalid even through a proxy.
                    let mut json = JsonWriter::default();
                    json.raw(if is_sse { "event: problem\ndata: " } else { "\n" });
                    problem.write(&mut json);
                    json.raw(if is_sse { "\n\n" } else { "\n" });
                    (self.next, self.rest) =
                        (json.bytes.into(), Rest::Failure(problem.error, false));
                }
            }
        }
        Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.next)))))
    }

    fn is_end_stream(&self) -> bool {
        self.next.is_empty() && matches!(self.rest, Rest::Nothing)
    }

    fn size_hint(&self) -> SizeHint {
        match self.rest {
            Rest::Nothing => SizeHint::with_exact(self.next.len() as u64),
            _ => SizeHint::default(),
        }
    }
}
