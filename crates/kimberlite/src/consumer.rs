//! Runs a handler as a worker of a group.

use std::any::type_name;
use std::future::poll_fn;
use std::ops::Range;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use kimberlite_client::constant::DEFAULT_BATCH_SIZE;
use kimberlite_client::{
    Attributes, Error, ErrorCode, Event, EventSource, HandlerOutcome, Page, RemovalNotice, Stop,
    SubscribeOptions, Subscription, block_on, parse_removal_notice, sleep, system_event_type,
};
use serde_core::Serialize;
use serde_core::de::DeserializeOwned;

use crate::blocking;
use crate::client::Client;
use crate::typed::{EventCodec, EventDecodeError};

/// What the handler of [`Client::consume`] receives.
#[derive(Debug)]
pub enum Message<E = ()> {
    /// An event and, for a typed [`Consumer`], its value.
    Event(ConsumedEvent, E),
    /// Events were erased or have expired. Requires [`SubscribeOptions::removal_notices`].
    Removal(RemovalNotice),
}

/// The page with the events of one call of the handler, and what its failure means.
type HandlerCall = Arc<(Arc<Page>, OnceLock<HandlerOutcome>)>;

/// An event that owns its data.
#[derive(Debug)]
pub struct ConsumedEvent {
    call: HandlerCall,
    index: usize,
}

impl ConsumedEvent {
    /// Its offset, commit time and data.
    pub fn event(&self) -> Event<'_> {
        let (page, index) = (&self.call.0, self.index);
        let (offset, timestamp_ns) =
            (page.origin_columns().offsets()[index], page.timestamps()[index]);
        Event { offset, timestamp_ns, data: page.event(index).unwrap_or_default() }
    }

    /// Its type, subject and other attributes.
    pub fn attributes(&self) -> Attributes<'_> {
        self.call.0.attributes(self.index).unwrap_or_default()
    }

    /// Its stream, position and writer.
    pub fn source(&self) -> EventSource<'_> {
        self.call.0.source(self.index).expect("a worker's page has origins")
    }

    /// Its stream id, offset and commit time, separated by hyphens. No other event has this
    /// identity, even after a restore.
    pub fn identity(&self) -> String {
        let Event { offset, timestamp_ns, .. } = self.event();
        format!("{}-{offset}-{timestamp_ns}", self.source().stream_id.0)
    }

    /// Marks the error that the handler is about to return as an outage, which does not count
    /// toward `max_attempts`.
    pub fn retry_later(&self) {
        self.call.1.get_or_init(|| HandlerOutcome::RetryLater);
    }

    /// Marks the error that the handler is about to return as permanent, which parks the event.
    pub fn park(&self) {
        self.call.1.get_or_init(|| HandlerOutcome::Park);
    }
}

type Decoder<E> = dyn Fn(&ConsumedEvent) -> Result<Option<E>, EventDecodeError> + Send + Sync;

/// The settings of a group's workers in this process, and the means to stop them. Each call of
/// [`Client::consume`] runs one worker.
pub struct Consumer<E = ()> {
    options: SubscribeOptions,
    has_notices: bool,
    decode: Box<Decoder<E>>,
    /// The running workers; `None` once it is stopped.
    workers: Mutex<Option<Vec<Weak<Stop>>>>,
}

impl Consumer {
    /// Consumes undecoded events. The options usually start with [`SubscribeOptions::group`].
    pub fn new(options: SubscribeOptions) -> Consumer {
        Consumer::with_decoder(options, Box::new(|_: &ConsumedEvent| Ok(Some(()))))
    }
}

impl<E: Serialize + DeserializeOwned + 'static> Consumer<E> {
    /// Consumes typed events. Ignored types are skipped, and an undecodable event is a failure.
    /// A filter by type also selects the old types that the codec converts to those types.
    pub fn typed(mut options: SubscribeOptions, codec: EventCodec<E>) -> Consumer<E> {
        options.types_mut().into_iter().for_each(|types| codec.add_old_types(types));
        let decode = move |e: &ConsumedEvent| codec.decode(e.event(), e.attributes().event_type);
        Consumer::with_decoder(options, Box::new(decode))
    }
}

