package com.kimberlite;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.fasterxml.jackson.annotation.JsonValue;

import java.io.ByteArrayOutputStream;
import java.nio.ByteBuffer;
import java.nio.IntBuffer;
import java.nio.LongBuffer;
import java.nio.charset.CharacterCodingException;
import java.time.Instant;
import java.util.Base64;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;

/**
 * One event of a stream.
 *
 * <p>Its data is part of the {@link Page} that it was read with, which it keeps in memory: {@link
 * #data()} copies the data, {@link #buffer()} does not. Its attributes are decoded on each access.
 */
public final class Event {
    private final PageValues page;
    private final int start;
    private final int end;
    private final int index;
    private final long timestampNs;

    Event(PageValues page, int start, int end, int index, long timestampNs) {
        this.page = page;
        this.start = start;
        this.end = end;
        this.index = index;
        this.timestampNs = timestampNs;
    }

    /**
     * Creates an event as a read would return it, to test a handler without a database.
     *
     * @param event its data and attributes
     * @param offset its offset
     * @param timestampNs its commit time, in nanoseconds since the Unix epoch
     * @return an event without an {@linkplain #hasOrigin origin}
     */
    public static Event recorded(NewEvent event, long offset, long timestampNs) {
        return create(event, null, offset, timestampNs);
    }

    /**
     * Creates an event as a follower or a worker would receive it, with stream id 1 and position 1.
     *
     * @param event its data and attributes
     * @param stream the name of its stream
     * @param offset its offset
     * @param timestampNs its commit time, in nanoseconds since the Unix epoch
     * @return the event
     */
    public static Event recorded(NewEvent event, String stream, long offset, long timestampNs) {
        return create(event, new Origins(stream, offset), offset, timestampNs);
    }

    private static Event create(NewEvent event, Origins origins, long offset, long timestampNs) {
        ByteArrayOutputStream values = new ByteArrayOutputStream();
        IntBuffer ends = IntBuffer.allocate(Integer.bitCount(event.attributes()));
        for (int rest = event.attributes(); rest != 0; rest &= rest - 1) {
            values.writeBytes(event.value(Integer.numberOfTrailingZeros(rest)));
            ends.put(values.size());
        }
        ByteBuffer data = ByteBuffer.wrap(event.sharedData());
        ByteBuffer columns = ByteBuffer.wrap(values.toByteArray());
        PageValues page = new PageValues(data, offset, origins, event.attributes(), columns, ends);
        return new Event(page, 0, data.limit(), 0, timestampNs);
    }

    /**
     * Its offset in the stream, counted from 0 without gaps.
     *
     * @return the offset
     */
    public long offset() {
        return page.offset(index);
    }

    /**
     * Its bytes.
     *
     * @return a copy of the bytes
     */
    public byte[] data() {
        byte[] copy = new byte[size()];
        page.data.get(start, copy);
        return copy;
    }

    /**
     * Its bytes as text.
     *
     * @return the text; invalid UTF-8 is replaced with U+FFFD
     */
    public String text() {
        return new String(data(), UTF_8);
    }

    /**
     * Its bytes, without copying them.
     *
     * @return a read-only view
     */
    public ByteBuffer buffer() {
        return page.data.slice(start, size());
    }

    /**
     * The number of its bytes.
     *
     * @return the number of bytes
     */
    public int size() {
        return end - start;
    }

    /**
     * When it was committed.
     *
     * @return the time
     */
    public Instant timestamp() {
        return Times.instant(timestampNs);
    }

    /**
     * When it was committed, in nanoseconds since the Unix epoch.
     *
     * @return the time
     */
    public long timestampNs() {
        return timestampNs;
    }

    /**
     * What has happened, such as {@code visit.created}.
     *
     * @return the type, if it has one
     */
    public Optional<String> type() {
        return AttributeValues.text(value(Abi.ATTRIBUTE_TYPE));
    }

