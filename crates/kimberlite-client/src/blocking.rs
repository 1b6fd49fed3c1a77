//! The same client for synchronous callers. It parks the calling thread itself, so it also works on
//! a thread of another runtime, which it then blocks like any blocking call.

use std::time::Duration;

use kimberlite_wire::{Error, EventBatch, Place, SubscriptionState, Value};

use crate::append_options::AppendOptions;
use crate::cancellation::Stop;
use crate::config::{At, CallOptions, Config};
use crate::connect_options::ConnectOptions;
use crate::filter::EventFilter;
use crate::query::result::QueryResult;
use crate::read::options::ReadOptions;
use crate::read::page::Page;
use crate::transaction::{Transacted, Transaction};
use crate::types::{Appended, StreamId};
use crate::wait::block_on::block_on;

/// A blocking client. Clones share everything; it is safe from every thread.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) inner: crate::Client,
}

impl From<crate::Client> for Client {
    fn from(inner: crate::Client) -> Client {
        Client { inner }
    }
}

// The remaining methods are in `generated_blocking`.
impl Client {
    /// See [`crate::Client::connect`].
    pub fn connect(config: Config) -> Result<Client, Error> {
        Ok(Client { inner: block_on(crate::Client::connect(config))? })
    }

    /// See [`crate::Client::connect_with`].
    pub fn connect_with(config: Config, options: ConnectOptions) -> Result<Client, Error> {
        Ok(Client { inner: block_on(crate::Client::connect_with(config, options))? })
    }

    /// The same client, asynchronous.
    pub fn to_async(&self) -> crate::Client {
        self.inner.clone()
    }

    /// See [`crate::Client::log_id`].
    pub fn log_id(&self) -> [u8; 16] {
        self.inner.log_id()
    }

    /// See [`crate::Client::append_with`].
    pub fn append_with(
        &self,
        stream: StreamId,
        events: EventBatch,
        append: &AppendOptions,
        options: &CallOptions,
    ) -> Result<Appended, Error> {
        block_on(self.inner.append_with(&Stop::default(), stream, events, append, options))
    }

    /// See [`crate::Client::append_named`].
    pub fn append_named(
        &self,
        name: &str,
        events: EventBatch,
        append: &AppendOptions,
        options: &CallOptions,
    ) -> Result<Appended, Error> {
        block_on(self.inner.append_named(&Stop::default(), name, events, append, options))
    }

    /// See [`crate::Client::transact_with`].
    pub fn transact_with(
        &self,
        transaction: Transaction,
        append: &AppendOptions,
        options: &CallOptions,
    ) -> Result<Transacted, Error> {
        block_on(self.inner.transact_with(&Stop::default(), transaction, append, options))
    }

    /// See [`crate::Client::pages`]; an iterator of pages.
    pub fn pages(&self, stream: StreamId, from_offset: u64, page_events: u64) -> Pages {
        Pages { inner: self.inner.pages(stream, from_offset, page_events) }
    }

    /// See [`crate::Client::acting_for`].
    pub fn acting_for(&self, user: &str, purpose: &str) -> Result<Client, Error> {
        self.inner.acting_for(user, purpose).map(Client::from)
    }

    /// See [`crate::Client::pages_with`].
    pub fn pages_with(&self, stream: StreamId, read: ReadOptions) -> Pages {
        Pages { inner: self.inner.pages_with(stream, read) }
    }

    /// See [`crate::Client::pages_named`].
    pub fn pages_named(&self, name: &str, read: ReadOptions) -> Pages {
        Pages { inner: self.inner.pages_named(name, read) }
    }

    /// See [`crate::Client::query_cursor`].
    pub fn query_cursor(
        &self,
        sql: &str,
        params: &[Value],
        at: At,
        options: &CallOptions,
    ) -> Result<RowCursor, Error> {
        let inner = block_on(self.inner.query_cursor(sql, params, at, options))?;
        Ok(RowCursor { inner, has_failed: false })
    }
}

/// See [`crate::Pages`]. The iteration ends at the end of the stream and after an error.
#[derive(Debug)]
pub struct Pages {
    inner: crate::Pages,
}