impl<E> Consumer<E> {
    fn with_decoder(options: SubscribeOptions, decode: Box<Decoder<E>>) -> Consumer<E> {
        let has_notices = options.clone().removal_notices(true) == options;
        let workers = Mutex::new(Some(Vec::new()));
        Consumer { options: options.worker(true), has_notices, decode, workers }
    }

    /// Makes its current and future workers return after the event that they are handling. It can
    /// be called from any thread, and from a handler.
    pub fn stop(&self) {
        let workers = self.workers().take().unwrap_or_default();
        workers.iter().filter_map(Weak::upgrade).for_each(|worker| worker.request());
    }

    fn workers(&self) -> MutexGuard<'_, Option<Vec<Weak<Stop>>>> {
        self.workers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn join(&self, client: &Client, takes_batches: bool) -> Result<Worker<'_, E>, Error> {
        let batch_size = match (takes_batches, self.options.handler_limits().1) {
            (true, 0) => DEFAULT_BATCH_SIZE.into(),
            (false, 1..) => return Err(Error::invalid("batch_size requires consume_batches")),
            (_, given) => given,
        };
        let subscription =
            client.subscribe_with(self.options.clone().batch_size(batch_size)).await?;
        let stop = Arc::new(Stop::default());
        match &mut *self.workers() {
            Some(workers) => {
                workers.retain(|worker| worker.strong_count() > 0);
                workers.push(Arc::downgrade(&stop));
            }
            None => stop.request(),
        }
        Ok(Worker { consumer: self, subscription, stop, takes_batches, last_page: None })
    }
}

impl<E> std::fmt::Debug for Consumer<E> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Consumer").finish_non_exhaustive()
    }
}

struct Worker<'a, E> {
    consumer: &'a Consumer<E>,
    subscription: Subscription,
    stop: Arc<Stop>,
    takes_batches: bool,
    last_page: Option<Arc<Page>>,
}

impl<E> Worker<'_, E> {
    /// `None` once the consumer is stopped or the client is closed.
    async fn next(&mut self) -> Result<Option<(HandlerCall, Vec<Message<E>>)>, Error> {
        while let Some((page, indexes)) = self.next_events().await? {
            let call = Arc::new((page, OnceLock::new()));
            let event = |index| ConsumedEvent { call: Arc::clone(&call), index };
            if self.consumer.has_notices
                && event(indexes.start).attributes().event_type == Some(system_event_type::REMOVAL)
            {
                let data = call.0.event(indexes.start).unwrap_or_default();
                let notice = parse_removal_notice(&String::from_utf8_lossy(data))?;
                return Ok(Some((call, vec![Message::Removal(notice)])));
            }
            let decode = |event| {
                (self.consumer.decode)(&event).map(|v| Some(Message::Event(event, v?))).transpose()
            };
            match indexes.map(event).filter_map(decode).collect::<Result<Vec<_>, _>>() {
                Ok(messages) if messages.is_empty() => self.settle(&call, None)?,
                Ok(messages) => return Ok(Some((call, messages))),
                Err(_) => self.settle(&call, Some("EventDecodeError"))?,
            }
        }
        Ok(None)
    }

    /// Returns the type of a handler's error. At its deadline, its future is dropped.
    async fn bounded<X>(
        &self,
        handled: impl Future<Output = Result<(), X>>,
    ) -> Option<&'static str> {
        let timeout_ms = self.consumer.options.handler_limits().0;
        let (mut handled, mut deadline) =
            (pin!(handled), pin!(sleep(Duration::from_millis(timeout_ms))));
        poll_fn(|context| match handled.as_mut().poll(context) {
            Poll::Pending if timeout_ms > 0 => {
                deadline.as_mut().poll(context).map(|_| Some("HandlerTimeout"))
            }
            polled => polled.map(|result| result.err().map(|_| type_name::<X>())),
        })
        .await
    }

    fn run_blocking<X>(
        &mut self,
        client: &Client,
        mut handler: impl FnMut(Vec<Message<E>>) -> Result<(), X>,
    ) -> Result<(), Error> {
        // The handler runs outside `block_on`, so that it can make blocking calls.
        while let Some((call, messages)) = block_on(self.next())? {
            self.settle(&call, handler(messages).is_err().then(type_name::<X>))?;
        }
        block_on(self.subscription.leave(&client.options))
    }

    /// Returns a page, and the indexes of its events that the handler gets next.
    async fn next_events(&mut self) -> Result<Option<(Arc<Page>, Range<usize>)>, Error> {
        let is_stopped = self.stop.poll(&Context::from_waker(Waker::noop())).is_ready();
        if is_stopped {
            return Ok(None);
        }
        if let Some(page) = &self.last_page
            && let Some(index) = self.subscription.next_in_page()?
        {
            return Ok(Some((Arc::clone(page), index..index + 1)));
        }
        self.last_page = None;
        let Some(page) = self.next_page().await? else { return Ok(None) };
        let count = if self.takes_batches { page.count() } else { 1 };
        let page = self.last_page.insert(Arc::new(page));
        Ok(Some((Arc::clone(page), 0..count)))
    }

    async fn next_page(&self) -> Result<Option<Page>, Error> {
        let mut next = pin!(self.subscription.next(None));
        let page = poll_fn(|context| match self.stop.poll(context) {
            Poll::Ready(()) => Poll::Ready(Ok(None)),
            Poll::Pending => next.as_mut().poll(context),
        });
        page.await.or_else(unless_closed)
    }

    fn settle(&self, call: &HandlerCall, error_type: Option<&str>) -> Result<(), Error> {
        let failure = call.1.get().copied().unwrap_or(HandlerOutcome::Failed);
        let outcome = error_type.map_or(HandlerOutcome::Handled, |_| failure);
        self.subscription
            .settle_with(outcome, error_type.unwrap_or_default())
            .or_else(unless_closed)
    }
}

