package com.kimberlite;

import java.time.Instant;
import java.util.Objects;

/**
 * The result of an append. A repeat equals the original.
 *
 * @param firstOffset the offset of the first event; the others follow without gaps
 * @param count the number of events appended
 * @param timestampNs when they were committed, in nanoseconds since the Unix epoch
 * @param position the position of the append, for {@link KimberliteClient#withMinPosition} and
 *     {@link At#position}
 * @param repeated whether an idempotent append found its events already stored; null if the
 *     server is too old to report it
 */
public record AppendResult(
        long firstOffset, int count, long timestampNs, long position, Boolean repeated) {
    /**
     * Creates the result of a first write.
     *
     * @param firstOffset see {@link #firstOffset()}
     * @param count see {@link #count()}
     * @param timestampNs see {@link #timestampNs()}
     * @param position see {@link #position()}
     */
    public AppendResult(long firstOffset, int count, long timestampNs, long position) {
        this(firstOffset, count, timestampNs, position, false);
    }

    /**
     * When the events were committed.
     *
     * @return the time
     */
    public Instant timestamp() {
        return Times.instant(timestampNs);
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof AppendResult that
                && firstOffset == that.firstOffset
                && count == that.count
                && timestampNs == that.timestampNs
                && position == that.position;
    }

    @Override
    public int hashCode() {
        return Objects.hash(firstOffset, count, timestampNs, position);
    }
}
