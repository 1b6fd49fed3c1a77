package com.kimberlite;

import java.time.Duration;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.function.Consumer;
import java.util.stream.Stream;

/**
 * A connection to a database, on a server or embedded in this process.
 *
 * <pre>{@code
 * try (KimberliteClient client = KimberliteClient.connect("embedded:./clinic")) {
 *     StreamId visits = client.createStream("visits", DataClass.PHI);
 *     client.append(visits, "{\"patient\": 7}".getBytes(UTF_8));
 *     for (Event event : client.read(visits)) {
 *         System.out.println(event.offset() + " " + event.text());
 *     }
 * }
 * }</pre>
 *
 * <p>It is thread-safe, and a waiting virtual thread does not occupy a carrier thread. {@link
 * #async()} returns the same operations as futures.
 *
 * <p>Every call ends within a deadline: the client's (30 s), or that of {@link #withTimeout}. If it
 * fails, it throws a subclass of {@link KimberliteException}. Interrupting a thread cancels its
 * waiting call, which then throws {@link CallCancelledException}; the thread remains interrupted.
 * The exception is an append to an embedded database, which only waits for the disk and always
 * finishes.
 */
public final class KimberliteClient extends StreamNameMethods implements AutoCloseable {
    private final Operations operations;

    KimberliteClient(Connection connection, CallOptions call) {
        this(new Operations(connection, call));
    }

    private KimberliteClient(Operations operations) {
        this.operations = operations;
    }

    @Override
    Operations operations() {
        return operations;
    }

    /**
     * Connects to the first address that responds, as tenant 1 and without a token.
     *
     * @param addresses as for {@link Builder#addresses}
     * @return the client
     */
    public static KimberliteClient connect(String... addresses) {
        return builder().addresses(addresses).connect();
    }

    /**
     * Creates a builder for a client with a tenant, a token or options.
     *
     * @return a new builder
     */
    public static Builder builder() {
        return new Builder();
    }

    /**
     * Returns the version of the native library.
     *
     * @return the version, such as {@code 0.1.0}
     */
    public static String libraryVersion() {
        NativeLibrary.load();
        return Text.of(Native.version());
    }

    // The same client with other options for its calls.

    /**
     * Returns this client with another deadline for each call.
     *
     * @param timeout the deadline
     * @return a client that shares this one's connection; closing either closes it
     */
    public KimberliteClient withTimeout(Duration timeout) {
        return with(operations.call().withTimeout(timeout));
    }

    /**
     * Returns this client with a minimum position for reads and queries, such as the position of
     * another client's append.
     *
     * @param position the position
     * @return a client that shares this one's connection; closing either closes it
     */
    public KimberliteClient withMinPosition(long position) {
        return with(operations.call().withMinPosition(position));
    }

    /**
     * Returns this client with reads and queries that may return older data, from a member that
     * lags behind.
     *
     * @return a client that shares this one's connection; closing either closes it
     */
    public KimberliteClient withStaleReads() {
        return with(operations.call().withStaleReads());
    }

    /**
     * Like {@link #actingFor(String, String)}, without a purpose.
     *
     * @param user the person's name or id
     * @return a client that shares this one's connection
     */
    public KimberliteClient actingFor(String user) {
        return actingFor(user, null);
    }

    /**
     * Returns this client on behalf of a person, who is recorded with what it writes, and in {@code
     * _audit} with what it reads. It sends nothing, so it is cheap to create for each request.
     *
     * @param user the person's name or id
     * @param purpose why, such as {@code treatment}; null for no purpose
     * @return a client that shares this one's connection; it need not be closed, and closing it
     *     ends nothing else
     */
    public KimberliteClient actingFor(String user, String purpose) {
        return new KimberliteClient(operations.actingFor(user, purpose));
    }

    private KimberliteClient with(CallOptions call) {
        return new KimberliteClient(operations.connection(), call);
    }

    /**
     * Returns the same operations as futures.
     *
     * @return a client that shares this one's connection and options
     */
    public AsyncKimberliteClient async() {
        return new AsyncKimberliteClient(operations);
    }

    // Streams.

