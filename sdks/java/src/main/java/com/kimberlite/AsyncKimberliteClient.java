package com.kimberlite;

import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Flow;

/**
 * The operations of a {@link KimberliteClient} as futures. Create it with {@link
 * KimberliteClient#async()}.
 *
 * <p>Cancelling a future, or completing it early, such as with {@code orTimeout}, cancels its
 * operation in the library. A future that fails has a {@link KimberliteException}. Dependent stages
 * run on the client's executor. Appends from one thread to one stream happen in the order of the
 * calls.
 */
public final class AsyncKimberliteClient {
    private final Operations operations;

    AsyncKimberliteClient(Operations operations) {
        this.operations = operations;
    }

    private <T> CompletableFuture<T> start(Operation<T> operation) {
        return Call.start(operation, operations.connection().executor());
    }

    /**
     * Like {@link KimberliteClient#actingFor(String)}.
     *
     * @param user the person's name or id
     * @return a client that shares this one's connection
     */
    public AsyncKimberliteClient actingFor(String user) {
        return actingFor(user, null);
    }

    /**
     * Like {@link KimberliteClient#actingFor(String, String)}.
     *
     * @param user the person's name or id
     * @param purpose why, such as {@code treatment}; null for no purpose
     * @return a client that shares this one's connection
     */
    public AsyncKimberliteClient actingFor(String user, String purpose) {
        return new AsyncKimberliteClient(operations.actingFor(user, purpose));
    }

    /**
     * Like {@link KimberliteClient#createStream}.
     *
     * @param name the stream's name
     * @param dataClass the class of its data
     * @return the stream's id
     */
    public CompletableFuture<StreamId> createStream(String name, DataClass dataClass) {
        return start(operations.createStream(name, dataClass));
    }

    /**
     * Like {@link KimberliteClient#streams}.
     *
     * @return the tenant's streams, by id
     */
    public CompletableFuture<List<StreamInfo>> streams() {
        return start(operations.streams());
    }

    /**
     * Like {@link KimberliteClient#stream(StreamId)}.
     *
     * @param stream the stream's id
     * @return information about the stream
     */
    public CompletableFuture<StreamInfo> stream(StreamId stream) {
        return start(operations.stream(stream));
    }

    /**
     * Like {@link KimberliteClient#stream(String)}.
     *
     * @param name the stream's name
     * @return information about the stream
     */
    public CompletableFuture<StreamInfo> stream(String name) {
        return start(operations.stream(name));
    }

    /**
     * Like {@link KimberliteClient#createTenant}.
     *
     * @param tenantId the tenant's number
     * @return whether this call created it
     */
    public CompletableFuture<Boolean> createTenant(long tenantId) {
        return start(operations.createTenant(tenantId));
    }

    /**
     * Like {@link KimberliteClient#deleteTenant}.
     *
     * @param tenantId the tenant's number
     * @return a future that completes when the tenant is deleted
     */
    public CompletableFuture<Void> deleteTenant(long tenantId) {
        return start(operations.deleteTenant(tenantId));
    }

    /**
     * Like {@link KimberliteClient#tenants}.
     *
     * @return the tenants' numbers
     */
    public CompletableFuture<List<Long>> tenants() {
        return start(operations.tenants());
    }

    /**
     * Like {@link KimberliteClient#append(StreamId, byte[]...)}.
     *
     * @param stream the stream to append to
     * @param events the events
     * @return the first event's offset, the position and the time
     */
    public CompletableFuture<AppendResult> append(StreamId stream, byte[]... events) {
        return append(stream, Arrays.asList(events));
    }

    /**
     * Like {@link KimberliteClient#append(StreamId, Collection)}.
     *
     * @param stream the stream to append to
     * @param events the events
     * @return the first event's offset, the position and the time
     */
    public CompletableFuture<AppendResult> append(StreamId stream, Collection<byte[]> events) {
        return start(operations.append(stream, Batch.of(events), Abi.ANY_OFFSET));
    }

    /**
     * Like {@link KimberliteClient#appendAt}.
     *
     * @param stream the stream to append to
     * @param expectedOffset the offset that the first event must get
     * @param events the events
     * @return the first event's offset, the position and the time
     */
    public CompletableFuture<AppendResult> appendAt(
            StreamId stream, long expectedOffset, Collection<byte[]> events) {
        return start(
                operations.append(stream, Batch.of(events), Operations.expected(expectedOffset)));
    }

