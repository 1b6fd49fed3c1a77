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
public final class KimberliteClient implements AutoCloseable {
    private final Operations operations;

    KimberliteClient(Connection connection, CallOptions call) {
        this(new Operations(connection, call));
    }

    private KimberliteClient(Operations operations) {
        this.operations = operations;
    }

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

    // Streams and tenants.

    /**
     * Creates a stream, or returns the id of the existing one with the same name and class.
     *
     * @param name 1 to {@value Limits#STREAM_NAME_BYTES} bytes of UTF-8
     * @param dataClass decides what is audited: for {@link DataClass#PHI}, every read and query
     * @return the stream's id
     * @throws StreamExistsException if a stream of that name has another data class
     */
    public StreamId createStream(String name, DataClass dataClass) {
        return Waiting.run(operations.createStream(name, dataClass));
    }

    /**
     * Lists the tenant's streams.
     *
     * @return the streams, ordered by id
     */
    public List<StreamInfo> streams() {
        return Waiting.run(operations.streams());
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

    /**
     * Creates a tenant; requires the admin role.
     *
     * @param tenantId its number
     * @return whether this call created it
     */
    public boolean createTenant(long tenantId) {
        return Waiting.run(operations.createTenant(tenantId));
    }

    /**
     * Deletes a tenant; requires the admin role. Its streams can no longer be reached.
     *
     * @param tenantId its number
     */
    public void deleteTenant(long tenantId) {
        Waiting.run(operations.deleteTenant(tenantId));
    }

    /**
     * Lists the tenants on which the caller is an admin.
     *
     * @return their numbers, in order
     */
    public List<Long> tenants() {
        return Waiting.run(operations.tenants());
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
     * KimberliteException#appendKey() appendKey}, with which {@link #appendWithKey} settles the
     * append.
     *
     * @param stream the stream to append to
     * @param events each at most 8 MiB; at most 65,536 and 16 MiB together
     * @return the first event's offset, the position and the time
     */
    public AppendResult append(StreamId stream, Collection<byte[]> events) {
        return operations.appendAndWait(stream, Batch.of(events), Abi.ANY_OFFSET);
    }

    /**
     * Appends events only if the stream's next offset is the expected one, so that no other client
     * has appended meanwhile.
     *
     * @param stream the stream to append to
     * @param expectedOffset the offset that the first event must get
     * @param events as for {@link #append(StreamId, Collection)}
     * @return the first event's offset, the position and the time
     * @throws OffsetMismatchException if the stream has another next offset, which is the error's
     *     {@link KimberliteException#value() value}
     */
    public AppendResult appendAt(StreamId stream, long expectedOffset, Collection<byte[]> events) {
        return operations.appendAndWait(
                stream, Batch.of(events), Operations.expected(expectedOffset));
    }

    /**
     * Settles an append whose outcome is unknown. Given the same stream and events, it returns the
     * outcome of the first attempt, or appends them now, but never twice.
     *
     * @param key the key from the error, or one with a producer from {@link #openProducer}
     * @param stream the stream of the first attempt
     * @param events the events of the first attempt
     * @return the outcome of the append
     */
    public AppendResult appendWithKey(AppendKey key, StreamId stream, Collection<byte[]> events) {
        return Waiting.run(operations.appendWithKey(key, stream, Batch.of(events), Abi.ANY_OFFSET));
    }

    /**
     * Settles an {@link #appendAt} whose outcome is unknown.
     *
     * @param key the key from the error, or one with a producer from {@link #openProducer}
     * @param stream the stream of the first attempt
     * @param expectedOffset the offset that was expected
     * @param events the events of the first attempt
     * @return the outcome of the append
     */
    public AppendResult appendWithKeyAt(
            AppendKey key, StreamId stream, long expectedOffset, Collection<byte[]> events) {
        return Waiting.run(
                operations.appendWithKey(
                        key, stream, Batch.of(events), Operations.expected(expectedOffset)));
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
        return appendEvents(stream, Batch.list(first, more));
    }

    /**
     * Like {@link #append(StreamId, Collection)}, for events with attributes. The name differs
     * because Java cannot overload by the type of a collection's elements.
     *
     * @param stream the stream to append to
     * @param events the events, whose attributes count towards the 16 MiB
     * @return the first event's offset, the position and the time
     */
    public AppendResult appendEvents(StreamId stream, Collection<NewEvent> events) {
        return operations.appendAndWait(stream, Batch.ofEvents(events), Abi.ANY_OFFSET);
    }

    /**
     * Like {@link #appendAt}, for events with attributes.
     *
     * @param stream the stream to append to
     * @param expectedOffset the offset that the first event must get
     * @param events the events
     * @return the first event's offset, the position and the time
     */
    public AppendResult appendEventsAt(
            StreamId stream, long expectedOffset, Collection<NewEvent> events) {
        return operations.appendAndWait(
                stream, Batch.ofEvents(events), Operations.expected(expectedOffset));
    }

    /**
     * Like {@link #appendWithKey}, for events with attributes.
     *
     * @param key the key from the error
     * @param stream the stream of the first attempt
     * @param events the events of the first attempt, with the same attributes
     * @return the outcome of the append
     */
    public AppendResult appendEventsWithKey(
            AppendKey key, StreamId stream, Collection<NewEvent> events) {
        return Waiting.run(
                operations.appendWithKey(key, stream, Batch.ofEvents(events), Abi.ANY_OFFSET));
    }

    /**
     * Like {@link #appendWithKeyAt}, for events with attributes.
     *
     * @param key the key from the error
     * @param stream the stream of the first attempt
     * @param expectedOffset the offset that was expected
     * @param events the events of the first attempt, with the same attributes
     * @return the outcome of the append
     */
    public AppendResult appendEventsWithKeyAt(
            AppendKey key, StreamId stream, long expectedOffset, Collection<NewEvent> events) {
        return Waiting.run(
                operations.appendWithKey(
                        key, stream, Batch.ofEvents(events), Operations.expected(expectedOffset)));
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
     * together have the limits of one append. If the outcome remains unknown, {@link
     * #transactWithKey} settles it.
     *
     * @param appends the appends, each to another stream
     * @param unchanged the streams that must still end at an offset
     * @return the first offset of each append, the position and the time
     * @throws OffsetMismatchException if a stream has another next offset than the expected one
     */
    public TransactResult transact(List<StreamAppend> appends, List<StreamOffset> unchanged) {
        return Waiting.run(operations.transact(appends, unchanged));
    }

    /**
     * Settles a transaction whose outcome is unknown, as {@link #appendWithKey} settles an append.
     *
     * @param key the key from the error, or one with a producer from {@link #openProducer}
     * @param appends the appends of the first attempt
     * @param unchanged the conditions of the first attempt
     * @return the outcome of the transaction
     */
    public TransactResult transactWithKey(
            AppendKey key, List<StreamAppend> appends, List<StreamOffset> unchanged) {
        return Waiting.run(operations.transactWithKey(key, appends, unchanged));
    }

    /**
     * Opens a producer for {@link #appendWithKey}, so that the caller can settle an append even
     * after its own crash. The caller numbers the producer's appends from 1. Number n may be sent
     * once the outcome of number n - 1024 is known, which the database then forgets.
     *
     * @return the producer's id, for {@link AppendKey}
     */
    public long openProducer() {
        return Waiting.run(operations.openProducer());
    }

    // Reading.

    /**
     * Reads a stream's first events, at most 1,000.
     *
     * @param stream the stream
     * @return the events; empty at the end of the stream
     */
    public Page read(StreamId stream) {
        return read(stream, 0, Abi.READ_EVENTS);
    }

    /**
     * Reads events in order.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param maxEvents the maximum number of events; the result is also limited to 16 MiB, but has
     *     at least one event
     * @return the events; empty at the end of the stream
     * @throws OffsetOutOfRangeException beyond the end
     */
    public Page read(StreamId stream, long fromOffset, long maxEvents) {
        return read(stream, fromOffset, maxEvents, 0);
    }

    /**
     * Reads events in order, up to about a number of bytes.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param maxEvents the maximum number of events
     * @param maxBytes the approximate maximum number of bytes of data, but at least one event is
     *     read; 0 for 16 MiB
     * @return the events; empty at the end of the stream
     * @throws OffsetOutOfRangeException beyond the end
     */
    public Page read(StreamId stream, long fromOffset, long maxEvents, long maxBytes) {
        return Waiting.run(operations.read(stream, fromOffset, maxEvents, maxBytes));
    }

    /**
     * Returns the events from an offset to the current end of the stream, reading page by page.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @return a stream; if it is not read to its end, closing it frees memory earlier
     */
    public Stream<Event> events(StreamId stream, long fromOffset) {
        return pages(stream, fromOffset, Abi.PAGE_EVENTS).flatMap(Page::stream);
    }

    /**
     * Returns the pages from an offset to the current end of the stream.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param pageEvents the maximum number of events per page
     * @return a stream; if it is not read to its end, closing it frees memory earlier
     */
    public Stream<Page> pages(StreamId stream, long fromOffset, long pageEvents) {
        return operations.reader(stream, fromOffset, pageEvents).pages();
    }

    /**
     * Passes every page from an offset to the current end of the stream to an action, without
     * copying it. This is the fastest way to read a lot of data.
     *
     * <p>A page uses the library's memory. The page, its events and its buffers are only valid on
     * the action's thread and until the action returns; using them later, or on another thread,
     * throws an exception. This requires Java 22; older versions copy each page, like {@link
     * #pages(StreamId, long, long)}.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param pageEvents the maximum number of events per page
     * @param action the action for each page
     */
    public void forEachPage(
            StreamId stream, long fromOffset, long pageEvents, Consumer<? super Page> action) {
        operations.reader(stream, fromOffset, pageEvents).forEachPage(action);
    }

    /**
     * Delivers the events from an offset on, then each new event as it is committed.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @return the subscription, which must be closed
     */
    public Subscription subscribe(StreamId stream, long fromOffset) {
        return Waiting.run(operations.subscribe(stream, fromOffset, Subscription::new));
    }

    // Reading with a filter. The offsets have gaps, and the events have origins.

    /**
     * Reads the events that pass a filter. The next read continues at {@link Page#nextOffset}.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param maxEvents the maximum number of events
     * @param filter the wanted types and subjects
     * @return the events; empty only if none follows
     */
    public Page read(StreamId stream, long fromOffset, long maxEvents, EventFilter filter) {
        return Waiting.run(operations.read(stream, fromOffset, maxEvents, 0, filter));
    }

    /**
     * Like {@link #events(StreamId, long)}, for the events that pass a filter.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param filter the wanted types and subjects
     * @return a stream; if it is not read to its end, closing it frees memory earlier
     */
    public Stream<Event> events(StreamId stream, long fromOffset, EventFilter filter) {
        return pages(stream, fromOffset, Abi.PAGE_EVENTS, filter).flatMap(Page::stream);
    }

    /**
     * Like {@link #pages(StreamId, long, long)}, for the events that pass a filter.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param pageEvents the maximum number of events per page
     * @param filter the wanted types and subjects
     * @return a stream; if it is not read to its end, closing it frees memory earlier
     */
    public Stream<Page> pages(
            StreamId stream, long fromOffset, long pageEvents, EventFilter filter) {
        return operations.reader(stream, fromOffset, pageEvents, filter).pages();
    }

    /**
     * Like {@link #forEachPage(StreamId, long, long, Consumer)}, for the events that pass a filter.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param pageEvents the maximum number of events per page
     * @param filter the wanted types and subjects
     * @param action the action for each page
     */
    public void forEachPage(
            StreamId stream,
            long fromOffset,
            long pageEvents,
            EventFilter filter,
            Consumer<? super Page> action) {
        operations.reader(stream, fromOffset, pageEvents, filter).forEachPage(action);
    }

    /**
     * Like {@link #subscribe(StreamId, long)}, for the events that pass a filter.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param filter the wanted types and subjects
     * @return the subscription, which must be closed
     */
    public Subscription subscribe(StreamId stream, long fromOffset, EventFilter filter) {
        return Waiting.run(operations.subscribe(stream, fromOffset, filter, Subscription::new));
    }

    // Following all streams.

    /**
     * Like {@link #follow(EventFilter, Place)}, from the start.
     *
     * @param filter the wanted streams and events
     * @return the subscription, which must be closed
     */
    public Subscription follow(EventFilter filter) {
        return follow(filter, Place.START);
    }

    /**
     * Delivers the events of all of the tenant's streams, also of those that are created later, in
     * one order that is the same live and replayed.
     *
     * @param filter the wanted streams and events
     * @param from where to begin, such as {@link Place#NOW} or the place of an earlier follower
     * @return the subscription, which must be closed
     */
    public Subscription follow(EventFilter filter, Place from) {
        return Waiting.run(operations.follow(filter, from, Subscription::new));
    }

    /**
     * Like {@link #reader(String, EventFilter, Place)}; a new reader begins at the start.
     *
     * @param name the reader's name
     * @param filter the wanted streams and events
     * @return the reader, which must be closed
     */
    public NamedReader reader(String name, EventFilter filter) {
        return reader(name, filter, Place.START);
    }

    /**
     * Follows from the place that the database keeps under a name. A reader has one owner at a
     * time: this waits until another has closed it, or has been silent for some seconds.
     *
     * @param name the reader's name
     * @param filter the wanted streams and events
     * @param from where a new reader begins: {@link Place#START}, {@link Place#NOW} or {@link
     *     Place#before}
     * @return the reader, which must be closed
     * @throws ReaderTakenException if it still has another owner at the deadline
     */
    public NamedReader reader(String name, EventFilter filter, Place from) {
        return Waiting.run(operations.namedReader(name, filter, from, NamedReader::new));
    }

    /**
     * Lists the tenant's named readers, with how far each is behind.
     *
     * @return the readers, ordered by name
     */
    public List<ReaderInfo> readers() {
        return Waiting.run(operations.namedReaders());
    }

    /**
     * Forgets a named reader, if there is one, so that it begins anew. Its owner gets {@link
     * ReaderTakenException}.
     *
     * @param name the reader's name
     */
    public void deleteReader(String name) {
        Waiting.run(operations.deleteReader(name));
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

    // Verification.

    /**
     * Verifies a stream's hash chain on the server.
     *
     * @param stream the stream
     * @return the result, also if something was altered
     */
    public Verification verify(StreamId stream) {
        return Waiting.run(operations.verify(stream));
    }

    /**
     * Reads a stream up to its current end and verifies its hash chain in this process. It trusts
     * the server only for the stream's name, class and head.
     *
     * @param stream the stream
     * @return the result, also if something was altered
     */
    public Verification verifyLocally(StreamId stream) {
        return Waiting.run(operations.verifyLocally(stream));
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
         * share.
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
            Executor chosen = executor == null ? Executors.common() : executor;
            // Embedded databases are in this process; all other addresses are servers.
            boolean local =
                    addresses.stream()
                            .allMatch(a -> a.startsWith("memory:") || a.startsWith("embedded:"));
            Options options = new Options(addresses, tenantId, authToken, chosen());
            return Operation.adopting(
                    options,
                    options::connect,
                    completion ->
                            new KimberliteClient(
                                    new Connection(completion.result(), local, chosen),
                                    CallOptions.DEFAULT));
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
            return Call.start(connecting(), executor == null ? Executors.common() : executor);
        }
    }
}
