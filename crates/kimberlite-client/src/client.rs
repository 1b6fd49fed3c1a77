//! The asynchronous client.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use kimberlite_wire::{
    Actor, AppendKey, ChangeClusterRequest, ClusterChange, ClusterStatusRequest,
    ClusterStatusResponse, CreateStreamRequest, CreateTenantRequest, DataClass,
    DeleteReaderRequest, DeleteTenantRequest, Error, EventBatch, ListReadersRequest,
    ListStreamsRequest, ListTenantsRequest, OpenProducerRequest, Place, QueryRequest,
    ReadLogRequest, ReadLogResponse, ReaderInfo, Request, Response, StreamInfo, StreamInfoRequest,
    StreamInfoResponse, Tagged, Value, VerifyResponse, tag,
};

use crate::append_options::AppendOptions;
use crate::appends;
use crate::backend::Backend;
use crate::cancellation::Stop;
use crate::config::{At, CallOptions, Config, ExpectedOffset};
use crate::connect_options::ConnectOptions;
use crate::filter::EventFilter;
use crate::query::cursor::RowCursor;
use crate::query::result::QueryResult;
use crate::read::blocks::Blocks;
use crate::read::fetch::fetch_page;
use crate::read::options::ReadOptions;
use crate::read::page::Page;
use crate::read::pages::Pages;
use crate::read::request::BlockForm;
use crate::read::verify::{ChainWalk, check_none_skipped, genesis_of};
use crate::subscription::Subscription;
use crate::subscription::leases::Leases;
use crate::subscription::options::SubscribeOptions;
use crate::transaction::{Transacted, Transaction};
use crate::types::{
    AppendResult, Appended, CopyLogRequest, CopyLogResponse, LogEntries, StreamId, StreamRef,
    unexpected_response,
};
use crate::wait::background::now_ms;

/// The stream of a request whose backend resolves a name.
const UNRESOLVED: StreamId = StreamId(0);

/// A client of one database and tenant. Clones share everything; it is safe from every thread and
/// works under any executor. Dropping a call's future cancels the call. Dropping the last clone
/// closes the client in the background; [`Client::close`] waits for that and returns its error.
#[derive(Clone)]
pub struct Client {
    pub(crate) backend: Arc<Backend>,
    leases: Arc<Leases>,
    has_audited_queries: bool,
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Client").field("addresses", &self.backend.addresses()).finish()
    }
}

impl Client {
    /// Connects, within `ClientOptions::connect_timeout_ms`. INVALID_ARGUMENT names a bad address
    /// or option; CONNECTION_FAILED names the cause for each address; AUTH_FAILED, TENANT_NOT_FOUND
    /// and PERMISSION_DENIED come from the server, STORAGE and CORRUPTION from an embedded one.
    pub async fn connect(config: Config) -> Result<Client, Error> {
        Client::connect_with(config, ConnectOptions::default()).await
    }

    /// Like [`Client::connect`], with additional options such as a token file.
    pub async fn connect_with(config: Config, options: ConnectOptions) -> Result<Client, Error> {
        let backend = Arc::new(Backend::open(config, options).await?);
        Ok(Client { backend, leases: Arc::default(), has_audited_queries: false })
    }

    /// A client whose requests an executor handles. It is for the server's HTTP API.
    #[cfg(not(target_family = "wasm"))]
    #[doc(hidden)]
    pub fn direct(executor: Arc<dyn crate::Executor>, tenant_id: u64, log_id: [u8; 16]) -> Client {
        let backend = Arc::new(Backend::direct(executor, tenant_id, log_id));
        Client { backend, leases: Arc::default(), has_audited_queries: false }
    }

    /// The same client on behalf of a person, whose name and purpose are recorded with what it
    /// writes and in `_audit` with what it reads. It sends nothing and shares the connections, so
    /// make one for each request of a service; closing it has no effect. `purpose` may be empty.
    pub fn acting_for(&self, user: &str, purpose: &str) -> Result<Client, Error> {
        let actor = Actor { user: user.to_string(), purpose: purpose.to_string() };
        let backend = Arc::new(self.backend.acting_for(actor)?);
        Ok(Client { backend, ..self.clone() })
    }