    /**
     * Whom or what it is about, such as {@code patient/7}.
     *
     * @return the subject, if it has one
     */
    public Optional<String> subject() {
        return AttributeValues.text(value(Abi.ATTRIBUTE_SUBJECT));
    }

    /**
     * The writer's id for it.
     *
     * @return the id, if it has one
     */
    public Optional<String> eventId() {
        return AttributeValues.text(value(Abi.ATTRIBUTE_EVENT_ID));
    }

    /**
     * When it happened, according to its writer.
     *
     * @return the time, if it has one
     */
    public Optional<Instant> time() {
        return AttributeValues.time(value(Abi.ATTRIBUTE_TIME));
    }

    /**
     * When it happened, in nanoseconds since the Unix epoch; negative before 1970.
     *
     * @return the time, if it has one
     */
    public OptionalLong timeNs() {
        return AttributeValues.timeNs(value(Abi.ATTRIBUTE_TIME));
    }

    /**
     * Its metadata, exactly as it was given.
     *
     * @return the text of a JSON object, if it has one
     */
    public Optional<String> metadata() {
        return AttributeValues.text(value(Abi.ATTRIBUTE_METADATA));
    }

    /**
     * Whether it says where it is and who wrote it, as the events of filters, followers and named
     * readers do.
     *
     * @return false for an event of a read or subscription without a filter
     */
    public boolean hasOrigin() {
        return page.origins != null;
    }

    /**
     * The id of its stream.
     *
     * @return the id
     * @throws InvalidArgumentException if it {@linkplain #hasOrigin has no origin}
     */
    public StreamId streamId() {
        return origins().source(index).streamId();
    }

    /**
     * Its stream id, offset and commit time in nanoseconds, separated by hyphens. No other event
     * has this identity, even after a restore or in a recreated stream.
     *
     * @return a key with which a handler can detect a repeated delivery
     * @throws InvalidArgumentException if it {@linkplain #hasOrigin has no origin}
     */
    public String identity() {
        return Long.toUnsignedString(streamId().value()) + "-" + offset() + "-" + timestampNs;
    }

    /**
     * The name of its stream.
     *
     * @return the name
     * @throws InvalidArgumentException if it {@linkplain #hasOrigin has no origin}
     */
    public String stream() {
        return origins().source(index).stream();
    }

    /**
     * The position of its append or transaction.
     *
     * @return the position
     * @throws InvalidArgumentException if it {@linkplain #hasOrigin has no origin}
     */
    public long position() {
        return origins().position(index);
    }

    /**
     * The place right after it, to commit or to follow from.
     *
     * @return the place
     * @throws InvalidArgumentException if it {@linkplain #hasOrigin has no origin}
     */
    public Place nextPlace() {
        return new Place(position(), streamId(), offset() + 1);
    }

    /**
     * Whether this is the last event that its subscription delivers of an append or transaction.
     *
     * @return false if more events of the same transaction follow
     * @throws InvalidArgumentException if the event comes from a read
     */
    public boolean endsTransaction() {
        LongBuffer timestamps = page.deliveredTimestamps;
        if (timestamps == null) {
            throw new InvalidArgumentException(
                    "this event comes from a read, which may end inside a transaction; subscribe"
                            + " or follow instead");
        }
        if (page.isDeliveredSingly || index + 1 == timestamps.limit()) {
            return true;
        }
        return hasOrigin()
                ? page.origins.position(index + 1) != position()
                : timestamps.get(index + 1) != timestampNs;
    }

    /**
     * The principal of the token with which it was written.
     *
     * @return the principal, if it was recorded and the event {@linkplain #hasOrigin has an origin}
     */
    public Optional<String> writtenBy() {
        return source().flatMap(Origins.Source::writtenBy);
    }

    /**
     * The person for whom it was written, as its writer claims.
     *
     * @return the person, if one was named and the event {@linkplain #hasOrigin has an origin}
     */
    public Optional<String> actingFor() {
        return source().flatMap(Origins.Source::actingFor);
    }

