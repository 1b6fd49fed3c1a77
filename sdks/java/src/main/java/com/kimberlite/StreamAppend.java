package com.kimberlite;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.List;
import java.util.Objects;

/**
 * The events that a {@linkplain KimberliteClient#transact(List, List) transaction} appends to one
 * stream. It is immutable.
 */
public final class StreamAppend {
    /** The id is 0 if the stream is given by its name. */
    final StreamId stream;

    /** Null if the stream is given by its id. */
    final String streamName;

    final long expectedOffset;
    final List<NewEvent> events;

    private StreamAppend(StreamId stream, String streamName, Collection<NewEvent> events) {
        this.stream = stream;
        this.streamName = streamName;
        this.expectedOffset = Abi.ANY_OFFSET;
        this.events = new ArrayList<>(events);
        int missing = this.events.indexOf(null);
        if (missing >= 0) {
            throw new InvalidArgumentException("events[" + missing + "] is null");
        }
    }

    private StreamAppend(StreamAppend append, long expectedOffset) {
        this.stream = append.stream;
        this.streamName = append.streamName;
        this.expectedOffset = expectedOffset;
        this.events = append.events;
    }

    /**
     * Appends events of bytes wherever the stream ends.
     *
     * @param stream the stream to append to
     * @param events the events, which are copied
     * @return the append
     */
    public static StreamAppend of(StreamId stream, byte[]... events) {
        return of(stream, Arrays.asList(events));
    }

    /**
     * Appends events of bytes wherever the stream ends.
     *
     * @param stream the stream to append to
     * @param events the events, which are copied
     * @return the append
     */
    public static StreamAppend of(StreamId stream, Collection<byte[]> events) {
        return ofEvents(
                stream,
                events.stream().map(data -> data == null ? null : NewEvent.of(data)).toList());
    }

    /**
     * Appends events with attributes wherever the stream ends.
     *
     * @param stream the stream to append to
     * @param first the first event
     * @param more the events after it
     * @return the append
     */
    public static StreamAppend of(StreamId stream, NewEvent first, NewEvent... more) {
        return ofEvents(stream, Batch.list(first, more));
    }

    /**
     * Appends events with attributes wherever the stream ends.
     *
     * @param stream the stream to append to
     * @param events the events
     * @return the append
     */
    public static StreamAppend ofEvents(StreamId stream, Collection<NewEvent> events) {
        return new StreamAppend(Objects.requireNonNull(stream, "stream"), null, events);
    }

    /**
     * Appends events of bytes wherever the stream ends.
     *
     * @param stream the name of the stream to append to
     * @param events the events, which are copied
     * @return the append
     */
    public static StreamAppend of(String stream, byte[]... events) {
        return of(stream, Arrays.asList(events));
    }

    /**
     * Appends events of bytes wherever the stream ends.
     *
     * @param stream the name of the stream to append to
     * @param events the events, which are copied
     * @return the append
     */
    public static StreamAppend of(String stream, Collection<byte[]> events) {
        return ofEvents(
                stream,
                events.stream().map(data -> data == null ? null : NewEvent.of(data)).toList());
    }

    /**
     * Appends events with attributes wherever the stream ends.
     *
     * @param stream the name of the stream to append to
     * @param first the first event
     * @param more the events after it
     * @return the append
     */
    public static StreamAppend of(String stream, NewEvent first, NewEvent... more) {
        return ofEvents(stream, Batch.list(first, more));
    }

    /**
     * Appends events with attributes wherever the stream ends.
     *
     * @param stream the name of the stream to append to
     * @param events the events
     * @param none omit it; it makes null select the overload for ids
     * @return the append
     */
    public static StreamAppend ofEvents(String stream, Collection<NewEvent> events, Void... none) {
        return new StreamAppend(new StreamId(0), Objects.requireNonNull(stream, "stream"), events);
    }

    /**
     * The same append, but only if the stream's next offset is the expected one.
     *
     * @param expectedOffset the offset that the first event must get
     * @return a new append
     */
    public StreamAppend at(long expectedOffset) {
        return new StreamAppend(this, AppendOptions.checkOffset(expectedOffset, "expectedOffset"));
    }

    /** Leaves out the data, because the text may end up in a log. */
    @Override
    public String toString() {
        Object shown = streamName == null ? stream : streamName;
        return String.format("StreamAppend[stream=%s, %d events]", shown, events.size());
    }
}
