package com.kimberlite;

import java.util.Objects;

/** Selects the events of an {@link Aggregate}: a whole stream, or one subject in it. */
public final class AggregateId {
    // One of these two is null.
    final StreamId stream;
    final String streamName;

    /** Null for a whole stream. */
    final String subject;

    AggregateId(StreamId stream, String streamName, String subject) {
        this.stream = stream;
        this.streamName = streamName;
        this.subject = subject;
    }

    /**
     * Selects all events of a stream.
     *
     * @param stream the stream
     * @return the id
     */
    public static AggregateId ofStream(StreamId stream) {
        return new AggregateId(Objects.requireNonNull(stream, "stream"), null, null);
    }

    /**
     * Selects the events of one subject. Commands for different subjects do not conflict.
     *
     * @param stream the stream
     * @param subject the subject, which must not be null or empty
     * @return the id
     */
    public static AggregateId ofSubject(StreamId stream, String subject) {
        return ofStream(stream).withSubject(subject);
    }

    /**
     * Selects all events of a stream.
     *
     * @param stream the stream's name
     * @return the id
     */
    public static AggregateId ofStream(String stream) {
        return new AggregateId(null, Objects.requireNonNull(stream, "stream"), null);
    }

    /**
     * Selects the events of one subject. Commands for different subjects do not conflict.
     *
     * @param stream the stream's name
     * @param subject the subject, which must not be null or empty
     * @return the id
     */
    public static AggregateId ofSubject(String stream, String subject) {
        return ofStream(stream).withSubject(subject);
    }

    private AggregateId withSubject(String subject) {
        if (subject == null || subject.isEmpty()) {
            throw new InvalidArgumentException("subject is empty; use ofStream for a whole stream");
        }
        return new AggregateId(stream, streamName, subject);
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof AggregateId id
                && Objects.equals(stream, id.stream)
                && Objects.equals(streamName, id.streamName)
                && Objects.equals(subject, id.subject);
    }

    @Override
    public int hashCode() {
        return Objects.hash(stream, streamName, subject);
    }
}
