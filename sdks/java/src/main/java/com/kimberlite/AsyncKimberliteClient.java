package com.kimberlite;

import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Flow;

/**
 * The operations of a {@link KimberliteClient} as futures. Create it with {@link
 * KimberliteClient#async()}.
 *
 * <p>Cancelling a future, or completing it early, such as with {@code orTimeout}, cancels its
 * operation in the library. A future that fails has a {@link KimberliteException}. Dependent stages
 * run on the client's executor. Appends from one thread to one stream happen in the order of the
 * calls.
 *
 * <p>A write that is cancelled may still commit. With {@code orTimeout} on the future that an
 * append or a transaction returned, the {@link AppendTimeoutException} has the key for a retry.
 * After {@code cancel} or {@code completeOnTimeout}, only an {@linkplain
 * AppendOptions#withIdempotent idempotent} write or one with its own key is safe to repeat.
 */
public final class AsyncKimberliteClient extends AsyncStreamNameMethods {
    private final Operations operations;

    AsyncKimberliteClient(Operations operations) {
        this.operations = operations;
    }

    @Override
    <T> CompletableFuture<T> start(Operation<T> operation) {
        return Call.start(operation, executor());
    }

    private Executor executor() {
        return operations.connection().executor();
    }

    @Override
    Operations operations() {
        return operations;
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
     * Like {@link KimberliteClient#createStream(String, DataClass)}.
     *
     * @param name the stream's name
     * @param dataClass the class of its data
     * @return the stream's id
     */
    public CompletableFuture<StreamId> createStream(String name, DataClass dataClass) {
        return start(operations.createStream(name, dataClass.number()));
    }

    /**
     * Like {@link KimberliteClient#createStream(String, DataClass, CreateStreamOptions)}.
     *
     * @param name the name
     * @param dataClass the class of its data
     * @param options the options
     * @return the stream's id
     */
    public CompletableFuture<StreamId> createStream(
            String name, DataClass dataClass, CreateStreamOptions options) {
        return start(operations.createStream(name, dataClass.number(), options.flags()));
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
        return appendBatch(new StreamArgument(stream), Batch.of(events), AppendOptions.DEFAULT);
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
        return append(stream, Batch.list(first, more), AppendOptions.DEFAULT);
    }

    /**
     * Like {@link KimberliteClient#append(StreamId, Collection, AppendOptions)}.
     *
     * @param stream the stream
     * @param events the events, whose attributes count towards the size limit
     * @param options the options
     * @return the first event's offset, the position and the time
     */
    public CompletableFuture<AppendResult> append(
            StreamId stream, Collection<NewEvent> events, AppendOptions options) {
        return appendBatch(new StreamArgument(stream), Batch.ofEvents(events), options);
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
        return transact(appends, unchanged, AppendOptions.DEFAULT);
    }

    /**
     * Like {@link KimberliteClient#transact(List, List, AppendOptions)}.
     *
     * @param appends the appends, each to another stream
     * @param unchanged the streams that must still end at an offset
     * @param options the options
     * @return the first offset of each append, the position and the time
     */
    public CompletableFuture<TransactResult> transact(
            List<StreamAppend> appends, List<StreamOffset> unchanged, AppendOptions options) {
        return Call.startWrite(operations.transact(appends, unchanged, options), executor());
    }

    /**
     * Like {@link KimberliteClient#read(StreamId, ReadOptions)}.
     *
     * @param stream the stream
     * @param options the options
     * @return the events; empty only if none remains
     */
    public CompletableFuture<Page> read(StreamId stream, ReadOptions options) {
        return start(operations.read(new StreamArgument(stream), options));
    }

    /**
     * Like {@link KimberliteClient#events(StreamId, ReadOptions)}.
     *
     * @param stream the stream
     * @param options the options
     * @return a publisher that reads the stream for each subscriber
     */
    public Flow.Publisher<Event> events(StreamId stream, ReadOptions options) {
        return publisher(new StreamArgument(stream), options);
    }

    /**
     * Like {@link KimberliteClient#subscribe(StreamId, SubscribeOptions)}.
     *
     * @param stream the stream
     * @param options the options
     * @return the subscription, which must be closed
     */
    public CompletableFuture<AsyncSubscription> subscribe(
            StreamId stream, SubscribeOptions options) {
        return start(
                operations.subscribe(new StreamArgument(stream), options, AsyncSubscription::new));
    }

    /**
     * Like {@link KimberliteClient#follow(SubscribeOptions)}.
     *
     * @param options the options
     * @return the subscription, which must be closed
     */
    public CompletableFuture<AsyncSubscription> follow(SubscribeOptions options) {
        return start(operations.follow(options, AsyncSubscription::new));
    }

    /**
     * Like {@link KimberliteClient#reader(String, SubscribeOptions)}.
     *
     * @param name the name
     * @param options the options
     * @return the reader, which must be closed
     */
    public CompletableFuture<AsyncNamedReader> reader(String name, SubscribeOptions options) {
        return start(operations.namedReader(name, options, AsyncNamedReader::new));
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
     * Like {@link KimberliteClient#consume}, on a new thread. Cancelling the future stops the
     * worker: the running handler finishes, and the worker commits and leaves. To wait for this,
     * use {@link ConsumeOptions#withStop} instead.
     *
     * @param group the group's name
     * @param options the options
     * @param handler the handler, which may block
     * @return a future that fails if the worker does
     */
    public CompletableFuture<Void> consume(
            String group, ConsumeOptions options, Handler<? super Event> handler) {
        return Worker.start(
                given -> Worker.consume(operations, group, handler, given), options, executor());
    }

    /**
     * Like {@link KimberliteClient#consumeBatches}, on a new thread, as for {@link #consume}.
     *
     * @param group the group's name
     * @param options the options
     * @param handler the handler, which may block
     * @return a future that fails if the worker does
     */
    public CompletableFuture<Void> consumeBatches(
            String group, ConsumeOptions options, Handler<? super List<Event>> handler) {
        return Worker.start(
                given -> Worker.consumeBatches(operations, group, handler, given),
                options,
                executor());
    }
}
