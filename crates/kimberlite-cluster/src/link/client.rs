//! The asking end of a link. A task of its own connects, so that a caller who gives up early, as
//! heartbeats do, does not interrupt a handshake that the next caller needs.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::Error;
use kimberlite_wire::codec::Field;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::frame::{FrameReader, frame};
use super::reply;
use super::request::{Addressee, Request};
use crate::environment::{Environment, lock, unavailable};

/// The slowest network that a link waits for, beyond its patience.
const MIN_BYTES_PER_MS: usize = 1_000;

/// Sends requests to one address, in the order of the calls. Its task ends with the last clone.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    calls: mpsc::UnboundedSender<Call>,
}

#[derive(Debug)]
struct Call {
    request: Request,
    reply: oneshot::Sender<Result<Bytes, Error>>,
}

impl Link {
    /// A connection on which requests wait for `patience` without any reply is given up.
    pub(crate) fn new(
        environment: Arc<dyn Environment>,
        address: &str,
        to: Addressee,
        patience: Duration,
    ) -> Link {
        Link::start(LinkTask::new(environment, address, to, patience), true)
    }

    /// The same, but all calls fail once its connection has ended.
    pub(crate) fn once(
        environment: Arc<dyn Environment>,
        address: &str,
        to: Addressee,
        patience: Duration,
    ) -> Link {
        Link::start(LinkTask::new(environment, address, to, patience), false)
    }

    fn start(task: LinkTask, connects_again: bool) -> Link {
        let (calls, receiver) = mpsc::unbounded_channel();
        tokio::spawn(task.run(receiver, connects_again));
        Link { calls }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.calls.is_closed()
    }

    /// Whether the other is a clone of this one.
    pub(crate) fn is(&self, other: &Link) -> bool {
        self.calls.same_channel(&other.calls)
    }

    /// Queues a request before it returns. CLUSTER_UNAVAILABLE if no reply came; the request may
    /// have arrived all the same.
    pub(crate) fn call<T: Field>(
        &self,
        request: Request,
    ) -> impl Future<Output = Result<T, Error>> + Send + use<T> {
        let (reply, replied) = oneshot::channel();
        // A call that is dropped ends its wait.
        let _ = self.calls.send(Call { request, reply });
        let link = self.clone();
        async move {
            let replied = replied.await;
            // The link's task would end without it.
            drop(link);
            reply::decode(&replied.map_err(|_| unavailable("the link was closed"))??)
        }
    }
}

struct LinkTask {
    environment: Arc<dyn Environment>,
    address: String,
    to: Addressee,
    patience: Duration,
    unanswered: Mutex<Unanswered>,
}

#[derive(Default)]
struct Unanswered {
    /// By id: who waits, and for how many bytes.
    calls: BTreeMap<u64, (oneshot::Sender<Result<Bytes, Error>>, usize)>,
    /// The last reply, or the first request since all were answered.
    since: Option<Instant>,
}

impl LinkTask {
    fn new(
        environment: Arc<dyn Environment>,
        address: &str,
        to: Addressee,
        patience: Duration,
    ) -> LinkTask {
        let (address, unanswered) = (address.to_string(), Mutex::default());
        LinkTask { environment, address, to, patience, unanswered }
    }

    async fn run(self, mut calls: mpsc::UnboundedReceiver<Call>, connects_again: bool) {
        while let Some(first) = calls.recv().await {
            let mut next = Some(first);
            let Err(why) = self.connect_and_send(&mut next, &mut calls).await else { return };
            let error = unavailable(format!("cannot reach the member at {}: {why}", self.address));
            let sent = std::mem::take(&mut *lock(&self.unanswered)).calls.into_values();
            let unsent = next.into_iter().chain(std::iter::from_fn(|| calls.try_recv().ok()));
            for reply in sent.map(|(reply, _)| reply).chain(unsent.map(|call| call.reply)) {
                let _ = reply.send(Err(error.clone()));
            }
            if !connects_again {
                return;
            }
        }
    }

    /// Succeeds when the link is dropped.
    async fn connect_and_send(
        &self,
        next: &mut Option<Call>,
        calls: &mut mpsc::UnboundedReceiver<Call>,
    ) -> io::Result<()> {
        let connection = timeout(self.patience, self.environment.connect(&self.address)).await??;
        let (reading, writing) = tokio::io::split(connection);
        tokio::select! {
            biased;
            sent = self.send(writing, next, calls) => sent,
            Err(error) = self.receive(reading) => Err(error),
            error = self.stalled() => Err(error),
        }
    }

    async fn send(
        &self,
        mut connection: impl AsyncWrite + Unpin,
        next: &mut Option<Call>,
        calls: &mut mpsc::UnboundedReceiver<Call>,
    ) -> io::Result<()> {
        for id in 1.. {
            if next.is_none() {
                *next = calls.recv().await;
            }
            let Some(Call { request, reply }) = next.take() else { break };
            // Later writes would overtake the repeat of a relayed one that is left out.
            if reply.is_closed() && !matches!(request, Request::Relay(_)) {
                continue;
            }
            let frame = frame(id, request.bytes(), |out| request.encode(self.to, out));
            {
                let mut unanswered = lock(&self.unanswered);
                unanswered.calls.insert(id, (reply, frame.len()));
                unanswered.since.get_or_insert_with(Instant::now);
            }
            connection.write_all(&frame).await?;
            connection.flush().await?;
        }
        Ok(())
    }

    async fn receive(&self, mut connection: impl AsyncRead + Unpin) -> io::Result<Infallible> {
        let mut frames = FrameReader::default();
        loop {
            let (id, body) = frames.next(&mut connection).await?;
            let mut unanswered = lock(&self.unanswered);
            let Some((reply, _)) = unanswered.calls.remove(&id) else {
                return Err(io::Error::other(format!("reply to unknown request {id}")));
            };
            unanswered.since = (!unanswered.calls.is_empty()).then(Instant::now);
            let _ = reply.send(Ok(body));
        }
    }

    async fn stalled(&self) -> io::Error {
        loop {
            sleep(self.patience / 4).await;
            let unanswered = lock(&self.unanswered);
            let largest = unanswered.calls.values().map(|(_, bytes)| *bytes).max().unwrap_or(0);
            let bound = self.patience + Duration::from_millis((largest / MIN_BYTES_PER_MS) as u64);
            if unanswered.since.is_some_and(|since| since.elapsed() > bound) {
                return io::Error::other(format!("no reply within {} ms", bound.as_millis()));
            }
        }
    }
}