    /**
     * Creates a stream, or returns the id of the existing one with the same name and class.
     *
     * @param name 1 to {@value Limits#STREAM_NAME_BYTES} bytes of UTF-8
     * @param dataClass decides what is audited: for {@link DataClass#PHI}, every read and query
     * @return the stream's id
     * @throws StreamExistsException if a stream of that name has another data class
     */
    public StreamId createStream(String name, DataClass dataClass) {
        return Waiting.run(operations.createStream(name, dataClass.number()));
    }

    /**
     * Like {@link #createStream(String, DataClass)}, with options.
     *
     * @param name the name
     * @param dataClass the class of its data
     * @param options the options
     * @return the stream's id
     */
    public StreamId createStream(String name, DataClass dataClass, CreateStreamOptions options) {
        return Waiting.run(operations.createStream(name, dataClass.number(), options.flags()));
    }

    /**
     * Returns information about a stream.
     *
     * @param stream its id
     * @return its name, data class, size and head
     */
    public StreamInfo stream(StreamId stream) {
        return Waiting.run(operations.stream(stream));
    }

    /**
     * Returns information about a stream.
     *
     * @param name its name, which is not case-sensitive
     * @return its id, data class, size and head
     */
    public StreamInfo stream(String name) {
        return Waiting.run(operations.stream(name));
    }

    // Appending.

    /**
     * Appends events, all or none, and returns once they are durable.
     *
     * @param stream the stream to append to
     * @param events each at most 8 MiB; at most 65,536 and 16 MiB together
     * @return the first event's offset, the position and the time
     */
    public AppendResult append(StreamId stream, byte[]... events) {
        return append(stream, Arrays.asList(events));
    }

    /**
     * Appends events, all or none, and returns once they are durable.
     *
     * <p>If a connection is lost, the library may send a batch again; it is still appended only
     * once. If the outcome remains unknown ({@link TimedOutException}, {@link
     * CallCancelledException}, {@link ClosedException}), the error has an {@link
     * KimberliteException#appendKey() appendKey} for a retry with {@link AppendOptions#withKey}.
     *
     * @param stream the stream to append to
     * @param events each at most 8 MiB; at most 65,536 and 16 MiB together
     * @return the first event's offset, the position and the time
     */
    public AppendResult append(StreamId stream, Collection<byte[]> events) {
        return operations.appendAndWait(
                new StreamArgument(stream), Batch.of(events), AppendOptions.DEFAULT);
    }

    /**
     * Appends events with attributes, all or none, and returns once they are durable.
     *
     * @param stream the stream to append to
     * @param first the first event
     * @param more the events after it
     * @return the first event's offset, the position and the time
     */
    public AppendResult append(StreamId stream, NewEvent first, NewEvent... more) {
        return append(stream, Batch.list(first, more), AppendOptions.DEFAULT);
    }

    /**
     * Appends events with an expected offset, a retry key, deduplication or conditions on subjects.
     *
     * @param stream the stream
     * @param events the events, whose attributes count towards the size limit
     * @param options the options
     * @return the first event's offset, the position and the time
     * @throws OffsetMismatchException if the expected offset or a condition does not hold
     */
    public AppendResult append(
            StreamId stream, Collection<NewEvent> events, AppendOptions options) {
        return operations.appendAndWait(
                new StreamArgument(stream), Batch.ofEvents(events), options);
    }

    /**
     * Like {@link #transact(List, List)}, without conditions on other streams.
     *
     * @param appends the appends, each to another stream
     * @return the first offset of each append, the position and the time
     */
    public TransactResult transact(StreamAppend... appends) {
        return transact(Arrays.asList(appends), List.of());
    }

    /**
     * Appends to several streams, all or nothing, and returns once that is durable. The events
     * together have the limits of one append. If the outcome remains unknown, retry with {@link
     * AppendOptions#withKey}.
     *
     * @param appends the appends, each to another stream
     * @param unchanged the streams that must still end at an offset
     * @return the first offset of each append, the position and the time
     * @throws OffsetMismatchException if a stream has another next offset than the expected one
     */
    public TransactResult transact(List<StreamAppend> appends, List<StreamOffset> unchanged) {
        return transact(appends, unchanged, AppendOptions.DEFAULT);
    }

    /**
     * Like {@link #transact(List, List)}, with a retry key, deduplication or conditions on
     * subjects.
     *
     * @param appends the appends, each to another stream
     * @param unchanged the streams that must still end at an offset
     * @param options the options
     * @return the first offset of each append, the position and the time
     */
    public TransactResult transact(
            List<StreamAppend> appends, List<StreamOffset> unchanged, AppendOptions options) {
        return Waiting.run(operations.transact(appends, unchanged, options));
    }

