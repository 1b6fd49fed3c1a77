//! The asking end of a link. A task of its own connects, so that a caller who gives up early, as
//! heartbeats do, does not interrupt a handshake that the next caller needs.
//!
//! Only bytes from the peer count as progress, because a completed write may still be in a kernel
//! buffer, whether or not the peer is alive.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use kimberlite_wire::codec::Field;
use kimberlite_wire::{Error, ErrorCode};
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep, timeout};

use super::frame::{FrameReader, HELLO_ID, frame};
use super::greeting::{self, GREETING_ID};
use super::reply;
use super::request::{Addressee, Request};
use crate::environment::{Connection, Environment, lock, unavailable};

/// A large request extends the patience at this rate. The peer is silent while it decodes the
/// request.
const MIN_BYTES_PER_MS: usize = 1_000;
/// This makes pulses as frequent as heartbeats.
const PULSES_PER_PATIENCE: u32 = 30;

/// Sends requests to one address, in the order of the calls. Its task ends with the last clone.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    calls: mpsc::UnboundedSender<Call>,
    unanswered: Arc<Mutex<Unanswered>>,
}

#[derive(Debug)]
struct Call {
    request: Request,
    reply: oneshot::Sender<Result<Bytes, Error>>,
}

impl Link {
    /// A connection on which requests wait for `patience` without any byte from the peer is given up.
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
        let unanswered = task.unanswered.clone();
        tokio::spawn(task.run(receiver, calls.downgrade(), connects_again));
        Link { calls, unanswered }
    }

    /// Whether bytes have come from the peer within this time.
    pub(crate) fn has_heard_within(&self, bound: Duration) -> bool {
        lock(&self.unanswered).heard_at.is_some_and(|at| at.elapsed() < bound)
    }

    /// The VERSION_MISMATCH with which the last attempt to connect failed, if it did.
    pub(crate) fn version_mismatch(&self) -> Option<Error> {
        lock(&self.unanswered).version_mismatch.clone()
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.calls.is_closed()
    }

    /// Whether the other is a clone of this one.
    pub(crate) fn is(&self, other: &Link) -> bool {
        self.calls.same_channel(&other.calls)
    }

    /// Queues a request before it returns. CLUSTER_UNAVAILABLE if no reply came; the request may
    /// have arrived all the same. VERSION_MISMATCH if the peer is too old to be sent anything.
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
    unanswered: Arc<Mutex<Unanswered>>,
}

#[derive(Debug, Default)]
struct Unanswered {
    /// By id: who waits, and for how many bytes.
    calls: BTreeMap<u64, (oneshot::Sender<Result<Bytes, Error>>, usize)>,
    /// The first request since all were answered.
    since: Option<Instant>,
    /// The last bytes from the peer.
    heard_at: Option<Instant>,
    /// Set while the peer is known to be too old.
    version_mismatch: Option<Error>,
}

impl LinkTask {
    fn new(
        environment: Arc<dyn Environment>,
        address: &str,
        to: Addressee,
        patience: Duration,
    ) -> LinkTask {
        let (address, unanswered) = (address.to_string(), Arc::default());
        LinkTask { environment, address, to, patience, unanswered }
    }