impl<E> Drop for Worker<'_, E> {
    fn drop(&mut self) {
        // Dropping the future is a stop. Only a forked process rejects this, and it sends nothing.
        if !std::thread::panicking() {
            let _ = self.subscription.report_stop();
        }
    }
}

fn unless_closed<T: Default>(error: Error) -> Result<T, Error> {
    if error.code == ErrorCode::Closed { Ok(T::default()) } else { Err(error) }
}

impl Client {
    /// Joins a worker group and calls `handler` with this worker's share of the events: one at a
    /// time, at least once, and in order per subject. If it fails, the event is retried and then,
    /// with `max_attempts`, parked with the name of the type `X`.
    ///
    /// After [`Consumer::stop`] or [`Client::close`], it commits its progress and returns. If the
    /// future is dropped or the handler panics, the current event is delivered again. A panic
    /// counts toward `max_attempts`.
    pub async fn consume<E, X>(
        &self,
        consumer: &Consumer<E>,
        mut handler: impl AsyncFnMut(Message<E>) -> Result<(), X>,
    ) -> Result<(), Error> {
        let mut worker = consumer.join(self, false).await?;
        while let Some((call, mut messages)) = worker.next().await? {
            let failure = worker.bounded(handler(messages.remove(0))).await;
            worker.settle(&call, failure)?;
        }
        worker.subscription.leave(&self.options).await
    }

    /// [`Client::consume`] with up to [`SubscribeOptions::batch_size`] events in each call, by
    /// default 100. A removal notice is always alone. If a batch fails, its events are delivered
    /// one by one.
    pub async fn consume_batches<E, X>(
        &self,
        consumer: &Consumer<E>,
        mut handler: impl AsyncFnMut(Vec<Message<E>>) -> Result<(), X>,
    ) -> Result<(), Error> {
        let mut worker = consumer.join(self, true).await?;
        while let Some((call, messages)) = worker.next().await? {
            let failure = worker.bounded(handler(messages)).await;
            worker.settle(&call, failure)?;
        }
        worker.subscription.leave(&self.options).await
    }
}

impl blocking::Client {
    /// See [`Client::consume`].
    pub fn consume<E, X>(
        &self,
        consumer: &Consumer<E>,
        mut handler: impl FnMut(Message<E>) -> Result<(), X>,
    ) -> Result<(), Error> {
        let mut worker = block_on(consumer.join(&self.inner, false))?;
        worker.run_blocking(&self.inner, |mut messages| handler(messages.remove(0)))
    }

    /// See [`Client::consume_batches`].
    pub fn consume_batches<E, X>(
        &self,
        consumer: &Consumer<E>,
        handler: impl FnMut(Vec<Message<E>>) -> Result<(), X>,
    ) -> Result<(), Error> {
        block_on(consumer.join(&self.inner, true))?.run_blocking(&self.inner, handler)
    }
}
