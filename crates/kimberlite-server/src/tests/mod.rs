//! Tests over real sockets with a stub instead of the engine, whose requests complete, wait, fail
//! or panic as a test needs.

#[path = "../../tests/server/common/mod.rs"]
mod common;

mod auth;
mod flow;
mod hostile;
mod http_api;
mod limits;
mod shutdown;
mod tls;
mod websocket;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use kimberlite_engine::{PayloadStream, TaggedResponse};
use kimberlite_wire::{
    AppendResponse, Error, ListStreamsRequest, ListStreamsResponse, ReadResponse, Request,
    Response, StreamInfo, SubscribeRequest, SubscribeResponse, VerifyRequest, VerifyResponse,
};

use crate::state::ResponseFuture;
use crate::{Server, ServerConfig};

/// The token of the test servers.
const TOKEN: &str = "secret";

/// How long a test watches for something that must not happen. A busy machine cannot fail it.
const QUIET: Duration = Duration::from_millis(200);

/// The behaviour of a read, selected by the stream's id.
mod stream {
    /// Returns as many bytes as `max_events` says.
    pub(super) const BYTES: u64 = 1;
    /// Never completes.
    pub(super) const SILENT: u64 = 2;
    /// Returns 1,000 bytes and then never ends.
    pub(super) const ENDLESS: u64 = 3;
    /// Panics immediately.
    pub(super) const PANIC_AT_ONCE: u64 = 4;
    /// Panics when polled.
    pub(super) const PANIC_LATER: u64 = 5;
    /// Panics after 1,000 bytes.
    pub(super) const PANIC_AMID: u64 = 6;
    /// Fails after 1,000 bytes.
    pub(super) const FAIL_AMID: u64 = 7;
    /// Completes after [`super::Stub::release`].
    pub(super) const HELD: u64 = 8;
    /// Is not cached, and waits for [`super::Stub::disk`].
    pub(super) const COLD: u64 = 9;
    /// Like `COLD`, and then spends more than the budget that Tokio gives a task between yields.
    pub(super) const COLD_AND_BUSY: u64 = 10;
}

/// Records what the stub was asked to do.
#[derive(Default)]
struct Stub {
    /// Requests that were started.
    started: AtomicUsize,
    /// Requests and payloads that were dropped.
    dropped: Arc<AtomicUsize>,
    /// The payload lengths of appends, in the order in which they came.
    appended: Mutex<Vec<usize>>,
    released: Arc<tokio::sync::Notify>,
    /// Appends lock it on the calling thread, which simulates a slow disk.
    disk: Mutex<()>,
}

impl Stub {
    /// Starts a server with a stub and a modified configuration.
    fn server(change: impl FnOnce(&mut ServerConfig)) -> (Server, Arc<Stub>) {
        let mut config = ServerConfig::development(TOKEN);
        change(&mut config);
        let stub = Arc::new(Stub::default());
        let handler = stub.clone();
        let server = Server::start(config).unwrap();
        let handle = move |request, payload| handler.handle(request, &payload);
        assert!(server.shared.stub.set(Box::new(handle)).is_ok());
        (server, stub)
    }

    fn handle(&self, request: Request, payload: &Bytes) -> ResponseFuture {
        self.started.fetch_add(1, Ordering::SeqCst);
        let counted = DropCounter(self.dropped.clone());
        match request {
            Request::Read(read) => self.read(read.stream_id, read.max_events as usize, counted),
            Request::Subscribe(_) => {
                let body = Response::Subscribe(SubscribeResponse::default());
                let payload = stub_payload(1_000, PayloadEnd::Wait, counted);
                Box::pin(async { Ok(TaggedResponse::streaming(body, payload)) })
            }
            Request::Append(append) => {
                let _disk = self.disk.lock().unwrap();
                self.appended.lock().unwrap().push(payload.len());
                let (position, count) = (append.sequence, append.count);
                let body = AppendResponse { position, count, ..AppendResponse::default() };
                answer(Response::Append(body))
            }
            Request::Verify(verify) => {
                let body = VerifyResponse { count: verify.stream_id, ..VerifyResponse::default() };
                answer(Response::Verify(body))
            }
            Request::ListStreams(list) => answer(Response::ListStreams(ListStreamsResponse {
                streams: vec![StreamInfo::default(); list.max_streams as usize],
                ..ListStreamsResponse::default()
            })),
            other => panic!("the stub does not support {other:?}"),
        }
    }

