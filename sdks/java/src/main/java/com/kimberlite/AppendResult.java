package com.kimberlite;

import java.time.Instant;

/**
 * The result of an append.
 *
 * @param firstOffset the offset of the first event; the others follow without gaps
 * @param count the number of events appended
 * @param timestampNs when they were committed, in nanoseconds since the Unix epoch
 * @param position the position of the append, for {@link KimberliteClient#withMinPosition} and
 *     {@link At#position}
 */
public record AppendResult(long firstOffset, int count, long timestampNs, long position) {
    /**
     * When the events were committed.
     *
     * @return the time
     */
    public Instant timestamp() {
        return Times.instant(timestampNs);
    }
}