    /**
     * Like {@link KimberliteClient#appendWithKey}.
     *
     * @param key the key from the error
     * @param stream the stream of the first attempt
     * @param events the events of the first attempt
     * @return the outcome of the append
     */
    public CompletableFuture<AppendResult> appendWithKey(
            AppendKey key, StreamId stream, Collection<byte[]> events) {
        return start(operations.appendWithKey(key, stream, Batch.of(events), Abi.ANY_OFFSET));
    }

    /**
     * Like {@link KimberliteClient#appendWithKeyAt}.
     *
     * @param key the key from the error
     * @param stream the stream of the first attempt
     * @param expectedOffset the offset that was expected
     * @param events the events of the first attempt
     * @return the outcome of the append
     */
    public CompletableFuture<AppendResult> appendWithKeyAt(
            AppendKey key, StreamId stream, long expectedOffset, Collection<byte[]> events) {
        return start(
                operations.appendWithKey(
                        key, stream, Batch.of(events), Operations.expected(expectedOffset)));
    }

    /**
     * Like {@link KimberliteClient#append(StreamId, NewEvent, NewEvent...)}.
     *
     * @param stream the stream to append to
     * @param first the first event
     * @param more the events after it
     * @return the first event's offset, the position and the time
     */
    public CompletableFuture<AppendResult> append(
            StreamId stream, NewEvent first, NewEvent... more) {
        return appendEvents(stream, Batch.list(first, more));
    }

    /**
     * Like {@link KimberliteClient#appendEvents}.
     *
     * @param stream the stream to append to
     * @param events the events
     * @return the first event's offset, the position and the time
     */
    public CompletableFuture<AppendResult> appendEvents(
            StreamId stream, Collection<NewEvent> events) {
        return start(operations.append(stream, Batch.ofEvents(events), Abi.ANY_OFFSET));
    }

    /**
     * Like {@link KimberliteClient#appendEventsAt}.
     *
     * @param stream the stream to append to
     * @param expectedOffset the offset that the first event must get
     * @param events the events
     * @return the first event's offset, the position and the time
     */
    public CompletableFuture<AppendResult> appendEventsAt(
            StreamId stream, long expectedOffset, Collection<NewEvent> events) {
        return start(
                operations.append(
                        stream, Batch.ofEvents(events), Operations.expected(expectedOffset)));
    }

    /**
     * Like {@link KimberliteClient#appendEventsWithKey}.
     *
     * @param key the key from the error
     * @param stream the stream of the first attempt
     * @param events the events of the first attempt, with the same attributes
     * @return the outcome of the append
     */
    public CompletableFuture<AppendResult> appendEventsWithKey(
            AppendKey key, StreamId stream, Collection<NewEvent> events) {
        return start(operations.appendWithKey(key, stream, Batch.ofEvents(events), Abi.ANY_OFFSET));
    }

    /**
     * Like {@link KimberliteClient#appendEventsWithKeyAt}.
     *
     * @param key the key from the error
     * @param stream the stream of the first attempt
     * @param expectedOffset the offset that was expected
     * @param events the events of the first attempt, with the same attributes
     * @return the outcome of the append
     */
    public CompletableFuture<AppendResult> appendEventsWithKeyAt(
            AppendKey key, StreamId stream, long expectedOffset, Collection<NewEvent> events) {
        return start(
                operations.appendWithKey(
                        key, stream, Batch.ofEvents(events), Operations.expected(expectedOffset)));
    }

    /**
     * Like {@link KimberliteClient#transact(StreamAppend...)}.
     *
     * @param appends the appends, each to another stream
     * @return the first offset of each append, the position and the time
     */
    public CompletableFuture<TransactResult> transact(StreamAppend... appends) {
        return transact(Arrays.asList(appends), List.of());
    }

    /**
     * Like {@link KimberliteClient#transact(List, List)}.
     *
     * @param appends the appends, each to another stream
     * @param unchanged the streams that must still end at an offset
     * @return the first offset of each append, the position and the time
     */
    public CompletableFuture<TransactResult> transact(
            List<StreamAppend> appends, List<StreamOffset> unchanged) {
        return start(operations.transact(appends, unchanged));
    }