    async fn run(
        self,
        mut calls: mpsc::UnboundedReceiver<Call>,
        links: mpsc::WeakUnboundedSender<Call>,
        connects_again: bool,
    ) {
        while let Some(first) = calls.recv().await {
            let mut next = Some(first);
            let Err(error) = self.connect_and_send(&mut next, &mut calls, &links).await else {
                return;
            };
            let version_mismatch =
                (error.code == ErrorCode::VersionMismatch).then(|| error.clone());
            let reset = Unanswered { version_mismatch, ..Unanswered::default() };
            let sent = std::mem::replace(&mut *lock(&self.unanswered), reset).calls.into_values();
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
        links: &mpsc::WeakUnboundedSender<Call>,
    ) -> Result<(), Error> {
        let mut frames = FrameReader::default();
        let (reading, writing) = tokio::io::split(self.connect(&mut frames).await?);
        let ended = tokio::select! {
            biased;
            sent = self.send(writing, next, calls) => sent,
            Err(error) = self.receive(reading, frames) => Err(error),
            ended = self.supervise(links) => ended,
        };
        ended.map_err(|why| self.unreachable(why))
    }

    /// Each connection checks the peer's release, because another one may have replaced it.
    async fn connect(&self, frames: &mut FrameReader) -> Result<Box<dyn Connection>, Error> {
        let greeted = async {
            let connecting = self.environment.connect(&self.address);
            let mut connection = timeout(self.patience, connecting).await??;
            let pulse = self.patience / PULSES_PER_PATIENCE;
            let exchange = greeting::exchange(&mut connection, frames, self.to, pulse);
            let reply = timeout(self.patience, exchange).await??;
            io::Result::Ok((connection, reply))
        };
        let (connection, reply) = greeted.await.map_err(|why| self.unreachable(why))?;
        greeting::check_reply(&reply, self.environment.member_format()).map_err(
            |error| match error.code {
                ErrorCode::VersionMismatch => error,
                _ => self.unreachable(error.detail),
            },
        )?;
        *lock(&self.unanswered) =
            Unanswered { heard_at: Some(Instant::now()), ..Unanswered::default() };
        Ok(connection)
    }

    fn unreachable(&self, why: impl std::fmt::Display) -> Error {
        unavailable(format!("cannot reach the member at {}: {why}", self.address))
    }

    async fn send(
        &self,
        mut connection: impl AsyncWrite + Unpin,
        next: &mut Option<Call>,
        calls: &mut mpsc::UnboundedReceiver<Call>,
    ) -> io::Result<()> {
        for id in GREETING_ID + 1.. {
            if next.is_none() {
                *next = calls.recv().await;
            }
            let Some(Call { request, reply }) = next.take() else { break };
            // Later writes would overtake the repeat of a relayed one that is left out.
            if reply.is_closed() && !matches!(request, Request::Relay(_)) {
                continue;
            }
            let bytes = request.bytes();
            {
                let mut unanswered = lock(&self.unanswered);
                unanswered.calls.insert(id, (reply, bytes));
                unanswered.since.get_or_insert_with(Instant::now);
            }
            let frame = frame(id, bytes, |out| request.encode(self.to, out));
            connection.write_all(&frame).await?;
            connection.flush().await?;
        }
        Ok(())
    }

    async fn receive(
        &self,
        mut connection: impl AsyncRead + Unpin,
        mut frames: FrameReader,
    ) -> io::Result<Infallible> {
        loop {
            let frame = frames.next(&mut connection).await?;
            let mut unanswered = lock(&self.unanswered);
            unanswered.heard_at = Some(Instant::now());
            let Some((id, body)) = frame else { continue };
            if id == HELLO_ID {
                continue;
            }
            let Some((reply, _)) = unanswered.calls.remove(&id) else {
                return Err(io::Error::other(format!("reply to unknown request {id}")));
            };
            if unanswered.calls.is_empty() {
                unanswered.since = None;
            }
            let _ = reply.send(Ok(body));
        }
    }

    /// Fails if the peer is silent for too long. Succeeds if the link was dropped during a long
    /// write, which would otherwise compete with a new leader's.
    async fn supervise(&self, links: &mpsc::WeakUnboundedSender<Call>) -> io::Result<()> {
        loop {
            sleep(self.patience / 4).await;
            if links.strong_count() == 0 {
                return Ok(());
            }
            let unanswered = lock(&self.unanswered);
            let largest = unanswered.calls.values().map(|(_, bytes)| *bytes).max().unwrap_or(0);
            let bound = self.patience + Duration::from_millis((largest / MIN_BYTES_PER_MS) as u64);
            let silent_since = unanswered.since.and(unanswered.since.max(unanswered.heard_at));
            if silent_since.is_some_and(|since| since.elapsed() > bound) {
                return Err(io::Error::other(format!("no reply within {} ms", bound.as_millis())));
            }
        }
    }
}
