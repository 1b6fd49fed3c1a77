package com.kimberlite;

import java.time.Instant;
import java.util.List;
import java.util.Objects;

/**
 * The result of a transaction. A repeat equals the original.
 *
 * @param firstOffsets for each append, the offset of its first event
 * @param timestampNs when the events were committed, in nanoseconds since the Unix epoch
 * @param position the position of all its events, which no others have
 * @param repeated whether an idempotent transaction found its events already stored; null if the
 *     server is too old to report it
 */
public record TransactResult(
        List<Long> firstOffsets, long timestampNs, long position, Boolean repeated) {
    /**
     * Creates the result of a first write.
     *
     * @param firstOffsets see {@link #firstOffsets()}
     * @param timestampNs see {@link #timestampNs()}
     * @param position see {@link #position()}
     */
    public TransactResult(List<Long> firstOffsets, long timestampNs, long position) {
        this(firstOffsets, timestampNs, position, false);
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
        return other instanceof TransactResult that
                && Objects.equals(firstOffsets, that.firstOffsets)
                && timestampNs == that.timestampNs
                && position == that.position;
    }

    @Override
    public int hashCode() {
        return Objects.hash(firstOffsets, timestampNs, position);
    }
}