    fn read(&self, stream_id: u64, bytes: usize, counted: DropCounter) -> ResponseFuture {
        let body = Response::Read(ReadResponse::default());
        let then = match stream_id {
            stream::BYTES => {
                return Box::pin(async move {
                    let payload = stub_payload(bytes, PayloadEnd::End, counted);
                    Ok(TaggedResponse::streaming(body, payload))
                });
            }
            stream::HELD => {
                let released = self.released.clone();
                return Box::pin(async move {
                    released.notified().await;
                    drop(counted);
                    Ok(TaggedResponse::new(body))
                });
            }
            stream::SILENT => {
                return Box::pin(async move {
                    let _counted = counted;
                    std::future::pending().await
                });
            }
            stream::COLD | stream::COLD_AND_BUSY => {
                kimberlite_log::wait_for_disk(|| Ok(self.disk.lock().is_ok())).unwrap();
                return Box::pin(async move {
                    for _ in 0..if stream_id == stream::COLD { 0 } else { 1_000 } {
                        tokio::task::coop::consume_budget().await;
                    }
                    Ok(TaggedResponse::new(body))
                });
            }
            stream::PANIC_AT_ONCE => panic!("on command"),
            stream::PANIC_LATER => return Box::pin(async { panic!("on command") }),
            stream::ENDLESS => PayloadEnd::Wait,
            stream::PANIC_AMID => PayloadEnd::Panic,
            stream::FAIL_AMID => PayloadEnd::Fail,
            other => panic!("the stub has no stream {other}"),
        };
        Box::pin(
            async move { Ok(TaggedResponse::streaming(body, stub_payload(1_000, then, counted))) },
        )
    }

    fn started(&self) -> usize {
        self.started.load(Ordering::SeqCst)
    }

    fn dropped(&self) -> usize {
        self.dropped.load(Ordering::SeqCst)
    }

    /// Lets one request of [`stream::HELD`] answer.
    fn release(&self) {
        self.released.notify_one();
    }
}

fn answer(body: Response) -> ResponseFuture {
    Box::pin(async { Ok(TaggedResponse::new(body)) })
}

struct DropCounter(Arc<AtomicUsize>);

impl Drop for DropCounter {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::SeqCst);
    }
}

/// What happens after the last byte of a payload.
enum PayloadEnd {
    End,
    Wait,
    Panic,
    Fail,
}

/// A payload of `end` bytes, where byte n is n modulo 251, and what follows it.
struct StubPayload {
    at: usize,
    end: usize,
    then: PayloadEnd,
    _counted: DropCounter,
}

fn stub_payload(end: usize, then: PayloadEnd, _counted: DropCounter) -> Box<dyn PayloadStream> {
    Box::new(StubPayload { at: 0, end, then, _counted })
}

impl PayloadStream for StubPayload {
    fn poll_chunk(
        &mut self,
        _: &mut Context<'_>,
        max_bytes: usize,
    ) -> Poll<Option<Result<Bytes, Error>>> {
        if self.at < self.end {
            let end = self.end.min(self.at + max_bytes);
            let chunk = pattern(self.at, end);
            self.at = end;
            return Poll::Ready(Some(Ok(chunk)));
        }
        match self.then {
            PayloadEnd::End => Poll::Ready(None),
            PayloadEnd::Wait => Poll::Pending,
            PayloadEnd::Panic => panic!("on command"),
            PayloadEnd::Fail => Poll::Ready(Some(Err(Error::invalid("on command")))),
        }
    }
}

fn pattern(start: usize, end: usize) -> Bytes {
    let period: Vec<u8> = (0..251).collect();
    let (first, len) = (start % period.len(), end - start);
    Bytes::from(period.repeat(len / period.len() + 2)).slice(first..first + len)
}

/// A request with a small, immediate response.
fn small(number: u64) -> Request {
    Request::Verify(VerifyRequest { stream_id: number })
}

/// A request whose response has this many elements of 81 bytes.
fn long_list(max_streams: u32) -> Request {
    Request::ListStreams(ListStreamsRequest { after_stream_id: 0, max_streams })
}

fn subscribe(credit_bytes: u32) -> Request {
    Request::Subscribe(SubscribeRequest { stream_id: 1, from_offset: 0, credit_bytes })
}
