//! The client without per-call options.

use kimberlite_client::constant::CLOSE_TIMEOUT_MS;
use kimberlite_client::{
    AppendOptions, AsEvent, At, CallOptions, ClusterChange, ClusterStatusResponse, Config,
    ConnectOptions, DataClass, Error, EventBatch, EventFilter, ExpectedOffset, FromRow, LogEntries,
    Page, Pages, Place, QueryResult, ReadOptions, ReaderInfo, RowCursor, Stop, StreamId,
    StreamInfo, StreamRef, SubscribeOptions, Subscription, Transacted, Transaction, VerifyResponse,
};

use crate::params::{Params, bound};
use crate::types::{AppendResult, Appended, Offset};

/// A client of one database and tenant. Clones share everything; any thread may use it, under any
/// executor. Dropping a call's future cancels the call.
///
/// If an error is retryable, the same call may succeed later and cannot duplicate anything.
#[derive(Clone, Debug)]
pub struct Client {
    core: kimberlite_client::Client,
    pub(crate) options: CallOptions,
}

impl From<kimberlite_client::Client> for Client {
    fn from(core: kimberlite_client::Client) -> Client {
        Client { core, options: CallOptions::default() }
    }
}

impl Client {
    /// Connects to an address, or as a [`Config`] says.
    ///
    /// INVALID_ARGUMENT names a wrong address or option, CONNECTION_FAILED gives the cause for each
    /// address. AUTH_FAILED, TENANT_NOT_FOUND and PERMISSION_DENIED come from the server, STORAGE
    /// and CORRUPTION from an embedded database.
    pub async fn connect(config: impl Into<Config>) -> Result<Client, Error> {
        Ok(kimberlite_client::Client::connect(config.into()).await?.into())
    }

    /// Like [`Client::connect`], with additional options such as a token file.
    pub async fn connect_with(
        config: impl Into<Config>,
        options: ConnectOptions,
    ) -> Result<Client, Error> {
        Ok(kimberlite_client::Client::connect_with(config.into(), options).await?.into())
    }

    /// The same client with other options for its calls: a deadline, a minimum position, stale
    /// reads.
    pub fn with_options(&self, options: CallOptions) -> Client {
        Client { core: self.core.clone(), options }
    }

    /// The same client on behalf of a person, who is recorded with what it writes and reads. It is
    /// cheap to make for each request; closing it has no effect. `purpose` may be empty.
    pub fn acting_for(&self, user: &str, purpose: &str) -> Result<Client, Error> {
        Ok(Client { core: self.core.acting_for(user, purpose)?, options: self.options })
    }

    /// The full client, which takes options with every call and has a few more calls.
    pub fn as_core(&self) -> &kimberlite_client::Client {
        &self.core
    }

    /// The identity of the database. With `connect_on_first_use`, it is all zeros until a call has
    /// reached a server.
    pub fn log_id(&self) -> [u8; 16] {
        self.core.log_id()
    }

    /// Creates a stream, or returns the one with the same name and data class. Fails with
    /// STREAM_EXISTS if the name belongs to a stream of another class.
    pub async fn create_stream(&self, name: &str, class: DataClass) -> Result<StreamId, Error> {
        self.core.create_stream(name, class, &self.options).await
    }

    /// Like [`Client::create_stream`]. A name that differs in case from the existing stream's fails
    /// on a server of 0.1.1 too; later databases always reject it.
    pub async fn create_stream_exact(
        &self,
        name: &str,
        class: DataClass,
    ) -> Result<StreamId, Error> {
        Ok(self.core.create_stream_with(name, class, true, &self.options).await?.0)
    }

