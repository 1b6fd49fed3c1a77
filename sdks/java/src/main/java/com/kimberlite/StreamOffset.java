package com.kimberlite;

/**
 * A condition of a {@linkplain KimberliteClient#transact(java.util.List, java.util.List)
 * transaction}: a stream still ends at an offset.
 *
 * @param stream the stream
 * @param offset the next offset that it must have
 */
public record StreamOffset(StreamId stream, long offset) {
    /**
     * Creates a condition.
     *
     * @param stream the stream
     * @param offset the next offset that it must have: 0, for an empty stream, or more
     */
    public StreamOffset {
        AppendOptions.checkOffset(offset, "offset");
    }
}
