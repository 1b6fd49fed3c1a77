//! The same client for synchronous programs. Its calls park the calling thread without any runtime,
//! so that they also work on a runtime's thread.

use kimberlite_client::{
    AppendKey, AppendOptions, AsEvent, At, CallOptions, ClusterChange, ClusterStatusResponse,
    Config, ConnectOptions, DataClass, Error, EventFilter, FromRow, LogEntries, Page, Place,
    QueryResult, ReadOptions, ReaderInfo, StreamId, StreamInfo, SubscribeOptions, Transacted,
    Transaction, VerifyResponse, block_on,
};

use crate::params::{Params, bound};
use crate::types::{Appended, Offset};

pub use kimberlite_client::blocking::{Pages, RowCursor, Subscription};

/// A blocking client of one database and tenant. Clones share everything; any thread may use it.
#[derive(Clone, Debug)]
pub struct Client {
    inner: crate::Client,
    options: CallOptions,
}

impl From<crate::Client> for Client {
    fn from(inner: crate::Client) -> Client {
        Client { inner, options: CallOptions::default() }
    }
}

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

    /// The identity of the database.
    pub fn log_id(&self) -> [u8; 16] {
        self.inner.log_id()
    }

    /// See [`crate::Client::create_stream`].
    pub fn create_stream(&self, name: &str, class: DataClass) -> Result<StreamId, Error> {
        block_on(self.inner.create_stream(name, class))
    }

    /// See [`crate::Client::create_stream_exact`].
    pub fn create_stream_exact(&self, name: &str, class: DataClass) -> Result<StreamId, Error> {
        block_on(self.inner.create_stream_exact(name, class))
    }

    /// See [`crate::Client::append`].
    pub fn append<I>(&self, stream: StreamId, events: I) -> Result<Appended, Error>
    where
        I: IntoIterator,
        I::Item: AsEvent,
    {
        block_on(self.inner.append(stream, events))
    }

    /// See [`crate::Client::append_with`].
    pub fn append_with<I>(
        &self,
        stream: StreamId,
        events: I,
        options: &AppendOptions,
    ) -> Result<Appended, Error>
    where
        I: IntoIterator,
        I::Item: AsEvent,
    {
        block_on(self.inner.append_with(stream, events, options))
    }

    /// See [`crate::Client::append_named`].
    pub fn append_named<I>(
        &self,
        name: &str,
        events: I,
        options: &AppendOptions,
    ) -> Result<Appended, Error>
    where
        I: IntoIterator,
        I::Item: AsEvent,
    {
        block_on(self.inner.append_named(name, events, options))
    }

    /// See [`crate::Client::transact_with`].
    pub fn transact_with(
        &self,
        transaction: Transaction,
        options: &AppendOptions,
    ) -> Result<Transacted, Error> {
        block_on(self.inner.transact_with(transaction, options))
    }

    /// See [`crate::Client::append_at`].
    pub fn append_at<I>(
        &self,
        stream: StreamId,
        expected: Offset,
        events: I,
    ) -> Result<Appended, Error>
    where
        I: IntoIterator,
        I::Item: AsEvent,
    {
        block_on(self.inner.append_at(stream, expected, events))
    }

    /// See [`crate::Client::append_with_key`].
    pub fn append_with_key<I>(
        &self,
        key: AppendKey,
        stream: StreamId,
        events: I,
    ) -> Result<Appended, Error>
    where
        I: IntoIterator,
        I::Item: AsEvent,
    {
        block_on(self.inner.append_with_key(key, stream, events))
    }

    /// See [`crate::Client::read`].
    pub fn read(&self, stream: StreamId, from: Offset, max_events: u64) -> Result<Page, Error> {
        block_on(self.inner.read(stream, from, max_events))
    }

    /// See [`crate::Client::pages`]; an iterator of pages.
    pub fn pages(&self, stream: StreamId, from: Offset, page_events: u64) -> Pages {
        self.to_core().pages(stream, from.0, page_events).with_options(self.options)
    }

    /// See [`crate::Client::read_with`].
    pub fn read_with(&self, stream: StreamId, read: ReadOptions) -> Result<Page, Error> {
        block_on(self.inner.read_with(stream, read))
    }

    /// See [`crate::Client::read_named`].
    pub fn read_named(&self, name: &str, read: ReadOptions) -> Result<Page, Error> {
        block_on(self.inner.read_named(name, read))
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

    /// See [`crate::Client::transact`].
    pub fn transact(&self, transaction: Transaction) -> Result<Transacted, Error> {
        block_on(self.inner.transact(transaction))
    }

    /// See [`crate::Client::transact_with_key`].
    pub fn transact_with_key(
        &self,
        key: AppendKey,
        transaction: Transaction,
    ) -> Result<Transacted, Error> {
        block_on(self.inner.transact_with_key(key, transaction))
    }

    /// See [`crate::Client::read_filtered`].
    pub fn read_filtered(
        &self,
        stream: StreamId,
        from: Offset,
        filter: EventFilter,
        max_events: u64,
    ) -> Result<Page, Error> {
        block_on(self.inner.read_filtered(stream, from, filter, max_events))
    }

    /// See [`crate::Client::subscribe_filtered`].
    pub fn subscribe_filtered(
        &self,
        stream: StreamId,
        from: Offset,
        filter: EventFilter,
    ) -> Result<Subscription, Error> {
        self.to_core().subscribe_filtered(stream, from.0, filter, &self.options)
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

    /// See [`crate::Client::list_readers`].
    pub fn list_readers(&self) -> Result<Vec<ReaderInfo>, Error> {
        block_on(self.inner.list_readers())
    }

    /// See [`crate::Client::delete_reader`].
    pub fn delete_reader(&self, name: &str) -> Result<(), Error> {
        block_on(self.inner.delete_reader(name))
    }

    /// See [`crate::Client::query`].
    pub fn query(&self, sql: &str, params: impl Params) -> Result<QueryResult, Error> {
        block_on(self.inner.query(sql, params))
    }

    /// See [`crate::Client::query_at`].
    pub fn query_at(&self, sql: &str, params: impl Params, at: At) -> Result<QueryResult, Error> {
        block_on(self.inner.query_at(sql, params, at))
    }

    /// See [`crate::Client::query_as`].
    pub fn query_as<T: FromRow>(&self, sql: &str, params: impl Params) -> Result<Vec<T>, Error> {
        block_on(self.inner.query_as(sql, params))
    }

    /// See [`crate::Client::query_cursor`]; an iterator of batches.
    pub fn query_cursor(&self, sql: &str, params: impl Params) -> Result<RowCursor, Error> {
        self.to_core().query_cursor(sql, &bound(sql, &params)?, At::Now, &self.options)
    }

    /// See [`crate::Client::verify`].
    pub fn verify(&self, stream: StreamId) -> Result<VerifyResponse, Error> {
        block_on(self.inner.verify(stream))
    }

    /// See [`crate::Client::verify_locally`].
    pub fn verify_locally(&self, stream: StreamId) -> Result<VerifyResponse, Error> {
        block_on(self.inner.verify_locally(stream))
    }

    /// See [`crate::Client::list_streams`].
    pub fn list_streams(&self) -> Result<Vec<StreamInfo>, Error> {
        block_on(self.inner.list_streams())
    }

    /// See [`crate::Client::stream_info`].
    pub fn stream_info(&self, stream: StreamId) -> Result<StreamInfo, Error> {
        block_on(self.inner.stream_info(stream))
    }

    /// See [`crate::Client::stream_by_name`].
    pub fn stream_by_name(&self, name: &str) -> Result<StreamInfo, Error> {
        block_on(self.inner.stream_by_name(name))
    }

    /// See [`crate::Client::create_tenant`].
    pub fn create_tenant(&self, tenant_id: u64) -> Result<bool, Error> {
        block_on(self.inner.create_tenant(tenant_id))
    }

    /// See [`crate::Client::delete_tenant`].
    pub fn delete_tenant(&self, tenant_id: u64) -> Result<(), Error> {
        block_on(self.inner.delete_tenant(tenant_id))
    }

    /// See [`crate::Client::list_tenants`].
    pub fn list_tenants(&self) -> Result<Vec<u64>, Error> {
        block_on(self.inner.list_tenants())
    }

    /// See [`crate::Client::read_log`].
    pub fn read_log(
        &self,
        from_index: u64,
        max_bytes: u64,
        wait_ms: u64,
    ) -> Result<LogEntries, Error> {
        block_on(self.inner.read_log(from_index, max_bytes, wait_ms))
    }

    /// See [`crate::Client::copy_log`].
    pub fn copy_log(
        &self,
        request: &crate::CopyLogRequest,
    ) -> Result<(crate::CopyLogResponse, Vec<u8>), Error> {
        block_on(self.inner.copy_log(request))
    }

    /// See [`crate::Client::cluster_status`].
    pub fn cluster_status(&self) -> Result<ClusterStatusResponse, Error> {
        block_on(self.inner.cluster_status())
    }

    /// See [`crate::Client::accept_cluster_loss`].
    pub fn accept_cluster_loss(&self) -> Result<u64, Error> {
        block_on(self.inner.accept_cluster_loss())
    }

    /// See [`crate::Client::change_cluster`].
    pub fn change_cluster(&self, action: ClusterChange, member: &str) -> Result<u64, Error> {
        block_on(self.inner.change_cluster(action, member))
    }

    /// See [`crate::Client::close`].
    pub fn close(&self) -> Result<(), Error> {
        block_on(self.inner.close())
    }
}