    /// Appends events to the end of the stream, all or none, and returns once they are durable.
    /// An event is bytes, text or a [`NewEvent`](crate::NewEvent).
    ///
    /// The events are appended exactly once, even if connections are lost. The outcome is unknown
    /// only if the deadline, a cancellation or a close interrupts the call; the error then carries
    /// a key. Retry with it in [`AppendOptions::key`] to find the outcome.
    pub async fn append<I>(&self, stream: StreamId, events: I) -> Result<Appended, Error>
    where
        I: IntoIterator,
        I::Item: AsEvent,
    {
        let batch = EventBatch::from_events(events)?;
        self.append_batch(stream, ExpectedOffset::Any, batch).await
    }

    /// [`Client::append`] with an expected offset, a key, idempotency or subject conditions.
    pub async fn append_with<I>(
        &self,
        stream: StreamId,
        events: I,
        options: &AppendOptions,
    ) -> Result<Appended, Error>
    where
        I: IntoIterator,
        I::Item: AsEvent,
    {
        let (stop, batch) = (Stop::default(), EventBatch::from_events(events)?);
        Ok(self.core.append_with(&stop, stream, batch, options, &self.options).await?.into())
    }

    /// [`Client::append_with`] by stream name. The option `create_stream` creates the stream.
    pub async fn append_named<I>(
        &self,
        name: &str,
        events: I,
        options: &AppendOptions,
    ) -> Result<Appended, Error>
    where
        I: IntoIterator,
        I::Item: AsEvent,
    {
        let (stop, batch) = (Stop::default(), EventBatch::from_events(events)?);
        Ok(self.core.append_named(&stop, name, batch, options, &self.options).await?.into())
    }

    /// [`Client::append_with`] by id or name, which also returns whether it was a repeat.
    pub async fn append_result<I>(
        &self,
        stream: impl Into<StreamRef>,
        events: I,
        options: &AppendOptions,
    ) -> Result<AppendResult, Error>
    where
        I: IntoIterator,
        I::Item: AsEvent,
    {
        let (stop, stream, batch) =
            (Stop::default(), stream.into(), EventBatch::from_events(events)?);
        let result = self.core.append_result(&stop, &stream, batch, options, &self.options).await?;
        Ok(AppendResult { appended: result.appended.into(), repeated: result.repeated })
    }

    /// Appends events only if the first one gets the offset `expected`. Otherwise it fails with
    /// OFFSET_MISMATCH, whose `value` is the stream's next offset.
    pub async fn append_at<I>(
        &self,
        stream: StreamId,
        expected: Offset,
        events: I,
    ) -> Result<Appended, Error>
    where
        I: IntoIterator,
        I::Item: AsEvent,
    {
        let batch = EventBatch::from_events(events)?;
        self.append_batch(stream, ExpectedOffset::Exact(expected.0), batch).await
    }

    async fn append_batch(
        &self,
        stream: StreamId,
        expected: ExpectedOffset,
        batch: EventBatch,
    ) -> Result<Appended, Error> {
        Ok(self.core.append(stream, expected, batch, &self.options).await?.into())
    }

    /// Reads at most `max_events` events in order, starting at an offset; none at the stream's end.
    pub async fn read(
        &self,
        stream: StreamId,
        from: Offset,
        max_events: u64,
    ) -> Result<Page, Error> {
        self.core.read(stream, from.0, max_events, 0, &self.options).await
    }

    /// Reads a stream page by page to its end; each page holds at most `page_events` events.
    pub fn pages(&self, stream: StreamId, from: Offset, page_events: u64) -> Pages {
        self.core.pages(stream, from.0, page_events).with_options(self.options)
    }

    /// Reads one page, forwards or backwards. It is empty only if no matching event remains.
    pub async fn read_with(&self, stream: StreamId, read: ReadOptions) -> Result<Page, Error> {
        self.core.read_with(stream, &read, &self.options).await
    }

    /// [`Client::read_with`] by stream name. The client caches names, so that only the first use
    /// takes an additional round trip.
    pub async fn read_named(&self, name: &str, read: ReadOptions) -> Result<Page, Error> {
        self.core.read_named(name, &read, &self.options).await
    }

    /// Reads page by page until no matching event remains. The size limits apply to each page.
    pub fn pages_with(&self, stream: StreamId, read: ReadOptions) -> Pages {
        self.core.pages_with(stream, read).with_options(self.options)
    }