    // Reading.

    /**
     * Reads a stream's first events, at most 1,000.
     *
     * @param stream the stream
     * @return the events; empty at the end of the stream
     */
    public Page read(StreamId stream) {
        return read(stream, ReadOptions.DEFAULT);
    }

    /**
     * Reads one page of events. The next read continues at {@link Page#resumeOffset}.
     *
     * @param stream the stream
     * @param options the options
     * @return the events; empty only if none remains
     * @throws OffsetOutOfRangeException beyond the end of the stream
     */
    public Page read(StreamId stream, ReadOptions options) {
        return Waiting.run(operations.read(new StreamArgument(stream), options));
    }

    /**
     * Returns the events up to the current end of the stream, or backwards to its start, reading
     * page by page.
     *
     * @param stream the stream
     * @param options the options
     * @return a stream; if it is not read to its end, closing it frees memory earlier
     */
    public Stream<Event> events(StreamId stream, ReadOptions options) {
        return operations.reader(new StreamArgument(stream), options).events();
    }

    /**
     * Returns the pages up to the current end of the stream, or backwards to its start.
     *
     * @param stream the stream
     * @param options the options
     * @return a stream; if it is not read to its end, closing it frees memory earlier
     */
    public Stream<Page> pages(StreamId stream, ReadOptions options) {
        return operations.reader(new StreamArgument(stream), options).pages();
    }

    /**
     * Passes every page to an action without copying it. This is the fastest way to scan a stream.
     *
     * <p>The page, its events and its buffers are valid only on the action's thread and until the
     * action returns; any other use throws an exception.
     *
     * @param stream the stream
     * @param options the options
     * @param action the action for each page
     */
    public void forEachPage(StreamId stream, ReadOptions options, Consumer<? super Page> action) {
        operations.reader(new StreamArgument(stream), options).forEachPage(action);
    }

    // Subscribing.

    /**
     * Delivers a stream's existing events, then each new event as it is committed.
     *
     * @param stream the stream
     * @param options the options
     * @return the subscription, which must be closed
     */
    public Subscription subscribe(StreamId stream, SubscribeOptions options) {
        return Waiting.run(
                operations.subscribe(new StreamArgument(stream), options, Subscription::new));
    }

    /**
     * Delivers the events of all of the tenant's streams, including streams that are created later,
     * in one order that is the same live and replayed.
     *
     * @param options the options
     * @return the subscription, which must be closed
     */
    public Subscription follow(SubscribeOptions options) {
        return Waiting.run(operations.follow(options, Subscription::new));
    }

    /**
     * Follows from the place that the database stores under a name. A reader has one owner at a
     * time: this waits until the previous owner closes it or its lease expires.
     *
     * @param name the name
     * @param options the options
     * @return the reader, which must be closed
     * @throws ReaderTakenException if it still has another owner at the deadline
     */
    public NamedReader reader(String name, SubscribeOptions options) {
        return Waiting.run(operations.namedReader(name, options, NamedReader::new));
    }

    /**
     * Joins a worker group, and calls a handler on this thread for its share of the events. Each
     * event goes to one of the group's workers, at least once and in order per subject. A failed
     * event is retried, and parked after {@link ConsumeOptions#withMaxAttempts}. The handler can
     * change that by throwing {@link RetryLaterException} or {@link ParkEventException}.
     *
     * <p>Stop the worker with {@link ConsumeOptions#withStop}, which lets the handler finish. An
     * interrupt also commits the progress and returns, and the thread remains interrupted. A
     * cancelled future or an interrupted task that the handler waits for is an ordinary failure. An
     * {@link Error} in the handler ends the worker, and counts as an attempt.
     *
     * <p>With {@link ConsumeOptions#withHandlerTimeout}, all calls of the handler run on one other
     * thread, which is interrupted at the deadline. The worker always waits for the call to end.
     *
     * @param group the group's name
     * @param options the options
     * @param handler the handler; for typed events, use {@link EventCodec#handler}
     * @throws ClosedException if the client is closed
     */
    public void consume(String group, ConsumeOptions options, Handler<? super Event> handler) {
        Worker.consume(operations, group, handler, options);
    }