    /**
     * Like {@link KimberliteClient#transactWithKey}.
     *
     * @param key the key from the error
     * @param appends the appends of the first attempt
     * @param unchanged the conditions of the first attempt
     * @return the outcome of the transaction
     */
    public CompletableFuture<TransactResult> transactWithKey(
            AppendKey key, List<StreamAppend> appends, List<StreamOffset> unchanged) {
        return start(operations.transactWithKey(key, appends, unchanged));
    }

    /**
     * Like {@link KimberliteClient#openProducer}.
     *
     * @return the producer's id
     */
    public CompletableFuture<Long> openProducer() {
        return start(operations.openProducer());
    }

    /**
     * Like {@link KimberliteClient#read(StreamId, long, long)}.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param maxEvents the maximum number of events
     * @return the events; empty at the end of the stream
     */
    public CompletableFuture<Page> read(StreamId stream, long fromOffset, long maxEvents) {
        return read(stream, fromOffset, maxEvents, 0);
    }

    /**
     * Like {@link KimberliteClient#read(StreamId, long, long, long)}.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param maxEvents the maximum number of events
     * @param maxBytes the approximate maximum number of bytes; 0 for 16 MiB
     * @return the events; empty at the end of the stream
     */
    public CompletableFuture<Page> read(
            StreamId stream, long fromOffset, long maxEvents, long maxBytes) {
        return start(operations.read(stream, fromOffset, maxEvents, maxBytes));
    }

    /**
     * Publishes the events from an offset to the current end of the stream, to each subscriber.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @return the publisher
     */
    public Flow.Publisher<Event> events(StreamId stream, long fromOffset) {
        return EventPublisher.owning(
                () ->
                        CompletableFuture.completedFuture(
                                operations.reader(stream, fromOffset, Abi.PAGE_EVENTS)),
                operations.connection().executor());
    }

    /**
     * Publishes the events from an offset on, then each new event as it is committed, to each
     * subscriber. A slow subscriber does not slow the others.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @return the publisher
     */
    public Flow.Publisher<Event> subscribe(StreamId stream, long fromOffset) {
        return EventPublisher.owning(
                () -> start(operations.subscribe(stream, fromOffset, source -> source)),
                operations.connection().executor());
    }

    /**
     * Like {@link KimberliteClient#read(StreamId, long, long, EventFilter)}.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param maxEvents the maximum number of events
     * @param filter the wanted types and subjects
     * @return the events; empty only if none follows
     */
    public CompletableFuture<Page> read(
            StreamId stream, long fromOffset, long maxEvents, EventFilter filter) {
        return start(operations.read(stream, fromOffset, maxEvents, 0, filter));
    }

    /**
     * Like {@link #events(StreamId, long)}, for the events that pass a filter.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param filter the wanted types and subjects
     * @return the publisher
     */
    public Flow.Publisher<Event> events(StreamId stream, long fromOffset, EventFilter filter) {
        Objects.requireNonNull(filter, "filter");
        return EventPublisher.owning(
                () ->
                        CompletableFuture.completedFuture(
                                operations.reader(stream, fromOffset, Abi.PAGE_EVENTS, filter)),
                operations.connection().executor());
    }

    /**
     * Like {@link #subscribe(StreamId, long)}, for the events that pass a filter.
     *
     * @param stream the stream
     * @param fromOffset the offset of the first event
     * @param filter the wanted types and subjects
     * @return the publisher
     */
    public Flow.Publisher<Event> subscribe(StreamId stream, long fromOffset, EventFilter filter) {
        Objects.requireNonNull(filter, "filter");
        return EventPublisher.owning(
                () -> start(operations.subscribe(stream, fromOffset, filter, source -> source)),
                operations.connection().executor());
    }

    /**
     * Like {@link KimberliteClient#follow(EventFilter)}.
     *
     * @param filter the wanted streams and events
     * @return the subscription, which must be closed
     */
    public CompletableFuture<AsyncSubscription> follow(EventFilter filter) {
        return follow(filter, Place.START);
    }

    /**
     * Like {@link KimberliteClient#follow(EventFilter, Place)}.
     *
     * @param filter the wanted streams and events
     * @param from where to begin
     * @return the subscription, which must be closed
     */
    public CompletableFuture<AsyncSubscription> follow(EventFilter filter, Place from) {
        return start(operations.follow(filter, from, AsyncSubscription::new));
    }

    /**
     * Like {@link KimberliteClient#reader(String, EventFilter)}.
     *
     * @param name the reader's name
     * @param filter the wanted streams and events
     * @return the reader, which must be closed
     */
    public CompletableFuture<AsyncNamedReader> reader(String name, EventFilter filter) {
        return reader(name, filter, Place.START);
    }