    /// [`Client::pages_with`] by stream name.
    pub fn pages_named(&self, name: &str, read: ReadOptions) -> Pages {
        self.core.pages_named(name, read).with_options(self.options)
    }

    /// Subscribes to one stream or to all of them, or opens a named reader.
    pub async fn subscribe_with(&self, subscribe: SubscribeOptions) -> Result<Subscription, Error> {
        self.core.subscribe_with(subscribe, &self.options).await
    }

    /// Delivers every event from an offset on, then new events as they are committed. It survives
    /// lost connections without skipping or repeating an event.
    pub async fn subscribe(&self, stream: StreamId, from: Offset) -> Result<Subscription, Error> {
        self.core.subscribe(stream, from.0, &self.options).await
    }

    /// Appends to several streams if all conditions hold, all or nothing. Otherwise it fails with
    /// OFFSET_MISMATCH, which names a stream.
    pub async fn transact(&self, transaction: Transaction) -> Result<Transacted, Error> {
        self.core.transact(transaction, &self.options).await
    }

    /// [`Client::transact`] with a key, idempotency or subject conditions.
    pub async fn transact_with(
        &self,
        transaction: Transaction,
        options: &AppendOptions,
    ) -> Result<Transacted, Error> {
        self.core.transact_with(&Stop::default(), transaction, options, &self.options).await
    }

    /// Delivers the events of all streams that pass a filter, in one order, from a place or a
    /// position on: 0 for all, [`FROM_NOW`](crate::FROM_NOW) for new ones only.
    pub async fn follow(
        &self,
        from: impl Into<Place>,
        filter: EventFilter,
    ) -> Result<Subscription, Error> {
        self.core.follow(from, filter, &self.options).await
    }

    /// Follows from the place that the database keeps under a name, and that
    /// [`Subscription::commit`] moves. It waits while the reader has another owner, and fails with
    /// READER_TAKEN at the deadline.
    pub async fn reader(&self, name: &str, filter: EventFilter) -> Result<Subscription, Error> {
        self.core.reader(name, 0, filter, &self.options).await
    }

    /// Lists the tenant's named readers, with how far each is behind.
    pub async fn list_readers(&self) -> Result<Vec<ReaderInfo>, Error> {
        self.core.list_readers(&self.options).await
    }

    /// Forgets a named reader, so that it begins anew.
    pub async fn delete_reader(&self, name: &str) -> Result<(), Error> {
        self.core.delete_reader(name, &self.options).await
    }

    /// Runs one read-only SQL statement. Every stream is a table with `id`, `timestamp`, `data`,
    /// and the hidden `timestamp_ns` and `text`.
    pub async fn query(&self, sql: &str, params: impl Params) -> Result<QueryResult, Error> {
        self.query_at(sql, params, At::Now).await
    }

    /// The same query as of a position or a time.
    pub async fn query_at(
        &self,
        sql: &str,
        params: impl Params,
        at: At,
    ) -> Result<QueryResult, Error> {
        self.core.query(sql, &bound(sql, &params)?, at, &self.options).await
    }

    /// Runs one statement and converts its rows to tuples or structs.
    pub async fn query_as<T: FromRow>(
        &self,
        sql: &str,
        params: impl Params,
    ) -> Result<Vec<T>, Error> {
        self.query(sql, params).await?.rows_as()
    }

    /// Runs one statement and returns its rows in batches, so that large results need little
    /// memory.
    pub async fn query_cursor(&self, sql: &str, params: impl Params) -> Result<RowCursor, Error> {
        self.core.query_cursor(sql, &bound(sql, &params)?, At::Now, &self.options).await
    }

    /// Lets the database verify a stream's hash chain.
    pub async fn verify(&self, stream: StreamId) -> Result<VerifyResponse, Error> {
        self.core.verify(stream, &self.options).await
    }

