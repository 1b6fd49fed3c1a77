package com.kimberlite;

import java.util.Objects;

/**
 * A condition of a write: a stream has no event for a subject at or after an offset. Unlike an
 * expected offset, it does not conflict with writes for other subjects.
 *
 * @param subject the subject
 * @param sinceOffset the {@link Page#resumeOffset} of the forward read that the write is based on,
 *     or 0 if the subject must have no events yet
 * @param stream the stream, which a transaction requires; null for the stream of the append
 */
public record SubjectCondition(String subject, long sinceOffset, StreamId stream) {
    /**
     * Creates a condition.
     *
     * @param subject the subject
     * @param sinceOffset the first offset at which an event conflicts
     * @param stream the stream; null for the stream of the append
     */
    public SubjectCondition {
        Objects.requireNonNull(subject, "subject");
        AppendOptions.checkOffset(sinceOffset, "sinceOffset");
    }

    /**
     * Creates a condition on the stream of the append.
     *
     * @param subject the subject
     * @param sinceOffset the first offset at which an event conflicts
     */
    public SubjectCondition(String subject, long sinceOffset) {
        this(subject, sinceOffset, null);
    }

    byte[] utf8() {
        return Text.utf8(subject, "subject");
    }

    /** Omits the subject, because the text may end up in a log. */
    @Override
    public String toString() {
        return "SubjectCondition[sinceOffset=" + sinceOffset + ", stream=" + stream + "]";
    }
}
