package com.kimberlite;

import java.util.Arrays;
import java.util.Collection;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Flow;

/** The methods of {@link AsyncKimberliteClient} that take a stream's name. */
abstract class AsyncStreamNameMethods extends AsyncAdminMethods {
    final CompletableFuture<AppendResult> appendBatch(
            StreamArgument stream, Batch batch, AppendOptions options) {
        return Call.startWrite(
                operations().append(stream, batch, options), operations().connection().executor());
    }

    final Flow.Publisher<Event> publisher(StreamArgument stream, ReadOptions options) {
        Objects.requireNonNull(options, "options");
        return Delivery.publisher(
                () -> CompletableFuture.completedFuture(operations().reader(stream, options)),
                operations().connection().executor());
    }

    /**
     * Like {@link KimberliteClient#append(StreamId, byte[]...)}, by name.
     *
     * @param stream the stream's name
     * @param events the events
     * @return the first event's offset, the position and the time
     */
    public CompletableFuture<AppendResult> append(String stream, byte[]... events) {
        return append(stream, Arrays.asList(events));
    }

    /**
     * Like {@link KimberliteClient#append(StreamId, Collection)}, by name.
     *
     * @param stream the stream's name
     * @param events the events
     * @return the first event's offset, the position and the time
     */
    public CompletableFuture<AppendResult> append(String stream, Collection<byte[]> events) {
        return appendBatch(new StreamArgument(stream), Batch.of(events), AppendOptions.DEFAULT);
    }

    /**
     * Like {@link KimberliteClient#append(StreamId, NewEvent, NewEvent...)}, by name.
     *
     * @param stream the stream's name
     * @param first the first event
     * @param more the events after it
     * @return the first event's offset, the position and the time
     */
    public CompletableFuture<AppendResult> append(String stream, NewEvent first, NewEvent... more) {
        return append(stream, Batch.list(first, more), AppendOptions.DEFAULT);
    }

    /**
     * Like {@link KimberliteClient#append(StreamId, Collection, AppendOptions)}, by name.
     *
     * @param stream the stream's name
     * @param events the events
     * @param options the options
     * @return the first event's offset, the position and the time
     */
    public CompletableFuture<AppendResult> append(
            String stream, Collection<NewEvent> events, AppendOptions options) {
        return appendBatch(new StreamArgument(stream), Batch.ofEvents(events), options);
    }

    /**
     * Like {@link KimberliteClient#read(StreamId)}, by name.
     *
     * @param stream the stream's name
     * @return the events; empty only if none remains
     */
    public CompletableFuture<Page> read(String stream) {
        return read(stream, ReadOptions.DEFAULT);
    }

    /**
     * Like {@link KimberliteClient#read(StreamId, ReadOptions)}, by name.
     *
     * @param stream the stream's name
     * @param options the options
     * @return the events; empty only if none remains
     */
    public CompletableFuture<Page> read(String stream, ReadOptions options) {
        return start(operations().read(new StreamArgument(stream), options));
    }

    /**
     * Like {@link KimberliteClient#events(StreamId, ReadOptions)}, by name.
     *
     * @param stream the stream's name
     * @param options the options
     * @return a publisher that reads the stream for each subscriber
     */
    public Flow.Publisher<Event> events(String stream, ReadOptions options) {
        return publisher(new StreamArgument(stream), options);
    }

    /**
     * Like {@link KimberliteClient#subscribe(StreamId, SubscribeOptions)}, by name.
     *
     * @param stream the stream's name
     * @param options the options
     * @return the subscription, which must be closed
     */
    public CompletableFuture<AsyncSubscription> subscribe(String stream, SubscribeOptions options) {
        return start(
                operations()
                        .subscribe(new StreamArgument(stream), options, AsyncSubscription::new));
    }
}
