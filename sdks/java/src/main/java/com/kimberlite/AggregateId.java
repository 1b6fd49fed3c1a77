package com.kimberlite;

import java.util.Objects;

/** Selects the events of an {@link Aggregate}: a whole stream, or one subject in it. */
public final class AggregateId {
    final StreamId stream;

    /** Null for a whole stream. */
    final String subject;

    private AggregateId(StreamId stream, String subject) {
        this.stream = Objects.requireNonNull(stream, "stream");
        this.subject = subject;
    }

    /**
     * Selects all events of a stream.
     *
     * @param stream the stream
     * @return the id
     */
    public static AggregateId ofStream(StreamId stream) {
        return new AggregateId(stream, null);
    }

    /**
     * Selects the events of one subject. Commands for different subjects do not conflict.
     *
     * @param stream the stream
     * @param subject the subject, which must not be null or empty
     * @return the id
     */
    public static AggregateId ofSubject(StreamId stream, String subject) {
        if (subject == null || subject.isEmpty()) {
            throw new InvalidArgumentException("subject is empty; use ofStream for a whole stream");
        }
        return new AggregateId(stream, subject);
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof AggregateId id
                && stream.equals(id.stream)
                && Objects.equals(subject, id.subject);
    }

    @Override
    public int hashCode() {
        return Objects.hash(stream, subject);
    }
}
