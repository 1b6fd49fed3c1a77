//! The same client for synchronous callers. It parks the calling thread itself, so it also works on
//! a thread of another runtime, which it then blocks like any blocking call.

use std::time::Duration;

use kimberlite_wire::block::Hash;
use kimberlite_wire::{
    AppendKey, ClusterChange, ClusterStatusResponse, DataClass, Error, EventBatch, EventFilter,
    Place, ReaderInfo, StreamInfo, SubscriptionState, Value, VerifyResponse,
};

use crate::append_options::AppendOptions;
use crate::cancellation::Stop;
use crate::config::{At, CallOptions, Config, ExpectedOffset};
use crate::connect_options::ConnectOptions;
use crate::query::result::QueryResult;
use crate::read::blocks::Blocks;
use crate::read::options::ReadOptions;
use crate::read::page::Page;
use crate::subscription::options::SubscribeOptions;
use crate::transaction::{Transacted, Transaction};
use crate::types::{Appended, LogEntries, StreamId};
use crate::wait::block_on::block_on;

/// A blocking client. Clones share everything; it is safe from every thread.
#[derive(Clone, Debug)]
pub struct Client {
    inner: crate::Client,
}

impl From<crate::Client> for Client {
    fn from(inner: crate::Client) -> Client {
        Client { inner }
    }
}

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

    /// See [`crate::Client::create_stream`].
    pub fn create_stream(
        &self,
        name: &str,
        class: DataClass,
        options: &CallOptions,
    ) -> Result<StreamId, Error> {
        block_on(self.inner.create_stream(name, class, options))
    }

    /// See [`crate::Client::append`].
    pub fn append(
        &self,
        stream: StreamId,
        expected: ExpectedOffset,
        events: EventBatch,
        options: &CallOptions,
    ) -> Result<Appended, Error> {
        block_on(self.inner.append(stream, expected, events, options))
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

    /// See [`crate::Client::append_with_key`].
    pub fn append_with_key(
        &self,
        key: AppendKey,
        stream: StreamId,
        expected: ExpectedOffset,
        events: EventBatch,
        options: &CallOptions,
    ) -> Result<Appended, Error> {
        block_on(self.inner.append_with_key(key, stream, expected, events, options))
    }

    /// See [`crate::Client::open_producer`].
    pub fn open_producer(&self, options: &CallOptions) -> Result<u64, Error> {
        block_on(self.inner.open_producer(options))
    }

    /// See [`crate::Client::read`].
    pub fn read(
        &self,
        stream: StreamId,
        from_offset: u64,
        max_events: u64,
        max_bytes: u64,
        options: &CallOptions,
    ) -> Result<Page, Error> {
        block_on(self.inner.read(stream, from_offset, max_events, max_bytes, options))
    }

    /// See [`crate::Client::read_blocks`].
    pub fn read_blocks(
        &self,
        stream: StreamId,
        from_offset: u64,
        max_events: u64,
        max_bytes: u64,
        options: &CallOptions,
    ) -> Result<Blocks, Error> {
        block_on(self.inner.read_blocks(stream, from_offset, max_events, max_bytes, options))
    }

    /// See [`crate::Client::pages`]; an iterator of pages.
    pub fn pages(&self, stream: StreamId, from_offset: u64, page_events: u64) -> Pages {
        Pages { inner: self.inner.pages(stream, from_offset, page_events) }
    }

    /// See [`crate::Client::subscribe`].
    pub fn subscribe(
        &self,
        stream: StreamId,
        from_offset: u64,
        options: &CallOptions,
    ) -> Result<Subscription, Error> {
        let inner = block_on(self.inner.subscribe(stream, from_offset, options))?;
        Ok(Subscription { inner })
    }

    /// See [`crate::Client::acting_for`].
    pub fn acting_for(&self, user: &str, purpose: &str) -> Result<Client, Error> {
        self.inner.acting_for(user, purpose).map(Client::from)
    }

    /// See [`crate::Client::transact`].
    pub fn transact(
        &self,
        transaction: Transaction,
        options: &CallOptions,
    ) -> Result<Transacted, Error> {
        block_on(self.inner.transact(transaction, options))
    }

    /// See [`crate::Client::read_filtered`].
    pub fn read_filtered(
        &self,
        stream: StreamId,
        from_offset: u64,
        filter: EventFilter,
        max_events: u64,
        max_bytes: u64,
        options: &CallOptions,
    ) -> Result<Page, Error> {
        block_on(self.inner.read_filtered(
            stream,
            from_offset,
            filter,
            max_events,
            max_bytes,
            options,
        ))
    }

    /// See [`crate::Client::read_with`].
    pub fn read_with(
        &self,
        stream: StreamId,
        read: &ReadOptions,
        options: &CallOptions,
    ) -> Result<Page, Error> {
        block_on(self.inner.read_with(stream, read, options))
    }

    /// See [`crate::Client::read_named`].
    pub fn read_named(
        &self,
        name: &str,
        read: &ReadOptions,
        options: &CallOptions,
    ) -> Result<Page, Error> {
        block_on(self.inner.read_named(name, read, options))
    }

    /// See [`crate::Client::pages_with`].
    pub fn pages_with(&self, stream: StreamId, read: ReadOptions) -> Pages {
        Pages { inner: self.inner.pages_with(stream, read) }
    }

    /// See [`crate::Client::pages_named`].
    pub fn pages_named(&self, name: &str, read: ReadOptions) -> Pages {
        Pages { inner: self.inner.pages_named(name, read) }
    }

    /// See [`crate::Client::subscribe_with`].
    pub fn subscribe_with(
        &self,
        subscribe: SubscribeOptions,
        options: &CallOptions,
    ) -> Result<Subscription, Error> {
        block_on(self.inner.subscribe_with(subscribe, options)).map(|inner| Subscription { inner })
    }

    /// See [`crate::Client::subscribe_filtered`].
    pub fn subscribe_filtered(
        &self,
        stream: StreamId,
        from_offset: u64,
        filter: EventFilter,
        options: &CallOptions,
    ) -> Result<Subscription, Error> {
        block_on(self.inner.subscribe_filtered(stream, from_offset, filter, options))
            .map(|inner| Subscription { inner })
    }

    /// See [`crate::Client::follow`].
    pub fn follow(
        &self,
        from: impl Into<Place>,
        filter: EventFilter,
        options: &CallOptions,
    ) -> Result<Subscription, Error> {
        block_on(self.inner.follow(from, filter, options)).map(|inner| Subscription { inner })
    }

    /// See [`crate::Client::reader`].
    pub fn reader(
        &self,
        name: &str,
        from_position: u64,
        filter: EventFilter,
        options: &CallOptions,
    ) -> Result<Subscription, Error> {
        block_on(self.inner.reader(name, from_position, filter, options))
            .map(|inner| Subscription { inner })
    }

    /// See [`crate::Client::list_readers`].
    pub fn list_readers(&self, options: &CallOptions) -> Result<Vec<ReaderInfo>, Error> {
        block_on(self.inner.list_readers(options))
    }

    /// See [`crate::Client::delete_reader`].
    pub fn delete_reader(&self, name: &str, options: &CallOptions) -> Result<(), Error> {
        block_on(self.inner.delete_reader(name, options))
    }

    /// See [`crate::Client::query`].
    pub fn query(
        &self,
        sql: &str,
        params: &[Value],
        at: At,
        options: &CallOptions,
    ) -> Result<QueryResult, Error> {
        block_on(self.inner.query(sql, params, at, options))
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

    /// See [`crate::Client::verify`].
    pub fn verify(&self, stream: StreamId, options: &CallOptions) -> Result<VerifyResponse, Error> {
        block_on(self.inner.verify(stream, options))
    }

    /// See [`crate::Client::verify_members`].
    pub fn verify_members(
        &self,
        stream: StreamId,
        options: &CallOptions,
    ) -> Result<(VerifyResponse, Vec<String>), Error> {
        block_on(self.inner.verify_members(stream, options))
    }

    /// See [`crate::Client::verify_locally`].
    pub fn verify_locally(
        &self,
        stream: StreamId,
        options: &CallOptions,
    ) -> Result<VerifyResponse, Error> {
        block_on(self.inner.verify_locally(stream, options))
    }

    /// See [`crate::Client::ledger_size`].
    pub fn ledger_size(&self, options: &CallOptions) -> Result<u64, Error> {
        block_on(self.inner.ledger_size(options))
    }

    /// See [`crate::Client::consistency_proof`].
    pub fn consistency_proof(
        &self,
        old_size: u64,
        size: u64,
        options: &CallOptions,
    ) -> Result<Vec<Hash>, Error> {
        block_on(self.inner.consistency_proof(old_size, size, options))
    }

    /// See [`crate::Client::list_streams`].
    pub fn list_streams(&self, options: &CallOptions) -> Result<Vec<StreamInfo>, Error> {
        block_on(self.inner.list_streams(options))
    }

    /// See [`crate::Client::stream_info`].
    pub fn stream_info(
        &self,
        stream: StreamId,
        options: &CallOptions,
    ) -> Result<StreamInfo, Error> {
        block_on(self.inner.stream_info(stream, options))
    }

    /// See [`crate::Client::stream_by_name`].
    pub fn stream_by_name(&self, name: &str, options: &CallOptions) -> Result<StreamInfo, Error> {
        block_on(self.inner.stream_by_name(name, options))
    }

    /// See [`crate::Client::create_tenant`].
    pub fn create_tenant(&self, tenant_id: u64, options: &CallOptions) -> Result<bool, Error> {
        block_on(self.inner.create_tenant(tenant_id, options))
    }

    /// See [`crate::Client::delete_tenant`].
    pub fn delete_tenant(&self, tenant_id: u64, options: &CallOptions) -> Result<(), Error> {
        block_on(self.inner.delete_tenant(tenant_id, options))
    }

    /// See [`crate::Client::list_tenants`].
    pub fn list_tenants(&self, options: &CallOptions) -> Result<Vec<u64>, Error> {
        block_on(self.inner.list_tenants(options))
    }

    /// See [`crate::Client::read_log`].
    pub fn read_log(
        &self,
        from_index: u64,
        max_bytes: u64,
        wait_ms: u64,
        options: &CallOptions,
    ) -> Result<LogEntries, Error> {
        block_on(self.inner.read_log(from_index, max_bytes, wait_ms, options))
    }

    /// See [`crate::Client::copy_log`].
    pub fn copy_log(
        &self,
        request: &crate::CopyLogRequest,
        options: &CallOptions,
    ) -> Result<(crate::CopyLogResponse, Vec<u8>), Error> {
        block_on(self.inner.copy_log(request, options))
    }

    /// See [`crate::Client::copy_removals`].
    pub fn copy_removals(
        &self,
        after_position: u64,
        options: &CallOptions,
    ) -> Result<Vec<crate::RemovalRecord>, Error> {
        block_on(self.inner.copy_removals(after_position, options))
    }

    /// See [`crate::Client::report_backup`].
    pub fn report_backup(
        &self,
        backup: crate::BackupState,
        options: &CallOptions,
    ) -> Result<bool, Error> {
        block_on(self.inner.report_backup(backup, options))
    }

    /// See [`crate::Client::cluster_status`].
    pub fn cluster_status(&self, options: &CallOptions) -> Result<ClusterStatusResponse, Error> {
        block_on(self.inner.cluster_status(options))
    }

    /// See [`crate::Client::accept_cluster_loss`].
    pub fn accept_cluster_loss(&self, options: &CallOptions) -> Result<u64, Error> {
        block_on(self.inner.accept_cluster_loss(options))
    }

    /// See [`crate::Client::change_cluster`].
    pub fn change_cluster(
        &self,
        action: ClusterChange,
        member: &str,
        options: &CallOptions,
    ) -> Result<u64, Error> {
        block_on(self.inner.change_cluster(action, member, options))
    }

    /// See [`crate::Client::close`].
    pub fn close(&self, timeout_ms: u64) -> Result<(), Error> {
        block_on(self.inner.close(timeout_ms))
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
    inner: crate::Subscription,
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
