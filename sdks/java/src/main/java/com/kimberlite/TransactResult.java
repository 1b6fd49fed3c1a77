package com.kimberlite;

import java.time.Instant;
import java.util.List;

/**
 * The result of a transaction.
 *
 * @param firstOffsets for each append, the offset of its first event
 * @param timestampNs when the events were committed, in nanoseconds since the Unix epoch
 * @param position the position of all its events, which no others have
 */
public record TransactResult(List<Long> firstOffsets, long timestampNs, long position) {
    /**
     * When the events were committed.
     *
     * @return the time
     */
    public Instant timestamp() {
        return Times.instant(timestampNs);
    }
}
