//! Appends and transactions of an embedded database. They are numbered like those to a server, so
//! that one whose result the caller did not wait for can be settled by its key.

use std::future::{Future, poll_fn};
use std::pin::{Pin, pin};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kimberlite_wire::producer::{ProducerTable, Take};
use kimberlite_wire::{
    Actor, AppendKey, Error, ErrorCode, OpenProducerRequest, Request, Response, Tagged,
};
use tokio::sync::{Mutex as FairMutex, Notify};

use super::EmbeddedBackend;
use super::pending_calls::CallDeadline;
use crate::answer::Answer;
use crate::sync::lock;
use crate::types::unexpected_response;

/// A client's appends in progress, and the numbers of its producer.
#[derive(Default)]
pub(super) struct AppendNumbers {
    producers: Mutex<ProducerTable>,
    /// A number was settled, or a producer was opened.
    changed: Notify,
    /// An append holds it until the engine has queued it, so that appends which wait for a number
    /// keep the order of their calls.
    order: FairMutex<()>,
    in_progress: AtomicUsize,
}

/// Counts an append in progress.
pub(super) struct InProgress<'a>(&'a AtomicUsize);

impl<'a> InProgress<'a> {
    pub(super) fn begin(count: &'a AtomicUsize) -> InProgress<'a> {
        count.fetch_add(1, Ordering::Relaxed);
        InProgress(count)
    }
}

impl Drop for InProgress<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::Relaxed);
    }
}

impl AppendNumbers {
    /// Whether at most one append is in progress.
    pub(super) fn is_single(&self) -> bool {
        self.in_progress.load(Ordering::Relaxed) <= 1
    }

    fn change(&self, change: impl FnOnce(&mut ProducerTable)) {
        change(&mut lock(&self.producers));
        self.changed.notify_waiters();
    }
}

impl EmbeddedBackend {
    /// Appends with the key that the request has, or with a new number.
    pub(super) async fn append(
        &self,
        actor: Option<&Arc<Actor>>,
        request: &Tagged<Request>,
        payload: Bytes,
        deadline: &CallDeadline<'_>,
    ) -> Result<Answer, Error> {
        let _in_progress = InProgress::begin(&self.numbers.in_progress);
        if let Some(key) = request.body.append_key() {
            let acked_below = lock(&self.numbers.producers).acked_below(key);
            return self
                .append_once(actor, request.clone(), key, acked_below, payload, deadline)
                .await;
        }
        loop {
            let order = self.pending.bounded(self.numbers.order.lock(), deadline).await?;
            let (key, acked_below) = self.take_number(deadline).await?;
            let append = self.append_once(
                actor,
                request.clone(),
                key,
                acked_below,
                payload.clone(),
                deadline,
            );
            let append = pin!(append);
            match release_when_queued(order, append).await {
                // No other append had this number, so the events were certainly not appended.
                Err(e) if e.code == ErrorCode::ProducerExpired => {
                    self.numbers.change(|producers| {
                        producers.expired(key.producer_id);
                    });
                }
                result => return result,
            }
        }
    }

    async fn append_once(
        &self,
        actor: Option<&Arc<Actor>>,
        mut request: Tagged<Request>,
        key: AppendKey,
        acked_below: u64,
        payload: Bytes,
        deadline: &CallDeadline<'_>,
    ) -> Result<Answer, Error> {
        let is_repeat = request.body.append_key().is_some();
        request.body.set_append_key(key, acked_below);
        let mut number = UsedNumber { numbers: &self.numbers, key, settled: false };
        let timeout = deadline.left();
        match self.begin(actor, &request, payload, timeout, deadline).await {
            Err(mut e) if !is_certain(&e, is_repeat) => {
                e.outcome_unknown = Some(key);
                Err(e)
            }
            result => {
                number.settled = true;
                Ok(result?.response.into())
            }
        }
    }

    /// Takes a number, as soon as one is free.
    async fn take_number(&self, deadline: &CallDeadline<'_>) -> Result<(AppendKey, u64), Error> {
        loop {
            let mut changed = pin!(self.numbers.changed.notified());
            changed.as_mut().enable();
            let (taken, opens) = {
                let mut producers = lock(&self.numbers.producers);
                let taken = producers.take();
                (taken, taken == Take::Open && producers.start_opening())
            };
            match taken {
                Take::Number { key, acked_below } => return Ok((key, acked_below)),
                Take::Open if opens => self.open_producer(deadline).await?,
                Take::Open | Take::Wait => self.pending.bounded(changed, deadline).await?,
            }
        }
    }

    async fn open_producer(&self, deadline: &CallDeadline<'_>) -> Result<(), Error> {
        let mut opening = ProducerOpening { numbers: &self.numbers, producer_id: None };
        let request = Request::OpenProducer(OpenProducerRequest {}).into();
        match self.request(None, &request, Bytes::new(), deadline).await?.body {
            Response::OpenProducer(body) => opening.producer_id = Some(body.producer_id),
            other => return Err(unexpected_response(&other)),
        }
        Ok(())
    }
}

/// Drops a guard after the first poll, which queues an append, so that the next one may follow.
pub(super) fn release_when_queued<G, F: Future>(
    guard: G,
    mut append: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    let mut guard = Some(guard);
    poll_fn(move |context| {
        let polled = append.as_mut().poll(context);
        drop(guard.take());
        polled
    })
}

/// Whether the error says for certain that the events were not appended. The error of a repeat says
/// nothing about the first attempt, except for an offset mismatch: the engine looks for the first
/// attempt before it compares offsets.
fn is_certain(error: &Error, is_repeat: bool) -> bool {
    if is_repeat { error.code == ErrorCode::OffsetMismatch } else { error.is_refusal() }
}

/// A number in use. It stays unresolved if its call is dropped before the result is known.
struct UsedNumber<'a> {
    numbers: &'a AppendNumbers,
    key: AppendKey,
    settled: bool,
}

impl Drop for UsedNumber<'_> {
    fn drop(&mut self) {
        let (key, settled) = (self.key, self.settled);
        self.numbers.change(|producers| match settled {
            true => producers.settled(key),
            false => producers.unresolved(key),
        });
    }
}

/// A producer that is being opened. However that ends, another call may open one after it.
struct ProducerOpening<'a> {
    numbers: &'a AppendNumbers,
    producer_id: Option<u64>,
}

impl Drop for ProducerOpening<'_> {
    fn drop(&mut self) {
        let producer_id = self.producer_id;
        self.numbers.change(|producers| {
            producers.opening_ended();
            if let Some(producer_id) = producer_id {
                producers.opened(producer_id);
            }
        });
    }
}