impl Pages {
    /// See [`crate::Pages::with_options`].
    pub fn with_options(self, options: CallOptions) -> Pages {
        Pages { inner: self.inner.with_options(options) }
    }

    /// See [`crate::Pages::with_filter`].
    pub fn with_filter(self, filter: EventFilter) -> Pages {
        Pages { inner: self.inner.with_filter(filter) }
    }

    /// See [`crate::Pages::next_offset`].
    pub fn next_offset(&self) -> u64 {
        self.inner.next_offset()
    }
}

impl Iterator for Pages {
    type Item = Result<Page, Error>;

    fn next(&mut self) -> Option<Result<Page, Error>> {
        let next = block_on(self.inner.next());
        if next.is_err() {
            self.inner.end();
        }
        next.transpose()
    }
}

/// See [`crate::Subscription`].
#[derive(Debug)]
pub struct Subscription {
    pub(crate) inner: crate::Subscription,
}

impl Subscription {
    /// See [`crate::Subscription::next`].
    pub fn next(&self, timeout: Option<Duration>) -> Result<Option<Page>, Error> {
        block_on(self.inner.next(timeout))
    }

    /// See [`crate::Subscription::try_next`].
    pub fn try_next(&self) -> Result<Option<Page>, Error> {
        self.inner.try_next()
    }

    /// See [`crate::Subscription::state`].
    pub fn state(&self) -> SubscriptionState {
        self.inner.state()
    }

    /// See [`crate::Subscription::stream`].
    pub fn stream(&self) -> StreamId {
        self.inner.stream()
    }

    /// See [`crate::Subscription::next_offset`].
    pub fn next_offset(&self) -> u64 {
        self.inner.next_offset()
    }

    /// See [`crate::Subscription::place`].
    pub fn place(&self) -> Place {
        self.inner.place()
    }

    /// See [`crate::Subscription::commit`].
    pub fn commit(&self, place: Place) -> Result<(), Error> {
        block_on(self.inner.commit(place))
    }

    /// See [`crate::Subscription::settle`].
    pub fn settle(&self, error_type: Option<&str>) -> Result<(), Error> {
        self.inner.settle(error_type)
    }

    /// See [`crate::Subscription::settle_with`].
    pub fn settle_with(
        &self,
        outcome: crate::HandlerOutcome,
        error_type: &str,
    ) -> Result<(), Error> {
        self.inner.settle_with(outcome, error_type)
    }

    /// See [`crate::Subscription::next_in_page`].
    pub fn next_in_page(&self) -> Result<Option<usize>, Error> {
        self.inner.next_in_page()
    }

    /// See [`crate::Subscription::report_stop`].
    pub fn report_stop(&self) -> Result<(), Error> {
        self.inner.report_stop()
    }

    /// See [`crate::Subscription::leave`].
    pub fn leave(&self, options: &CallOptions) -> Result<(), Error> {
        block_on(self.inner.leave(options))
    }

    /// See [`crate::Subscription::close`].
    pub fn close(&self) {
        self.inner.close();
    }

    /// The same subscription, asynchronous.
    pub fn into_async(self) -> crate::Subscription {
        self.inner
    }
}

/// See [`crate::RowCursor`].
#[derive(Debug)]
pub struct RowCursor {
    inner: crate::RowCursor,
    /// The iterator ends after its first error, so that a loop that ignores errors terminates.
    has_failed: bool,
}

impl RowCursor {
    /// See [`crate::RowCursor::next_batch`].
    pub fn next_batch(&mut self) -> Result<Option<QueryResult>, Error> {
        block_on(self.inner.next_batch())
    }

    /// The same cursor, asynchronous; it also has the columns and the position.
    pub fn as_async(&mut self) -> &mut crate::RowCursor {
        &mut self.inner
    }

    /// See [`crate::RowCursor::schema`].
    pub fn schema(&self) -> QueryResult {
        self.inner.schema()
    }

    /// See [`crate::RowCursor::close`].
    pub fn close(&mut self) {
        self.inner.close();
    }
}

impl Iterator for RowCursor {
    type Item = Result<QueryResult, Error>;

    fn next(&mut self) -> Option<Result<QueryResult, Error>> {
        if self.has_failed {
            return None;
        }
        self.next_batch().inspect_err(|_| self.has_failed = true).transpose()
    }
}
