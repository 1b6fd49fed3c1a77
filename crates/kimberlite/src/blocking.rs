//! The same client for synchronous programs. Its calls park the calling thread without any runtime,
//! so that they also work on a runtime's thread.

use kimberlite_client::{
    At, CallOptions, Config, ConnectOptions, Error, EventFilter, Place, ReadOptions, StreamId,
    SubscribeOptions, block_on,
};

use crate::params::{Params, bound};
use crate::types::Offset;

pub use kimberlite_client::blocking::{Pages, RowCursor, Subscription};

/// A blocking client of one database and tenant. Clones share everything; any thread may use it.
#[derive(Clone, Debug)]
pub struct Client {
    pub(crate) inner: crate::Client,
    options: CallOptions,
}

impl From<crate::Client> for Client {
    fn from(inner: crate::Client) -> Client {
        Client { inner, options: CallOptions::default() }
    }
}

// The remaining methods are in `generated_blocking`.
impl Client {
    /// See [`crate::Client::connect`].
    pub fn connect(config: impl Into<Config>) -> Result<Client, Error> {
        Ok(block_on(crate::Client::connect(config))?.into())
    }

    /// See [`crate::Client::connect_with`].
    pub fn connect_with(
        config: impl Into<Config>,
        options: ConnectOptions,
    ) -> Result<Client, Error> {
        Ok(block_on(crate::Client::connect_with(config, options))?.into())
    }

    /// See [`crate::Client::with_options`].
    pub fn with_options(&self, options: CallOptions) -> Client {
        Client { inner: self.inner.with_options(options), options }
    }

    /// See [`crate::Client::acting_for`].
    pub fn acting_for(&self, user: &str, purpose: &str) -> Result<Client, Error> {
        Ok(Client { inner: self.inner.acting_for(user, purpose)?, options: self.options })
    }

    /// The asynchronous client that this one wraps.
    pub fn to_async(&self) -> crate::Client {
        self.inner.clone()
    }

    /// The full client, which takes options with every call and has a few more calls.
    pub fn to_core(&self) -> kimberlite_client::blocking::Client {
        self.inner.as_core().clone().into()
    }

    /// The identity of the database. With `connect_on_first_use`, it is all zeros until a call has
    /// reached a server.
    pub fn log_id(&self) -> [u8; 16] {
        self.inner.log_id()
    }

    /// See [`crate::Client::pages`]; an iterator of pages.
    pub fn pages(&self, stream: StreamId, from: Offset, page_events: u64) -> Pages {
        self.to_core().pages(stream, from.0, page_events).with_options(self.options)
    }

    /// See [`crate::Client::pages_with`].
    pub fn pages_with(&self, stream: StreamId, read: ReadOptions) -> Pages {
        self.to_core().pages_with(stream, read).with_options(self.options)
    }

    /// See [`crate::Client::pages_named`].
    pub fn pages_named(&self, name: &str, read: ReadOptions) -> Pages {
        self.to_core().pages_named(name, read).with_options(self.options)
    }

    /// See [`crate::Client::subscribe_with`].
    pub fn subscribe_with(&self, subscribe: SubscribeOptions) -> Result<Subscription, Error> {
        self.to_core().subscribe_with(subscribe, &self.options)
    }

    /// See [`crate::Client::subscribe`].
    pub fn subscribe(&self, stream: StreamId, from: Offset) -> Result<Subscription, Error> {
        self.to_core().subscribe(stream, from.0, &self.options)
    }

    /// See [`crate::Client::follow`].
    pub fn follow(
        &self,
        from: impl Into<Place>,
        filter: EventFilter,
    ) -> Result<Subscription, Error> {
        self.to_core().follow(from, filter, &self.options)
    }

    /// See [`crate::Client::reader`].
    pub fn reader(&self, name: &str, filter: EventFilter) -> Result<Subscription, Error> {
        self.to_core().reader(name, 0, filter, &self.options)
    }

    /// See [`crate::Client::query_cursor`]; an iterator of batches.
    pub fn query_cursor(&self, sql: &str, params: impl Params) -> Result<RowCursor, Error> {
        self.to_core().query_cursor(sql, &bound(sql, &params)?, At::Now, &self.options)
    }
}
