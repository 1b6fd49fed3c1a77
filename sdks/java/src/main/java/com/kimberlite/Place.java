package com.kimberlite;

import java.util.Objects;

/**
 * A point in the order of a tenant's events, which is by position, stream id and offset. The events
 * from it on come next.
 *
 * @param position a position
 * @param streamId a stream within that position; 0 for all
 * @param offset an offset of that stream
 */
public record Place(long position, StreamId streamId, long offset) {
    private static final StreamId NO_STREAM = new StreamId(0);

    /** The place before all events. */
    public static final Place START = before(0);

    /** Stands for the place after all events at the time of the call that it is passed to. */
    public static final Place NOW = new Place(Abi.FROM_NOW, NO_STREAM, 0);

    /**
     * Creates a place from stored numbers.
     *
     * @param position a position
     * @param streamId a stream within that position; 0 for all
     * @param offset an offset of that stream
     */
    public Place {
        Objects.requireNonNull(streamId, "streamId");
    }

    /**
     * The place before all events of a position.
     *
     * @param position the position, such as that of an append
     * @return the place
     */
    public static Place before(long position) {
        if (position < 0) {
            throw new InvalidArgumentException(
                    "position is " + position + "; it must be 0 or more");
        }
        return new Place(position, NO_STREAM, 0);
    }
}
