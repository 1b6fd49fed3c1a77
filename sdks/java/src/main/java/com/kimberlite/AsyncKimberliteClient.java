package com.kimberlite;

import java.util.Arrays;
import java.util.Collection;
import java.util.List;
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
        return new EventPublisher(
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
        return new EventPublisher(
                () -> start(operations.subscribe(stream, fromOffset)),
                operations.connection().executor());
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
