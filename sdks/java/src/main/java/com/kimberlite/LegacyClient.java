package com.kimberlite;

import java.util.Collection;
import java.util.List;
import java.util.function.Consumer;
import java.util.stream.Stream;

/**
 * The methods of {@link KimberliteClient} that predate its options classes. They keep released
 * programs compiling and linking, and are not annotated as deprecated because those programs may
 * treat warnings as errors.
 */
@SuppressWarnings("InvalidBlockTag") // Error Prone does not know the standard tag @hidden.
abstract class LegacyClient {
    abstract AppendResult appendBatch(StreamId stream, Batch batch, AppendOptions options);

    abstract TransactResult transact(
            List<StreamAppend> appends, List<StreamOffset> unchanged, AppendOptions options);

    abstract Page read(StreamId stream, ReadOptions options);

    abstract Stream<Event> events(StreamId stream, ReadOptions options);

    abstract Stream<Page> pages(StreamId stream, ReadOptions options);

    abstract void forEachPage(StreamId stream, ReadOptions options, Consumer<? super Page> action);

    abstract Subscription subscribe(StreamId stream, SubscribeOptions options);

    abstract Subscription follow(SubscribeOptions options);

    abstract NamedReader reader(String name, SubscribeOptions options);

    /**
     * Superseded by {@code append} with {@link AppendOptions}.
     *
     * @hidden
     */
    public AppendResult appendAt(StreamId stream, long expectedOffset, Collection<byte[]> events) {
        return appendBatch(
                stream, Batch.of(events), AppendOptions.DEFAULT.withExpectedOffset(expectedOffset));
    }

    /**
     * Superseded by {@code append} with {@link AppendOptions}.
     *
     * @hidden
     */
    public AppendResult appendWithKey(AppendKey key, StreamId stream, Collection<byte[]> events) {
        return appendBatch(stream, Batch.of(events), AppendOptions.DEFAULT.withKey(key));
    }

    /**
     * Superseded by {@code append} with {@link AppendOptions}.
     *
     * @hidden
     */
    public AppendResult appendWithKeyAt(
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
    public AppendResult appendEvents(StreamId stream, Collection<NewEvent> events) {
        return appendBatch(stream, Batch.ofEvents(events), AppendOptions.DEFAULT);
    }

    /**
     * Superseded by {@code append} with {@link AppendOptions}.
     *
     * @hidden
     */
    public AppendResult appendEventsAt(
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
    public AppendResult appendEventsWithKey(
            AppendKey key, StreamId stream, Collection<NewEvent> events) {
        return appendBatch(stream, Batch.ofEvents(events), AppendOptions.DEFAULT.withKey(key));
    }

    /**
     * Superseded by {@code append} with {@link AppendOptions}.
     *
     * @hidden
     */
    public AppendResult appendEventsWithKeyAt(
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
    public TransactResult transactWithKey(
            AppendKey key, List<StreamAppend> appends, List<StreamOffset> unchanged) {
        return transact(appends, unchanged, AppendOptions.DEFAULT.withKey(key));
    }

    /**
     * Superseded by {@code read} with {@link ReadOptions}.
     *
     * @hidden
     */
    public Page read(StreamId stream, long fromOffset, long maxEvents) {
        return read(stream, from(fromOffset).withMaxEvents(maxEvents));
    }

    /**
     * Superseded by {@code read} with {@link ReadOptions}.
     *
     * @hidden
     */
    public Page read(StreamId stream, long fromOffset, long maxEvents, EventFilter filter) {
        return read(stream, from(fromOffset).withMaxEvents(maxEvents).withFilter(filter));
    }

    /**
     * Superseded by {@code read} with {@link ReadOptions}.
     *
     * @hidden
     */
    public Page read(StreamId stream, long fromOffset, long maxEvents, long maxBytes) {
        return read(stream, from(fromOffset).withMaxEvents(maxEvents).withMaxBytes(maxBytes));
    }

    /**
     * Superseded by {@code events} with {@link ReadOptions}.
     *
     * @hidden
     */
    public Stream<Event> events(StreamId stream, long fromOffset) {
        return events(stream, from(fromOffset));
    }

    /**
     * Superseded by {@code events} with {@link ReadOptions}.
     *
     * @hidden
     */
    public Stream<Event> events(StreamId stream, long fromOffset, EventFilter filter) {
        return events(stream, from(fromOffset).withFilter(filter));
    }

    /**
     * Superseded by {@code pages} with {@link ReadOptions}.
     *
     * @hidden
     */
    public Stream<Page> pages(StreamId stream, long fromOffset, long pageEvents) {
        return pages(stream, from(fromOffset).withMaxEvents(pageEvents));
    }

    /**
     * Superseded by {@code pages} with {@link ReadOptions}.
     *
     * @hidden
     */
    public Stream<Page> pages(
            StreamId stream, long fromOffset, long pageEvents, EventFilter filter) {
        return pages(stream, from(fromOffset).withMaxEvents(pageEvents).withFilter(filter));
    }

    /**
     * Superseded by {@code forEachPage} with {@link ReadOptions}.
     *
     * @hidden
     */
    public void forEachPage(
            StreamId stream, long fromOffset, long pageEvents, Consumer<? super Page> action) {
        forEachPage(stream, from(fromOffset).withMaxEvents(pageEvents), action);
    }

    /**
     * Superseded by {@code forEachPage} with {@link ReadOptions}.
     *
     * @hidden
     */
    public void forEachPage(
            StreamId stream,
            long fromOffset,
            long pageEvents,
            EventFilter filter,
            Consumer<? super Page> action) {
        forEachPage(stream, from(fromOffset).withMaxEvents(pageEvents).withFilter(filter), action);
    }

    /**
     * Superseded by {@code subscribe} with {@link SubscribeOptions}.
     *
     * @hidden
     */
    public Subscription subscribe(StreamId stream, long fromOffset) {
        return subscribe(stream, SubscribeOptions.DEFAULT.withFromOffset(fromOffset));
    }

    /**
     * Superseded by {@code subscribe} with {@link SubscribeOptions}.
     *
     * @hidden
     */
    public Subscription subscribe(StreamId stream, long fromOffset, EventFilter filter) {
        return subscribe(
                stream, SubscribeOptions.DEFAULT.withFromOffset(fromOffset).withFilter(filter));
    }

    /**
     * Superseded by {@code follow} with {@link SubscribeOptions}.
     *
     * @hidden
     */
    public Subscription follow(EventFilter filter) {
        return follow(SubscribeOptions.DEFAULT.withFilter(filter));
    }

    /**
     * Superseded by {@code follow} with {@link SubscribeOptions}.
     *
     * @hidden
     */
    public Subscription follow(EventFilter filter, Place from) {
        return follow(SubscribeOptions.DEFAULT.withFilter(filter).withFrom(from));
    }

    /**
     * Superseded by {@code reader} with {@link SubscribeOptions}.
     *
     * @hidden
     */
    public NamedReader reader(String name, EventFilter filter) {
        return reader(name, SubscribeOptions.DEFAULT.withFilter(filter));
    }

    /**
     * Superseded by {@code reader} with {@link SubscribeOptions}.
     *
     * @hidden
     */
    public NamedReader reader(String name, EventFilter filter, Place from) {
        return reader(name, SubscribeOptions.DEFAULT.withFilter(filter).withFrom(from));
    }

    private static ReadOptions from(long offset) {
        return ReadOptions.DEFAULT.withFromOffset(offset);
    }
}
