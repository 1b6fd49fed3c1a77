package com.kimberlite;

import java.util.Arrays;
import java.util.Collection;
import java.util.function.Consumer;
import java.util.stream.Stream;

/** The methods of {@link KimberliteClient} that take a stream's name. The library caches its id. */
abstract class StreamNameMethods extends AdminMethods {
    private AppendResult appendBatch(StreamArgument stream, Batch batch, AppendOptions options) {
        return operations().appendAndWait(stream, batch, options);
    }

    /**
     * Like {@link KimberliteClient#append(StreamId, byte[]...)}, by name.
     *
     * @param stream the stream's name
     * @param events the events
     * @return the first event's offset, the position and the time
     */
    public AppendResult append(String stream, byte[]... events) {
        return append(stream, Arrays.asList(events));
    }

    /**
     * Like {@link KimberliteClient#append(StreamId, Collection)}, by name.
     *
     * @param stream the stream's name
     * @param events the events
     * @return the first event's offset, the position and the time
     */
    public AppendResult append(String stream, Collection<byte[]> events) {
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
    public AppendResult append(String stream, NewEvent first, NewEvent... more) {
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
    public AppendResult append(String stream, Collection<NewEvent> events, AppendOptions options) {
        return appendBatch(new StreamArgument(stream), Batch.ofEvents(events), options);
    }

    /**
     * Like {@link KimberliteClient#read(StreamId)}, by name.
     *
     * @param stream the stream's name
     * @return the events; empty only if none remains
     */
    public Page read(String stream) {
        return read(stream, ReadOptions.DEFAULT);
    }

    /**
     * Like {@link KimberliteClient#read(StreamId, ReadOptions)}, by name.
     *
     * @param stream the stream's name
     * @param options the options
     * @return the events; empty only if none remains
     */
    public Page read(String stream, ReadOptions options) {
        return Waiting.run(operations().read(new StreamArgument(stream), options));
    }

    /**
     * Like {@link KimberliteClient#events(StreamId, ReadOptions)}, by name.
     *
     * @param stream the stream's name
     * @param options the options
     * @return a stream; if it is not read to its end, closing it frees memory earlier
     */
    public Stream<Event> events(String stream, ReadOptions options) {
        return operations().reader(new StreamArgument(stream), options).events();
    }

    /**
     * Like {@link KimberliteClient#pages(StreamId, ReadOptions)}, by name.
     *
     * @param stream the stream's name
     * @param options the options
     * @return a stream; if it is not read to its end, closing it frees memory earlier
     */
    public Stream<Page> pages(String stream, ReadOptions options) {
        return operations().reader(new StreamArgument(stream), options).pages();
    }

    /**
     * Like {@link KimberliteClient#forEachPage(StreamId, ReadOptions, Consumer)}, by name.
     *
     * @param stream the stream's name
     * @param options the options
     * @param action the action for each page
     */
    public void forEachPage(String stream, ReadOptions options, Consumer<? super Page> action) {
        operations().reader(new StreamArgument(stream), options).forEachPage(action);
    }

    /**
     * Like {@link KimberliteClient#subscribe(StreamId, SubscribeOptions)}, by name.
     *
     * @param stream the stream's name
     * @param options the options
     * @return the subscription, which must be closed
     */
    public Subscription subscribe(String stream, SubscribeOptions options) {
        return Waiting.run(
                operations().subscribe(new StreamArgument(stream), options, Subscription::new));
    }
}
