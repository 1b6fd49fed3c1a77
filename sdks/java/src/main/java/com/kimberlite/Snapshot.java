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
    /** Returns the snapshot after one more event. */
    Snapshot<S> after(S evolved, long offset, long timeNs) {
        return new Snapshot<>(
                evolved,
                stream,
                streamName,
                subject,
                offset + 1,
                position,
                eventCount + 1,
                offset,
                timeNs);
    }

    Snapshot<S> resuming(S from, long offset, long asOf) {
        return new Snapshot<>(
                from,
                stream,
                streamName,
                subject,
                offset,
                asOf,
                eventCount,
                lastOffset,
                lastTimestampNs);
    }

    /** The stream's id; 0 for a name. */
    long streamNumber() {
        return stream == null ? 0 : stream.value();
    }

    String streamLabel() {
        return stream == null ? streamName : stream.toString();
    }

    /** Omits the state and the subject, because the text may end up in a log. */
    @Override
    public String toString() {
        return "Snapshot[stream=" + streamLabel() + ", resumeOffset=" + resumeOffset + "]";
    }
}
