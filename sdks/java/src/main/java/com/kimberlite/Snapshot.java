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
 * @param historyVersion the result of {@link #version}; a snapshot with 0 is loaded again
 * @param whole false if removed events were skipped; such a snapshot requires {@link
 *     Aggregate#withSkipRemoved}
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
        long lastTimestampNs,
        Long historyVersion,
        Boolean whole) {
    /**
     * Takes null for 0 and false. The JSON of release 0.1.1 lacks the last two components, and some
     * mappers reject a missing primitive.
     *
     * @param state see the record
     * @param stream see the record
     * @param streamName see the record
     * @param subject see the record
     * @param resumeOffset see the record
     * @param position see the record
     * @param eventCount see the record
     * @param lastOffset see the record
     * @param lastTimestampNs see the record
     * @param historyVersion see the record
     * @param whole see the record
     */
    public Snapshot {
        historyVersion = historyVersion == null ? 0 : historyVersion;
        whole = whole != null && whole;
    }

    /**
     * Creates a snapshot without a version, which is loaded again.
     *
     * @param state see the record
     * @param stream see the record
     * @param streamName see the record
     * @param subject see the record
     * @param resumeOffset see the record
     * @param position see the record
     * @param eventCount see the record
     * @param lastOffset see the record
     * @param lastTimestampNs see the record
     */
    public Snapshot(
            S state,
            StreamId stream,
            String streamName,
            String subject,
            long resumeOffset,
            long position,
            long eventCount,
            long lastOffset,
            long lastTimestampNs) {
        this(
                state,
                stream,
                streamName,
                subject,
                resumeOffset,
                position,
                eventCount,
                lastOffset,
                lastTimestampNs,
                0L,
                false);
    }

    /**
     * Identifies the state for {@link CommandOptions#withExpectedVersion}. It changes with every
     * event and every removal.
     *
     * @return an opaque number; 0 without any events
     */
    public long version() {
        return historyVersion;
    }

    /** Omits the state and the subject, because the text may end up in a log. */
    @Override
    public String toString() {
        Object label = stream == null ? streamName : stream;
        return "Snapshot[stream=" + label + ", resumeOffset=" + resumeOffset + "]";
    }
}