    /// The same client, whose queries are audited whatever they read, and write nothing else. It is
    /// for the MCP server.
    #[doc(hidden)]
    pub fn with_audited_queries(&self) -> Client {
        Client { has_audited_queries: true, ..self.clone() }
    }

    /// The identity of the database. With `connect_on_first_use`, it is all zeros until a call has
    /// reached a server.
    pub fn log_id(&self) -> [u8; 16] {
        self.backend.log_id()
    }

    /// The tenant that the client is connected to.
    #[doc(hidden)]
    pub fn tenant_id(&self) -> u64 {
        self.backend.tenant_id()
    }

    /// Creates a stream, or returns the one with the same name and data class. STREAM_EXISTS if a
    /// stream of another class has the name.
    pub async fn create_stream(
        &self,
        name: &str,
        class: DataClass,
        options: &CallOptions,
    ) -> Result<StreamId, Error> {
        Ok(self.create_or_find_stream(name, class, options).await?.0)
    }

    /// [`Client::create_stream`], and whether this call created the stream. That is `false` too if
    /// the request was repeated after a lost connection and its first copy had created it.
    pub async fn create_or_find_stream(
        &self,
        name: &str,
        class: DataClass,
        options: &CallOptions,
    ) -> Result<(StreamId, bool), Error> {
        self.create_stream_with(name, class, false, options).await
    }

    /// Like [`Client::create_or_find_stream`]. With `exact_name`, a name that differs in case from
    /// the existing stream's fails on a server of 0.1.1 too. Later databases always reject it.
    pub async fn create_stream_with(
        &self,
        name: &str,
        class: DataClass,
        exact_name: bool,
        options: &CallOptions,
    ) -> Result<(StreamId, bool), Error> {
        let deadline_ms = now_ms() + self.backend.timeout_ms(options)?;
        let request = CreateStreamRequest { name: name.to_string(), data_class: class.number() };
        let request = Tagged::from(Request::CreateStream(request)).with(tag::HASHES_WRITERS, true);
        let stream = match self.request(request, options).await? {
            Response::CreateStream(body) if body.created => {
                return Ok((StreamId(body.stream_id), true));
            }
            Response::CreateStream(body) => StreamId(body.stream_id),
            other => return Err(unexpected_response(&other)),
        };
        if exact_name {
            let options = CallOptions::timeout_ms(deadline_ms.saturating_sub(now_ms()).max(1));
            self.stream_by_name(name, &options).await?;
        }
        Ok((stream, false))
    }

    /// Appends a batch, all or none, and returns when it is durable. If the outcome is unknown
    /// (TIMEOUT, CANCELLED or CLOSED after it was sent), the error carries the key for
    /// [`AppendOptions::key`].
    pub async fn append(
        &self,
        stream: StreamId,
        expected: ExpectedOffset,
        events: EventBatch,
        options: &CallOptions,
    ) -> Result<Appended, Error> {
        self.append_until(&Stop::default(), None, stream, expected, events, options).await
    }

    /// [`Client::append`], or its retry with a key, which `stop` can cancel.
    /// Unlike after dropping the future, the error then says whether the append was sent, and
    /// carries the key that settles it.
    pub async fn append_until(
        &self,
        stop: &Stop,
        key: Option<AppendKey>,
        stream: StreamId,
        expected: ExpectedOffset,
        events: EventBatch,
        options: &CallOptions,
    ) -> Result<Appended, Error> {
        let expected_offset = (expected != ExpectedOffset::Any).then_some(expected.number());
        let append = AppendOptions { expected_offset, key, ..AppendOptions::default() };
        self.append_with(stop, stream, events, &append, options).await
    }

    /// Appends a batch atomically, and returns when it is durable. `stop` can cancel the call. If
    /// the outcome is unknown, the error carries the key for a retry.
    pub async fn append_with(
        &self,
        stop: &Stop,
        stream: StreamId,
        events: EventBatch,
        append: &AppendOptions,
        options: &CallOptions,
    ) -> Result<Appended, Error> {
        Ok(self.append_result(stop, &stream.into(), events, append, options).await?.appended)
    }

