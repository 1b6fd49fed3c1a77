package com.kimberlite;

/**
 * The state of an {@link Aggregate}, and the part of the history that it reflects. It can be saved
 * as JSON.
 *
 * @param <S> the state's type
 * @param state the result of applying the events
 * @param stream the aggregate's stream; null if it was selected by name
 * @param streamName that name; otherwise null
 * @param subject the aggregate's subject; null for a whole stream
 * @param resumeOffset where the next read continues
 * @param position the position up to which the state reflects removals
 * @param eventCount the number of events so far, including ignored ones
 * @param lastOffset the offset of the last event; 0 if there is none
 * @param lastTimestampNs the commit time of the last event; 0 if there is none
 */
public record Snapshot<S>(
        S state,
        StreamId stream,
        String streamName,
        String subject,
        long resumeOffset,
        long position,
        long eventCount,
        long lastOffset,
        long lastTimestampNs) {
    /** Takes the numbers of {@link Native#aggregateProgress}. */
    static <S> Snapshot<S> of(S state, AggregateId id, long[] n) {
        return new Snapshot<>(
                state, id.stream, id.streamName, id.subject, n[3], n[4], n[5], n[6], n[7]);
    }

    /** Returns those numbers for a command that starts from this snapshot. */
    long[] progress(long flags, long maxAttempts) {
        return new long[] {
            flags,
            maxAttempts,
            0,
            resumeOffset,
            position,
            eventCount,
            lastOffset,
            lastTimestampNs,
            0
        };
    }

    /**
     * Identifies the state for {@link CommandOptions#withExpectedVersion}.
     *
     * @return an opaque number; 0 without any events
     */
    public long version() {
        return eventCount == 0 ? 0 : lastOffset + 1 + lastTimestampNs / 1000;
    }

    /** Omits the state and the subject, because the text may end up in a log. */
    @Override
    public String toString() {
        Object label = stream == null ? streamName : stream;
        return "Snapshot[stream=" + label + ", resumeOffset=" + resumeOffset + "]";
    }
}
