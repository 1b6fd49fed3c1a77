package com.kimberlite;

import java.util.Collection;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Flow;

/**
 * The methods of {@link AsyncKimberliteClient} that predate its options classes. They keep released
 * programs compiling and linking, and are not annotated as deprecated because those programs may
 * treat warnings as errors.
 */
@SuppressWarnings("InvalidBlockTag") // Error Prone does not know the standard tag @hidden.
abstract class LegacyAsyncClient {
    abstract CompletableFuture<AppendResult> appendBatch(
            StreamId stream, Batch batch, AppendOptions options);

    abstract CompletableFuture<TransactResult> transact(
            List<StreamAppend> appends, List<StreamOffset> unchanged, AppendOptions options);

    abstract CompletableFuture<Page> read(StreamId stream, ReadOptions options);

    abstract Flow.Publisher<Event> events(StreamId stream, ReadOptions options);

    abstract Operations operations();

    abstract CompletableFuture<AsyncSubscription> follow(SubscribeOptions options);

    abstract CompletableFuture<AsyncNamedReader> reader(String name, SubscribeOptions options);

    /**
     * Superseded by {@code append} with {@link AppendOptions}.
     *
     * @hidden
     */
    public CompletableFuture<AppendResult> appendAt(
            StreamId stream, long expectedOffset, Collection<byte[]> events) {
        return appendBatch(
                stream, Batch.of(events), AppendOptions.DEFAULT.withExpectedOffset(expectedOffset));
    }

    /**
     * Superseded by {@code append} with {@link AppendOptions}.
     *
     * @hidden
     */
    public CompletableFuture<AppendResult> appendWithKey(
            AppendKey key, StreamId stream, Collection<byte[]> events) {
        return appendBatch(stream, Batch.of(events), AppendOptions.DEFAULT.withKey(key));
    }

    /**
     * Superseded by {@code append} with {@link AppendOptions}.
     *
     * @hidden
     */
    public CompletableFuture<AppendResult> appendWithKeyAt(
            AppendKey key, StreamId stream, long expectedOffset, Collection<byte[]> events) {
        return appendBatch(
                stream,
                Batch.of(events),
                AppendOptions.DEFAULT.withKey(key).withExpectedOffset(expectedOffset));
    }

    /**
     * Superseded by {@code append} with {@link AppendOptions}.
     *
     * @hidden
     */
    public CompletableFuture<AppendResult> appendEvents(
            StreamId stream, Collection<NewEvent> events) {
        return appendBatch(stream, Batch.ofEvents(events), AppendOptions.DEFAULT);
    }

    /**
     * Superseded by {@code append} with {@link AppendOptions}.
     *
     * @hidden
     */
    public CompletableFuture<AppendResult> appendEventsAt(
            StreamId stream, long expectedOffset, Collection<NewEvent> events) {
        return appendBatch(
                stream,
                Batch.ofEvents(events),
                AppendOptions.DEFAULT.withExpectedOffset(expectedOffset));
    }

    /**
     * Superseded by {@code append} with {@link AppendOptions}.
     *
     * @hidden
     */
    public CompletableFuture<AppendResult> appendEventsWithKey(
            AppendKey key, StreamId stream, Collection<NewEvent> events) {
        return appendBatch(stream, Batch.ofEvents(events), AppendOptions.DEFAULT.withKey(key));
    }

    /**
     * Superseded by {@code append} with {@link AppendOptions}.
     *
     * @hidden
     */
    public CompletableFuture<AppendResult> appendEventsWithKeyAt(
            AppendKey key, StreamId stream, long expectedOffset, Collection<NewEvent> events) {
        return appendBatch(
                stream,
                Batch.ofEvents(events),
                AppendOptions.DEFAULT.withKey(key).withExpectedOffset(expectedOffset));
    }

