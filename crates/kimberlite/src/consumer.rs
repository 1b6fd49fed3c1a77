//! Runs a handler as a worker of a group.

use std::any::type_name;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::Poll;

use kimberlite_client::{
    Attributes, Error, ErrorCode, Event, EventSource, Page, RemovalNotice, Stop, SubscribeOptions,
    Subscription, block_on, parse_removal_notice, system_event_type,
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

/// An event that owns its data.
#[derive(Debug)]
pub struct ConsumedEvent(Box<Page>);

impl ConsumedEvent {
    /// Its offset, commit time and data.
    pub fn event(&self) -> Event<'_> {
        self.0.events().next().expect("a worker's page has one event")
    }

    /// Its type, subject and other attributes.
    pub fn attributes(&self) -> Attributes<'_> {
        self.0.attributes(0).unwrap_or_default()
    }

    /// Its stream, position and writer.
    pub fn source(&self) -> EventSource<'_> {
        self.0.source(0).expect("a worker's page has origins")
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
    pub fn typed(options: SubscribeOptions, codec: EventCodec<E>) -> Consumer<E> {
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

    async fn join(&self, client: &Client) -> Result<Worker<'_, E>, Error> {
        let subscription = client.subscribe_with(self.options.clone()).await?;
        let stop = Arc::new(Stop::default());
        match &mut *self.workers() {
            Some(workers) => {
                workers.retain(|worker| worker.strong_count() > 0);
                workers.push(Arc::downgrade(&stop));
            }
            None => stop.request(),
        }
        Ok(Worker { consumer: self, subscription, stop })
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
}

impl<E> Worker<'_, E> {
    /// `None` once the consumer is stopped or the client is closed.
    async fn next(&self) -> Result<Option<Message<E>>, Error> {
        while let Some(page) = self.next_page().await? {
            let event = ConsumedEvent(Box::new(page));
            if self.consumer.has_notices
                && event.attributes().event_type == Some(system_event_type::REMOVAL)
            {
                let notice = parse_removal_notice(&String::from_utf8_lossy(event.event().data))?;
                return Ok(Some(Message::Removal(notice)));
            }
            match (self.consumer.decode)(&event) {
                Ok(Some(value)) => return Ok(Some(Message::Event(event, value))),
                Ok(None) => self.settle(None)?,
                Err(_) => self.settle(Some("EventDecodeError"))?,
            }
        }
        Ok(None)
    }

    async fn next_page(&self) -> Result<Option<Page>, Error> {
        let mut next = pin!(self.subscription.next(None));
        let page = poll_fn(|context| match self.stop.poll(context) {
            Poll::Ready(()) => Poll::Ready(Ok(None)),
            Poll::Pending => next.as_mut().poll(context),
        });
        page.await.or_else(unless_closed)
    }

    fn settle(&self, error_type: Option<&str>) -> Result<(), Error> {
        self.subscription.settle(error_type).or_else(unless_closed)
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
    /// future is dropped or the handler panics, the current event is delivered again.
    pub async fn consume<E, X>(
        &self,
        consumer: &Consumer<E>,
        mut handler: impl AsyncFnMut(Message<E>) -> Result<(), X>,
    ) -> Result<(), Error> {
        let worker = consumer.join(self).await?;
        while let Some(message) = worker.next().await? {
            let has_failed = handler(message).await.is_err();
            worker.settle(has_failed.then(type_name::<X>))?;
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
        let worker = block_on(consumer.join(&self.inner))?;
        // The handler runs outside `block_on`, so that it can make blocking calls.
        while let Some(message) = block_on(worker.next())? {
            worker.settle(handler(message).is_err().then(type_name::<X>))?;
        }
        block_on(worker.subscription.leave(&self.inner.options))
    }
}