    /**
     * Like {@link #consume}, with up to {@link ConsumeOptions#withBatchSize} events in each call,
     * by default 100. After a batch fails, its events are delivered as batches of one.
     *
     * @param group the group's name
     * @param options the options
     * @param handler the handler; for typed events, use {@link EventCodec#batchHandler}
     * @throws ClosedException if the client is closed
     */
    public void consumeBatches(
            String group, ConsumeOptions options, Handler<? super List<Event>> handler) {
        Worker.consumeBatches(operations, group, handler, options);
    }

    // Queries.

    /**
     * Runs one SELECT statement; each stream is a table with columns {@code id}, the event's
     * offset, {@code timestamp}, its commit time in Unix seconds, and {@code data}.
     *
     * @param sql the statement
     * @return the rows
     */
    public QueryResult<Row> query(String sql) {
        return query(sql, List.of());
    }

    /**
     * Runs one SELECT statement with parameters.
     *
     * @param sql the statement
     * @param params the values for {@code ?} in order, or for {@code ?1} by number: null, a
     *     Boolean, Integer, Long, Double, BigDecimal, String or {@code byte[]}; an Instant, another
     *     time with a zone or a LocalDate, which compare with {@code timestamp}; a UUID or an enum,
     *     as text
     * @return the rows
     */
    public QueryResult<Row> query(String sql, List<?> params) {
        return Waiting.run(operations.query(sql, params, At.NOW));
    }

    /**
     * Like {@link #query(String, List)}, for parameters such as {@code :name}.
     *
     * @param sql the statement
     * @param params the values by name
     * @return the rows
     */
    public QueryResult<Row> query(String sql, Map<String, ?> params) {
        return query(sql, Params.named(params));
    }

    /**
     * Runs one SELECT statement and converts its rows to records.
     *
     * @param <R> the record
     * @param sql the statement
     * @param params its parameters, as for {@link #query(String, List)}
     * @param rowType a record with components named like the columns: {@code createdAt} also
     *     matches {@code created_at}
     * @return the rows
     */
    public <R extends Record> QueryResult<R> query(String sql, List<?> params, Class<R> rowType) {
        return Waiting.run(operations.query(sql, params, rowType, At.NOW));
    }

    /**
     * Like {@link #query(String, List, Class)}, for parameters such as {@code :name}.
     *
     * @param <R> the record
     * @param sql the statement
     * @param params the values by name
     * @param rowType the record class
     * @return the rows
     */
    public <R extends Record> QueryResult<R> query(
            String sql, Map<String, ?> params, Class<R> rowType) {
        return query(sql, Params.named(params), rowType);
    }

    /**
     * Runs one SELECT statement over the streams as they were at a moment in the past, all at the
     * same one.
     *
     * @param at the moment
     * @param sql the statement
     * @param params its parameters, as for {@link #query(String, List)}
     * @return the rows
     */
    public QueryResult<Row> queryAt(At at, String sql, List<?> params) {
        return Waiting.run(operations.query(sql, params, at));
    }

    /**
     * Like {@link #queryAt(At, String, List)}, for parameters such as {@code :name}.
     *
     * @param at the moment
     * @param sql the statement
     * @param params the values by name
     * @return the rows
     */
    public QueryResult<Row> queryAt(At at, String sql, Map<String, ?> params) {
        return queryAt(at, sql, Params.named(params));
    }

    /**
     * Runs one SELECT statement over the streams as they were at a moment in the past, and converts
     * its rows to records.
     *
     * @param <R> the record
     * @param at the moment
     * @param sql the statement
     * @param params its parameters, as for {@link #query(String, List)}
     * @param rowType as for {@link #query(String, List, Class)}
     * @return the rows
     */
    public <R extends Record> QueryResult<R> queryAt(
            At at, String sql, List<?> params, Class<R> rowType) {
        return Waiting.run(operations.query(sql, params, rowType, at));
    }

    /**
     * Like {@link #queryAt(At, String, List, Class)}, for parameters such as {@code :name}.
     *
     * @param <R> the record
     * @param at the moment
     * @param sql the statement
     * @param params the values by name
     * @param rowType the record class
     * @return the rows
     */
    public <R extends Record> QueryResult<R> queryAt(
            At at, String sql, Map<String, ?> params, Class<R> rowType) {
        return queryAt(at, sql, Params.named(params), rowType);
    }