    /// [`Client::append_with`] by stream name; see [`Client::read_named`]. Appends to a stream
    /// commit in call order, whether they use its name or its id.
    pub async fn append_named(
        &self,
        stop: &Stop,
        name: &str,
        events: EventBatch,
        append: &AppendOptions,
        options: &CallOptions,
    ) -> Result<Appended, Error> {
        Ok(self.append_result(stop, &name.into(), events, append, options).await?.appended)
    }

    /// [`Client::append_with`] by id or name, which also returns whether it was a repeat.
    pub async fn append_result(
        &self,
        stop: &Stop,
        stream: &StreamRef,
        events: EventBatch,
        append: &AppendOptions,
        options: &CallOptions,
    ) -> Result<AppendResult, Error> {
        appends::append(&self.backend, stop, stream, events, append, options).await
    }

    /// Appends to several streams if all conditions hold, all or nothing, exactly once. Otherwise
    /// OFFSET_MISMATCH names a stream, whose next offset is its `value`. If the outcome is unknown,
    /// the error carries the key for [`Client::transact_until`].
    pub async fn transact(
        &self,
        transaction: Transaction,
        options: &CallOptions,
    ) -> Result<Transacted, Error> {
        self.transact_until(&Stop::default(), None, transaction, options).await
    }

    /// [`Client::transact`] as [`Client::append_until`] is to an append: `stop` can cancel it, and
    /// with a key it settles the same transaction.
    pub async fn transact_until(
        &self,
        stop: &Stop,
        key: Option<AppendKey>,
        transaction: Transaction,
        options: &CallOptions,
    ) -> Result<Transacted, Error> {
        let append = AppendOptions { key, ..AppendOptions::default() };
        self.transact_with(stop, transaction, &append, options).await
    }

    /// [`Client::append_with`] for a transaction.
    pub async fn transact_with(
        &self,
        stop: &Stop,
        transaction: Transaction,
        append: &AppendOptions,
        options: &CallOptions,
    ) -> Result<Transacted, Error> {
        appends::transact(&self.backend, stop, transaction, append, options).await
    }