    /**
     * Why it was written, as its writer claims.
     *
     * @return the purpose, if one was named and the event {@linkplain #hasOrigin has an origin}
     */
    public Optional<String> purpose() {
        return source().flatMap(Origins.Source::purpose);
    }

    private Optional<Origins.Source> source() {
        return hasOrigin() ? Optional.of(page.origins.source(index)) : Optional.empty();
    }

    private Origins origins() {
        if (!hasOrigin()) {
            throw new InvalidArgumentException(
                    "this event was read without a filter, so it has no stream and position; read"
                            + " it with EventFilter.ALL, or follow");
        }
        return page.origins;
    }

    private byte[] value(int attribute) {
        return page.value(attribute, index);
    }

    /**
     * Copies its data and attributes, to append them elsewhere or to keep them without their page.
     *
     * @return the copy
     */
    public NewEvent toNewEvent() {
        return NewEvent.owning(data(), this::value);
    }

    /**
     * The event as a CloudEvent 1.0. A missing id is derived from its offset and commit time; the
     * default type is {@code kimberlite.event}.
     *
     * @param source a URI for the stream, such as {@code /clinic/visits}; a {@code source} in the
     *     event's metadata takes precedence
     * @return one line of JSON
     */
    public String toCloudEvent(String source) {
        byte[] uri = Text.utf8(source, "source");
        Batch batch = Batch.ofEvents(List.of(toNewEvent()));
        long lines =
                Native.toCloudEvents(
                        batch.data, batch.lengths, batch.attributes, offset(), timestampNs, uri);
        return Page.take(lines).get(0).text();
    }

    /**
     * The event as a map for JSON, which Jackson uses automatically: {@code offset}, {@code
     * timestamp} as text in UTC, and {@code data} as text, or {@code data_base64} if it is not
     * UTF-8. The attributes that it has are {@code type}, {@code subject}, {@code event_id}, {@code
     * time} and {@code metadata}, all as text. With an origin it also has {@code stream_id}, {@code
     * stream} and {@code position}, and where known {@code written_by}, {@code acting_for} and
     * {@code purpose}.
     *
     * @return a new map
     */
    @JsonValue
    public Map<String, Object> toMap() {
        Map<String, Object> map = new LinkedHashMap<>();
        map.put("offset", offset());
        if (hasOrigin()) {
            map.put("stream_id", streamId().value());
            map.put("stream", stream());
            map.put("position", position());
            writtenBy().ifPresent(principal -> map.put("written_by", principal));
            actingFor().ifPresent(user -> map.put("acting_for", user));
            purpose().ifPresent(purpose -> map.put("purpose", purpose));
        }
        map.put("timestamp", Times.iso(timestamp()));
        type().ifPresent(type -> map.put("type", type));
        subject().ifPresent(subject -> map.put("subject", subject));
        eventId().ifPresent(id -> map.put("event_id", id));
        time().ifPresent(time -> map.put("time", Times.iso(time)));
        metadata().ifPresent(json -> map.put("metadata", json));
        try {
            map.put("data", UTF_8.newDecoder().decode(buffer()).toString());
        } catch (CharacterCodingException e) {
            map.put("data_base64", Base64.getEncoder().encodeToString(data()));
        }
        return map;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof Event event
                && offset() == event.offset()
                && source().equals(event.source())
                && timestampNs == event.timestampNs
                && sameContent(event);
    }

    private boolean sameContent(Event other) {
        if (page.hasAttributes() || other.page.hasAttributes()) {
            return toNewEvent().equals(other.toNewEvent());
        }
        return buffer().equals(other.buffer());
    }

    @Override
    public int hashCode() {
        return Long.hashCode(offset()) * 31 + Long.hashCode(timestampNs);
    }

    /** Leaves out data and attributes, because the text may end up in a log. */
    @Override
    public String toString() {
        return String.format("Event[offset=%s, %d bytes]", Long.toUnsignedString(offset()), size());
    }
}
