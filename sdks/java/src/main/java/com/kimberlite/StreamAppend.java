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
    final StreamId stream;
    final long expectedOffset;
    final List<NewEvent> events;

    private StreamAppend(StreamId stream, long expectedOffset, List<NewEvent> events) {
        this.stream = Objects.requireNonNull(stream, "stream");
        this.expectedOffset = expectedOffset;
        this.events = events;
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
        List<NewEvent> list = new ArrayList<>(events);
        if (list.contains(null)) {
            throw new InvalidArgumentException("events[" + list.indexOf(null) + "] is null");
        }
        return new StreamAppend(stream, Abi.ANY_OFFSET, list);
    }

    /**
     * The same append, but only if the stream's next offset is the expected one.
     *
     * @param expectedOffset the offset that the first event must get
     * @return a new append
     */
    public StreamAppend at(long expectedOffset) {
        return new StreamAppend(
                stream, AppendOptions.checkOffset(expectedOffset, "expectedOffset"), events);
    }

    /** Leaves out the data, because the text may end up in a log. */
    @Override
    public String toString() {
        return String.format("StreamAppend[stream=%s, %d events]", stream, events.size());
    }
}