    /**
     * Superseded by {@code transact} with {@link AppendOptions}.
     *
     * @hidden
     */
    public CompletableFuture<TransactResult> transactWithKey(
            AppendKey key, List<StreamAppend> appends, List<StreamOffset> unchanged) {
        return transact(appends, unchanged, AppendOptions.DEFAULT.withKey(key));
    }

    /**
     * Superseded by {@code read} with {@link ReadOptions}.
     *
     * @hidden
     */
    public CompletableFuture<Page> read(StreamId stream, long fromOffset, long maxEvents) {
        return read(stream, from(fromOffset).withMaxEvents(maxEvents));
    }

    /**
     * Superseded by {@code read} with {@link ReadOptions}.
     *
     * @hidden
     */
    public CompletableFuture<Page> read(
            StreamId stream, long fromOffset, long maxEvents, EventFilter filter) {
        return read(stream, from(fromOffset).withMaxEvents(maxEvents).withFilter(filter));
    }

    /**
     * Superseded by {@code read} with {@link ReadOptions}.
     *
     * @hidden
     */
    public CompletableFuture<Page> read(
            StreamId stream, long fromOffset, long maxEvents, long maxBytes) {
        return read(stream, from(fromOffset).withMaxEvents(maxEvents).withMaxBytes(maxBytes));
    }

    /**
     * Superseded by {@code events} with {@link ReadOptions}.
     *
     * @hidden
     */
    public Flow.Publisher<Event> events(StreamId stream, long fromOffset) {
        return events(stream, from(fromOffset));
    }

    /**
     * Superseded by {@code events} with {@link ReadOptions}.
     *
     * @hidden
     */
    public Flow.Publisher<Event> events(StreamId stream, long fromOffset, EventFilter filter) {
        return events(stream, from(fromOffset).withFilter(filter));
    }

    /**
     * Superseded by {@code subscribe} with {@link SubscribeOptions}.
     *
     * @hidden
     */
    public Flow.Publisher<Event> subscribe(StreamId stream, long fromOffset) {
        return publisher(stream, SubscribeOptions.DEFAULT.withFromOffset(fromOffset));
    }

    /**
     * Superseded by {@code subscribe} with {@link SubscribeOptions}.
     *
     * @hidden
     */
    public Flow.Publisher<Event> subscribe(StreamId stream, long fromOffset, EventFilter filter) {
        return publisher(
                stream, SubscribeOptions.DEFAULT.withFromOffset(fromOffset).withFilter(filter));
    }

    /**
     * Superseded by {@code follow} with {@link SubscribeOptions}.
     *
     * @hidden
     */
    public CompletableFuture<AsyncSubscription> follow(EventFilter filter) {
        return follow(SubscribeOptions.DEFAULT.withFilter(filter));
    }

    /**
     * Superseded by {@code follow} with {@link SubscribeOptions}.
     *
     * @hidden
     */
    public CompletableFuture<AsyncSubscription> follow(EventFilter filter, Place from) {
        return follow(SubscribeOptions.DEFAULT.withFilter(filter).withFrom(from));
    }

    /**
     * Superseded by {@code reader} with {@link SubscribeOptions}.
     *
     * @hidden
     */
    public CompletableFuture<AsyncNamedReader> reader(String name, EventFilter filter) {
        return reader(name, SubscribeOptions.DEFAULT.withFilter(filter));
    }

    /**
     * Superseded by {@code reader} with {@link SubscribeOptions}.
     *
     * @hidden
     */
    public CompletableFuture<AsyncNamedReader> reader(String name, EventFilter filter, Place from) {
        return reader(name, SubscribeOptions.DEFAULT.withFilter(filter).withFrom(from));
    }

    private Flow.Publisher<Event> publisher(StreamId stream, SubscribeOptions options) {
        Operation<EventSource> open =
                operations().subscribe(new StreamArgument(stream), options, LiveSource::receiver);
        Executor executor = operations().connection().executor();
        return Delivery.publisher(() -> Call.start(open, executor), executor);
    }

    private static ReadOptions from(long offset) {
        return ReadOptions.DEFAULT.withFromOffset(offset);
    }
}