    /// Reads a stream and verifies its hash chain in this process, up to the end and head that the
    /// database reported beforehand: see [`kimberlite_client::Client::verify_locally`]. To keep a
    /// head and verify only what was added after it, read raw blocks through [`Client::as_core`]
    /// and pass them to [`verify_blocks`](crate::verify_blocks).
    pub async fn verify_locally(&self, stream: StreamId) -> Result<VerifyResponse, Error> {
        self.core.verify_locally(stream, &self.options).await
    }

    /// The tenant's streams by id.
    pub async fn list_streams(&self) -> Result<Vec<StreamInfo>, Error> {
        self.core.list_streams(&self.options).await
    }

    /// Describes a stream.
    pub async fn stream_info(&self, stream: StreamId) -> Result<StreamInfo, Error> {
        self.core.stream_info(stream, &self.options).await
    }

    /// Describes the stream with this name.
    pub async fn stream_by_name(&self, name: &str) -> Result<StreamInfo, Error> {
        self.core.stream_by_name(name, &self.options).await
    }

    /// Creates a tenant; returns false if it already existed. Needs the role admin.
    pub async fn create_tenant(&self, tenant_id: u64) -> Result<bool, Error> {
        self.core.create_tenant(tenant_id, &self.options).await
    }

    /// Deletes a tenant, whose streams can no longer be reached. Needs the role admin and
    /// `allow_removal`.
    pub async fn delete_tenant(&self, tenant_id: u64) -> Result<(), Error> {
        self.core.delete_tenant(tenant_id, &self.options).await
    }

    /// The tenants for which the token has the role admin.
    pub async fn list_tenants(&self) -> Result<Vec<u64>, Error> {
        self.core.list_tenants(&self.options).await
    }

    /// Reads committed entries of the log, for a backup: see
    /// [`kimberlite_client::Client::read_log`]. Needs an admin of all tenants.
    pub async fn read_log(
        &self,
        from_index: u64,
        max_bytes: u64,
        wait_ms: u64,
    ) -> Result<LogEntries, Error> {
        self.core.read_log(from_index, max_bytes, wait_ms, &self.options).await
    }

    /// The same for any database, including an encrypted one: see
    /// [`kimberlite_client::Client::copy_log`].
    pub async fn copy_log(
        &self,
        request: &crate::CopyLogRequest,
    ) -> Result<(crate::CopyLogResponse, Vec<u8>), Error> {
        self.core.copy_log(request, &self.options).await
    }

    /// The same with fewer bytes for removed events: see
    /// [`kimberlite_client::Client::copy_packed_log`].
    pub async fn copy_packed_log(
        &self,
        request: &crate::CopyLogRequest,
    ) -> Result<(crate::CopyLogResponse, Vec<u8>), Error> {
        self.core.copy_packed_log(request, &self.options).await
    }

    /// Describes the cluster as the answering member sees it. Needs an admin of all tenants.
    pub async fn cluster_status(&self) -> Result<ClusterStatusResponse, Error> {
        self.core.cluster_status(&self.options).await
    }

    /// Lets a cluster elect a leader although acknowledged appends may be lost: see
    /// [`kimberlite_client::Client::accept_cluster_loss`]. Needs an admin of all tenants.
    pub async fn accept_cluster_loss(&self) -> Result<u64, Error> {
        self.core.accept_cluster_loss(&self.options).await
    }

    /// Adds a member, removes one or hands it the lead: see
    /// [`kimberlite_client::Client::change_cluster`]. Needs an admin of all tenants.
    pub async fn change_cluster(&self, action: ClusterChange, member: &str) -> Result<u64, Error> {
        self.core.change_cluster(action, member, &self.options).await
    }

    /// Closes the client and all its clones; pending calls fail with CLOSED. Waits up to 5 s for
    /// the connections to close. Closing twice is harmless; dropping the last clone closes in the
    /// background.
    pub async fn close(&self) -> Result<(), Error> {
        self.core.close(CLOSE_TIMEOUT_MS).await
    }
}