    /**
     * Runs one SELECT statement and returns its rows in batches, for results of any size.
     *
     * @param sql the statement
     * @param params its parameters, as for {@link #query(String, List)}
     * @return the rows, which must be closed
     */
    public RowCursor<Row> queryCursor(String sql, List<?> params) {
        return Waiting.run(operations.queryCursor(sql, params, At.NOW, QueryResult::rows));
    }

    /**
     * Like {@link #queryCursor(String, List)}, for parameters such as {@code :name}.
     *
     * @param sql the statement
     * @param params the values by name
     * @return the rows, which must be closed
     */
    public RowCursor<Row> queryCursor(String sql, Map<String, ?> params) {
        return queryCursor(sql, Params.named(params));
    }

    /**
     * Runs one SELECT statement, returns its rows in batches, and converts them to records.
     *
     * @param <R> the record
     * @param sql the statement
     * @param params its parameters, as for {@link #query(String, List)}
     * @param rowType as for {@link #query(String, List, Class)}
     * @return the rows, which must be closed
     */
    public <R extends Record> RowCursor<R> queryCursor(
            String sql, List<?> params, Class<R> rowType) {
        return Waiting.run(
                operations.queryCursor(
                        sql, params, At.NOW, cells -> QueryResult.records(cells, rowType)));
    }

    /**
     * Like {@link #queryCursor(String, List, Class)}, for parameters such as {@code :name}.
     *
     * @param <R> the record
     * @param sql the statement
     * @param params the values by name
     * @param rowType the record class
     * @return the rows, which must be closed
     */
    public <R extends Record> RowCursor<R> queryCursor(
            String sql, Map<String, ?> params, Class<R> rowType) {
        return queryCursor(sql, Params.named(params), rowType);
    }

    /**
     * Ends every pending call with {@link ClosedException} and closes the client. An embedded
     * database is closed with its last client. Closing it again does nothing.
     */
    @Override
    public void close() {
        operations.connection().close();
    }

    /** Where and as whom a client connects, and its options. */
    public static final class Builder extends ClientOptions<Builder> {
        private List<String> addresses = List.of();
        private Long tenantId;
        private String authToken;
        private Executor executor;

        private Builder() {}

        @Override
        Builder self() {
            return this;
        }

        /**
         * The address of the database: {@code host:port}, {@code tls://host:port}, {@code
         * embedded:<folder>} for one in this process, {@code memory:} for one in memory that lasts
         * as long as its client, or {@code memory:<name>} for one that clients in this process
         * share. A bare host uses TLS except on loopback; {@code tcp://} opts out.
         *
         * @param addresses one address, or several of members of the same database
         * @return this builder
         */
        public Builder addresses(String... addresses) {
            this.addresses = List.of(addresses);
            return this;
        }

        /**
         * The tenant whose data the client accesses. Default: 1.
         *
         * @param tenantId its number
         * @return this builder
         */
        public Builder tenantId(long tenantId) {
            this.tenantId = tenantId;
            return this;
        }

        /**
         * The token issued by the server's administrator; an embedded database does not need one.
         *
         * @param authToken the token
         * @return this builder
         */
        public Builder authToken(String authToken) {
            this.authToken = authToken;
            return this;
        }

        /**
         * The executor for the dependent stages of futures from {@link KimberliteClient#async()}.
         * Default: a few daemon threads of the library.
         *
         * <p>It must run each task or refuse it with an exception, also after its shutdown. If it
         * drops tasks, futures are never completed: a {@code ThreadPoolExecutor} does so with
         * {@code DiscardPolicy}, and after its shutdown with {@code CallerRunsPolicy}.
         *
         * @param executor the executor; the client does not close it
         * @return this builder
         */
        public Builder executor(Executor executor) {
            this.executor = executor;
            return this;
        }

        private Operation<KimberliteClient> connecting() {
            return new Connecting(addresses, tenantId, authToken, chosen(), executor);
        }

        /**
         * Connects to the first address that responds.
         *
         * @return the client, which must be closed
         * @throws ConnectionFailedException if no server can be reached
         */
        public KimberliteClient connect() {
            return Waiting.run(connecting());
        }

        /**
         * Connects without waiting.
         *
         * @return a future with the client
         */
        public CompletableFuture<KimberliteClient> connectAsync() {
            return Call.start(connecting(), Executors.orCommon(executor));
        }
    }
}