    /// Opens a producer for a program that numbers its appends itself, from 1, and passes the
    /// numbers to [`AppendOptions::key`]. If it stores each number before it appends, it is
    /// exactly-once even across its own restarts. Other appends are numbered automatically and need
    /// no producer.
    ///
    /// Sequence n may be sent once the outcome of n - 1,024 is known. The database then forgets
    /// that outcome, but every later one can still be requested again.
    pub async fn open_producer(&self, options: &CallOptions) -> Result<u64, Error> {
        match self.request(Request::OpenProducer(OpenProducerRequest {}), options).await? {
            Response::OpenProducer(body) => Ok(body.producer_id),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Reads events in order from an offset, as many as the bounds allow but at least one; none at
    /// the end of the stream. `max_events` is at least 1; `max_bytes` 0 stands for the limit. The
    /// option `max_response_bytes` bounds a page too, unless its first block is larger. A page ends
    /// before damaged data, and CORRUPTION is returned if the page would begin with it.
    pub async fn read(
        &self,
        stream: StreamId,
        from_offset: u64,
        max_events: u64,
        max_bytes: u64,
        options: &CallOptions,
    ) -> Result<Page, Error> {
        Page::read(&self.backend, stream, (from_offset, 0), (max_events, max_bytes), options).await
    }

    /// Reads one page, forwards or backwards. It is empty only if no matching event remains.
    pub async fn read_with(
        &self,
        stream: StreamId,
        read: &ReadOptions,
        options: &CallOptions,
    ) -> Result<Page, Error> {
        fetch_page(&self.backend, stream, read, options).await
    }

    /// [`Client::read_with`] by stream name, compared without ASCII case. A name that is not cached
    /// takes an additional round trip, within the same deadline.
    pub async fn read_named(
        &self,
        name: &str,
        read: &ReadOptions,
        options: &CallOptions,
    ) -> Result<Page, Error> {
        fetch_page(&self.backend.for_stream(name), UNRESOLVED, read, options).await
    }

    /// Reads like [`Client::read`], but returns the stored blocks that contain the events, with
    /// checked checksums: the first may begin before `from_offset`, and the last may end beyond the
    /// bounds. [`crate::verify_blocks`] proves them.
    pub async fn read_blocks(
        &self,
        stream: StreamId,
        from_offset: u64,
        max_events: u64,
        max_bytes: u64,
        options: &CallOptions,
    ) -> Result<Blocks, Error> {
        let form = BlockForm::Stored;
        Blocks::read(&self.backend, stream, from_offset, max_events, max_bytes, form, options).await
    }

    /// Reads a stream page by page, each with at most `page_events` events, up to the end that the
    /// stream has by then.
    pub fn pages(&self, stream: StreamId, from_offset: u64, page_events: u64) -> Pages {
        self.pages_with(stream, ReadOptions::from_offset(from_offset).max_events(page_events))
    }

    /// Reads page by page until no matching event remains. The size limits apply to each page.
    pub fn pages_with(&self, stream: StreamId, read: ReadOptions) -> Pages {
        Pages::new(Arc::clone(&self.backend), stream, read)
    }

    /// [`Client::pages_with`] by stream name. If the name gets another id between two pages, the
    /// error is STREAM_NOT_FOUND.
    pub fn pages_named(&self, name: &str, read: ReadOptions) -> Pages {
        Pages::new(Arc::new(self.backend.for_stream(name)), UNRESOLVED, read)
    }

    /// Opens any kind of subscription. The deadline bounds this call, not the subscription.
    pub async fn subscribe_with(
        &self,
        subscribe: SubscribeOptions,
        options: &CallOptions,
    ) -> Result<Subscription, Error> {
        Subscription::open(&self.backend, &self.leases, subscribe, options).await
    }

    /// Subscribes to a stream: all events from an offset on, then every event as it is committed.
    /// The deadline in `options` bounds this call, not the subscription.
    pub async fn subscribe(
        &self,
        stream: StreamId,
        from_offset: u64,
        options: &CallOptions,
    ) -> Result<Subscription, Error> {
        self.subscribe_with(SubscribeOptions::stream(stream, from_offset), options).await
    }

    /// Follows all streams of the tenant that pass a filter, also those that are created later. The
    /// order is by position, stream id and offset. `from` is a place, or a position whose events
    /// come first: 0 for all, [`FROM_NOW`](crate::constant::FROM_NOW) for new ones only.
    pub async fn follow(
        &self,
        from: impl Into<Place>,
        filter: EventFilter,
        options: &CallOptions,
    ) -> Result<Subscription, Error> {
        self.subscribe_with(SubscribeOptions::all_streams(from).filter(filter), options).await
    }

    /// Follows from the place that the database keeps under a name, which
    /// [`Subscription::commit`] moves; a new reader begins at `from_position`. It has one owner at
    /// a time: this waits until another has closed it or is silent for seconds, and fails with
    /// READER_TAKEN at the deadline.
    pub async fn reader(
        &self,
        name: &str,
        from_position: u64,
        filter: EventFilter,
        options: &CallOptions,
    ) -> Result<Subscription, Error> {
        self.subscribe_with(SubscribeOptions::reader(name, from_position).filter(filter), options)
            .await
    }

    /// Lists the tenant's named readers by name, with how far each is behind.
    pub async fn list_readers(&self, options: &CallOptions) -> Result<Vec<ReaderInfo>, Error> {
        match self.request(Request::ListReaders(ListReadersRequest {}), options).await? {
            Response::ListReaders(body) => Ok(body.readers),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Forgets a named reader, if there is one, so that it begins anew. Its owner gets
    /// READER_TAKEN.
    pub async fn delete_reader(&self, name: &str, options: &CallOptions) -> Result<(), Error> {
        let request = Request::DeleteReader(DeleteReaderRequest { name: name.to_string() });
        match self.request(request, options).await? {
            Response::DeleteReader(_) => Ok(()),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Runs one read-only SQL statement and returns its whole result. LIMIT_EXCEEDED if that is
    /// larger than `ClientOptions::max_response_bytes`; [`Client::query_cursor`] has no such limit.
    pub async fn query(
        &self,
        sql: &str,
        params: &[Value],
        at: At,
        options: &CallOptions,
    ) -> Result<QueryResult, Error> {
        let request = self.query_request(sql, params, at, options);
        QueryResult::from_answer(self.backend.call(request, Bytes::new(), options, None).await?)
    }

    /// Runs one read-only SQL statement and returns its rows in batches as they arrive; the server
    /// waits while the reader does. The deadline in `options` bounds the wait for the first
    /// response and for each batch. The database's limit for queries bounds the whole query,
    /// including the reader's pauses: `query.timeout_ms` on a server, and the longer of the
    /// deadline and 30 s in an embedded database.
    pub async fn query_cursor(
        &self,
        sql: &str,
        params: &[Value],
        at: At,
        options: &CallOptions,
    ) -> Result<RowCursor, Error> {
        RowCursor::open(&self.backend, self.query_request(sql, params, at, options), options).await
    }

    /// Lets the database verify a stream's hash chain. In a cluster it verifies every member's
    /// copy, and fails with CLUSTER_UNAVAILABLE if a member is unreachable or still catching up.
    pub async fn verify(
        &self,
        stream: StreamId,
        options: &CallOptions,
    ) -> Result<VerifyResponse, Error> {
        let (found, skipped) = self.verify_members(stream, options).await?;
        check_none_skipped(&skipped)?;
        Ok(found)
    }

    /// Like [`Client::verify`], but succeeds without some cluster members, and returns them, each
    /// as `address: reason`.
    pub async fn verify_members(
        &self,
        stream: StreamId,
        options: &CallOptions,
    ) -> Result<(VerifyResponse, Vec<String>), Error> {
        let Tagged { body, tags } = self.verify_tagged(stream, options).await?;
        Ok((body, tags.or_default(tag::SKIPPED_MEMBERS)))
    }

    /// Reads a stream up to its current end and verifies its hash chain in this process, which
    /// trusts the database only for the stream's name, class and head. The stream is valid if the
    /// chain reaches that end with that head. `first_bad_offset` names the first block that is
    /// damaged, changed or missing, or the last one if it leads to another head. Events that are
    /// appended meanwhile are left out. The deadline in `options` applies to each read.
    pub async fn verify_locally(
        &self,
        stream: StreamId,
        options: &CallOptions,
    ) -> Result<VerifyResponse, Error> {
        if stream.0 == 0 {
            return Err(no_stream());
        }
        let request = StreamInfoRequest { stream_id: stream.0, name: String::new() };
        let info = self.find_stream(request, options).await?;
        let from = genesis_of(self.backend.tenant_id(), &info.stream)?;
        let mut walk = ChainWalk::new(from, &info.stream);
        while let Some((from_offset, max_events)) = walk.next_read() {
            walk.add(self.read_blocks(stream, from_offset, max_events, 0, options).await)?;
        }
        Ok(walk.result(info.position))
    }

    /// Lists all streams of the tenant by id.
    pub async fn list_streams(&self, options: &CallOptions) -> Result<Vec<StreamInfo>, Error> {
        let mut streams: Vec<StreamInfo> = Vec::new();
        loop {
            let after_stream_id = streams.last().map_or(0, |stream| stream.stream_id);
            let request = ListStreamsRequest { after_stream_id, max_streams: 0 };
            match self.request(Request::ListStreams(request), options).await? {
                Response::ListStreams(body) => {
                    let more = body.more && !body.streams.is_empty();
                    streams.extend(body.streams);
                    if !more {
                        return Ok(streams);
                    }
                }
                other => return Err(unexpected_response(&other)),
            }
        }
    }

    /// Returns information about a stream.
    pub async fn stream_info(
        &self,
        stream: StreamId,
        options: &CallOptions,
    ) -> Result<StreamInfo, Error> {
        if stream.0 == 0 {
            return Err(no_stream());
        }
        let request = StreamInfoRequest { stream_id: stream.0, name: String::new() };
        Ok(self.find_stream(request, options).await?.stream)
    }

    /// Returns information about the stream with this name, compared without ASCII case.
    pub async fn stream_by_name(
        &self,
        name: &str,
        options: &CallOptions,
    ) -> Result<StreamInfo, Error> {
        let request = StreamInfoRequest { stream_id: 0, name: name.to_string() };
        Ok(self.find_stream(request, options).await?.stream)
    }

    async fn find_stream(
        &self,
        request: StreamInfoRequest,
        options: &CallOptions,
    ) -> Result<StreamInfoResponse, Error> {
        match self.request(Request::StreamInfo(request), options).await? {
            Response::StreamInfo(body) => Ok(body),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Creates a tenant. Returns `false` if it exists already.
    pub async fn create_tenant(
        &self,
        tenant_id: u64,
        options: &CallOptions,
    ) -> Result<bool, Error> {
        let request = Request::CreateTenant(CreateTenantRequest { tenant_id });
        match self.request(request, options).await? {
            Response::CreateTenant(body) => Ok(body.created),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Deletes a tenant: from then on nobody can reach its streams. Needs `allow_removal`.
    pub async fn delete_tenant(&self, tenant_id: u64, options: &CallOptions) -> Result<(), Error> {
        let request = Request::DeleteTenant(DeleteTenantRequest { tenant_id });
        match self.request(request, options).await? {
            Response::DeleteTenant(_) => Ok(()),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Lists the tenants for which the token has the role Admin, in order.
    pub async fn list_tenants(&self, options: &CallOptions) -> Result<Vec<u64>, Error> {
        match self.request(Request::ListTenants(ListTenantsRequest {}), options).await? {
            Response::ListTenants(body) => Ok(body.tenant_ids),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Reads committed entries of the log from an index on, for a backup: about `max_bytes` of them
    /// (0 for the limit), but at least one. If the first is not committed yet, the database waits
    /// up to `wait_ms` for it, which should be well within the deadline, and then returns none.
    /// The timeout restarts whenever a part of the response arrives. Needs an admin of all tenants.
    pub async fn read_log(
        &self,
        from_index: u64,
        max_bytes: u64,
        wait_ms: u64,
        options: &CallOptions,
    ) -> Result<LogEntries, Error> {
        if from_index == 0 {
            return Err(Error::invalid("from_index is 0; the log's entries are numbered from 1"));
        }
        let request = Request::ReadLog(ReadLogRequest { from_index, max_bytes, wait_ms });
        let answer = self.backend.call(request, Bytes::new(), options, None).await?;
        match answer.body {
            Response::ReadLog(ReadLogResponse { log_id, position }) => {
                Ok(LogEntries { log_id, position, bytes: answer.payload.concat().into() })
            }
            other => Err(unexpected_response(&other)),
        }
    }

    /// Like [`Client::read_log`], which encrypted databases reject, but also reports how a backup
    /// must protect the entries.
    pub async fn copy_log(
        &self,
        request: &CopyLogRequest,
        options: &CallOptions,
    ) -> Result<(CopyLogResponse, Vec<u8>), Error> {
        self.copy_log_with(request, false, options).await
    }

    /// Like [`Client::copy_log`], but lets the server pack entries that have lost events. The
    /// protocol reference describes both encodings.
    pub async fn copy_packed_log(
        &self,
        request: &CopyLogRequest,
        options: &CallOptions,
    ) -> Result<(CopyLogResponse, Vec<u8>), Error> {
        self.copy_log_with(request, true, options).await
    }

    async fn copy_log_with(
        &self,
        request: &CopyLogRequest,
        accepts_packed_runs: bool,
        options: &CallOptions,
    ) -> Result<(CopyLogResponse, Vec<u8>), Error> {
        let CopyLogRequest { from_index, max_bytes, wait_ms } = *request;
        let request = Request::ReadLog(ReadLogRequest { from_index, max_bytes, wait_ms });
        let request = Tagged::from(request)
            .with(tag::PROTECTS_COPY, true)
            .with(tag::ACCEPTS_PACKED_RUNS, accepts_packed_runs);
        let answer = self.backend.call(request, Bytes::new(), options, None).await?;
        let Response::ReadLog(ReadLogResponse { log_id, position }) = answer.body else {
            return Err(unexpected_response(&answer.body));
        };
        // A default would let a backup store plaintext or removed events.
        let missing = || Error::protocol("the response to read_log omits how to protect a copy");
        let body = CopyLogResponse {
            log_id,
            position,
            is_encrypted: answer.tags.get(tag::IS_ENCRYPTED).ok_or_else(missing)?,
            last_removal: answer.tags.get(tag::LAST_REMOVAL).ok_or_else(missing)?,
            compacted_through: answer.tags.get(tag::COMPACTED_THROUGH).ok_or_else(missing)?,
        };
        Ok((body, answer.payload.concat()))
    }

    /// Describes the cluster as the answering member sees it. Needs an admin of all tenants.
    /// INVALID_ARGUMENT if the database is not in a cluster.
    pub async fn cluster_status(
        &self,
        options: &CallOptions,
    ) -> Result<ClusterStatusResponse, Error> {
        match self.request(Request::ClusterStatus(ClusterStatusRequest {}), options).await? {
            Response::ClusterStatus(body) => Ok(body),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Adds a member, removes one or hands it the lead, and returns a position at which that has
    /// happened. `member` is its address for members, or its id in 16 hex digits; for a transfer,
    /// empty means any other voter. Needs an admin of all tenants. INVALID_ARGUMENT if the database
    /// is not in a cluster.
    pub async fn change_cluster(
        &self,
        action: ClusterChange,
        member: &str,
        options: &CallOptions,
    ) -> Result<u64, Error> {
        if member.is_empty() && action != ClusterChange::Transfer {
            return Err(Error::invalid("member is empty; specify its cluster address or id"));
        }
        let request = ChangeClusterRequest { action: action.number(), member: member.to_string() };
        self.request_change(request, options).await
    }

    /// Lets a cluster elect a leader although members may have lost acknowledged appends, and
    /// returns its position. Appends that no reachable member has are lost. Needs an admin of all
    /// tenants, and is audited. INVALID_ARGUMENT unless the cluster is waiting for that reason.
    pub async fn accept_cluster_loss(&self, options: &CallOptions) -> Result<u64, Error> {
        let action = kimberlite_wire::constant::ACCEPT_LOSS;
        self.request_change(ChangeClusterRequest { action, member: String::new() }, options).await
    }

    async fn request_change(
        &self,
        request: ChangeClusterRequest,
        options: &CallOptions,
    ) -> Result<u64, Error> {
        match self.request(Request::ChangeCluster(request), options).await? {
            Response::ChangeCluster(body) => Ok(body.position),
            other => Err(unexpected_response(&other)),
        }
    }

    /// Closes the client and every clone of it: each pending call, subscription and cursor ends
    /// with CLOSED at once. Waits up to `timeout_ms` until the sockets are closed and, for the last
    /// client of an embedded database, until the database is closed. TIMEOUT if that takes longer;
    /// it then continues in the background. Closing twice has no effect. Named readers and workers
    /// are released first, which takes a second at most.
    pub async fn close(&self, timeout_ms: u64) -> Result<(), Error> {
        self.backend.process().check()?;
        if self.backend.actor().is_some() {
            return Ok(());
        }
        self.leases.release(timeout_ms).await;
        self.backend.close(timeout_ms).await
    }

    /// Sends a request whose response has no payload.
    pub(crate) async fn request(
        &self,
        request: impl Into<Tagged<Request>>,
        options: &CallOptions,
    ) -> Result<Response, Error> {
        Ok(self.backend.call(request, Bytes::new(), options, None).await?.body)
    }

    fn query_request(
        &self,
        sql: &str,
        params: &[Value],
        at: At,
        options: &CallOptions,
    ) -> Tagged<Request> {
        let (at_kind, at) = at.parts();
        let request = Request::Query(QueryRequest {
            sql: sql.to_string(),
            params: params.to_vec(),
            at_kind: at_kind.number(),
            at,
            min_position: options.min_position,
            stale: options.stale,
        });
        Tagged::from(request).with(tag::AUDITED_READ_ONLY, self.has_audited_queries)
    }
}

fn no_stream() -> Error {
    Error::invalid("stream_id is 0; streams are numbered from 1")
}