    /**
     * Like {@link KimberliteClient#reader(String, EventFilter, Place)}.
     *
     * @param name the reader's name
     * @param filter the wanted streams and events
     * @param from where a new reader begins
     * @return the reader, which must be closed
     */
    public CompletableFuture<AsyncNamedReader> reader(String name, EventFilter filter, Place from) {
        return start(operations.namedReader(name, filter, from, AsyncNamedReader::new));
    }

    /**
     * Like {@link KimberliteClient#readers}.
     *
     * @return the readers, ordered by name
     */
    public CompletableFuture<List<ReaderInfo>> readers() {
        return start(operations.namedReaders());
    }

    /**
     * Like {@link KimberliteClient#deleteReader}.
     *
     * @param name the reader's name
     * @return a future that completes when the reader is deleted
     */
    public CompletableFuture<Void> deleteReader(String name) {
        return start(operations.deleteReader(name));
    }

    /**
     * Like {@link KimberliteClient#query(String)}.
     *
     * @param sql the statement
     * @return the rows
     */
    public CompletableFuture<QueryResult<Row>> query(String sql) {
        return query(sql, List.of());
    }

    /**
     * Like {@link KimberliteClient#query(String, List)}.
     *
     * @param sql the statement
     * @param params its parameters
     * @return the rows
     */
    public CompletableFuture<QueryResult<Row>> query(String sql, List<?> params) {
        return start(operations.query(sql, params, At.NOW));
    }

    /**
     * Like {@link #query(String, List)}, for parameters such as {@code :name}.
     *
     * @param sql the statement
     * @param params the values by name
     * @return the rows
     */
    public CompletableFuture<QueryResult<Row>> query(String sql, Map<String, ?> params) {
        return query(sql, Params.named(params));
    }

    /**
     * Like {@link KimberliteClient#query(String, List, Class)}.
     *
     * @param <R> the record
     * @param sql the statement
     * @param params its parameters
     * @param rowType a record with components named like the columns
     * @return the rows
     */
    public <R extends Record> CompletableFuture<QueryResult<R>> query(
            String sql, List<?> params, Class<R> rowType) {
        return start(operations.query(sql, params, rowType, At.NOW));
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
    public <R extends Record> CompletableFuture<QueryResult<R>> query(
            String sql, Map<String, ?> params, Class<R> rowType) {
        return query(sql, Params.named(params), rowType);
    }

    /**
     * Like {@link KimberliteClient#queryAt(At, String, List)}.
     *
     * @param at the moment
     * @param sql the statement
     * @param params its parameters
     * @return the rows
     */
    public CompletableFuture<QueryResult<Row>> queryAt(At at, String sql, List<?> params) {
        return start(operations.query(sql, params, at));
    }

    /**
     * Like {@link #queryAt(At, String, List)}, for parameters such as {@code :name}.
     *
     * @param at the moment
     * @param sql the statement
     * @param params the values by name
     * @return the rows
     */
    public CompletableFuture<QueryResult<Row>> queryAt(At at, String sql, Map<String, ?> params) {
        return queryAt(at, sql, Params.named(params));
    }

    /**
     * Like {@link KimberliteClient#queryAt(At, String, List, Class)}.
     *
     * @param <R> the record
     * @param at the moment
     * @param sql the statement
     * @param params its parameters
     * @param rowType a record with components named like the columns
     * @return the rows
     */
    public <R extends Record> CompletableFuture<QueryResult<R>> queryAt(
            At at, String sql, List<?> params, Class<R> rowType) {
        return start(operations.query(sql, params, rowType, at));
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
    public <R extends Record> CompletableFuture<QueryResult<R>> queryAt(
            At at, String sql, Map<String, ?> params, Class<R> rowType) {
        return queryAt(at, sql, Params.named(params), rowType);
    }

    /**
     * Like {@link KimberliteClient#verify}.
     *
     * @param stream the stream
     * @return the result of the verification
     */
    public CompletableFuture<Verification> verify(StreamId stream) {
        return start(operations.verify(stream));
    }

    /**
     * Like {@link KimberliteClient#verifyLocally}.
     *
     * @param stream the stream
     * @return the result of the verification
     */
    public CompletableFuture<Verification> verifyLocally(StreamId stream) {
        return start(operations.verifyLocally(stream));
    }
}
