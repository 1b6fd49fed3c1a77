package com.kimberlite;

import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.function.IntFunction;

/**
 * An event to append: its data, and any of the attributes type, subject, id, time and metadata.
 *
 * <pre>{@code
 * client.append(visits, NewEvent.of(json).withType("visit.created").withSubject("patient/7"));
 * }</pre>
 *
 * <p>It is immutable. The append checks the attributes' lengths and contents.
 */
public final class NewEvent {
    private static final byte[][] NO_ATTRIBUTES = new byte[Abi.ATTRIBUTE_METADATA + 1][];

    static {
        Arrays.fill(NO_ATTRIBUTES, AttributeValues.ABSENT);
    }

    private final byte[] data;

    /** The encoded value of each attribute, by its number. Events share these arrays. */
    private final byte[][] values;

    // Computed once, so that packing a batch reads each value only once.
    private final int attributes;
    private final long packedBytes;

    private NewEvent(byte[] data, byte[][] values) {
        this.data = data;
        this.values = values;
        int set = 0;
        long bytes = data.length;
        for (int attribute = 0; attribute < values.length; attribute++) {
            set |= values[attribute].length == 0 ? 0 : 1 << attribute;
            bytes += values[attribute].length;
        }
        attributes = set;
        packedBytes = bytes;
    }

    /** Makes an event of arrays that nobody else changes. */
    static NewEvent owning(byte[] data, IntFunction<byte[]> value) {
        byte[][] values = NO_ATTRIBUTES.clone();
        Arrays.setAll(values, value);
        return new NewEvent(data, values);
    }

    /**
     * An event of bytes, without attributes.
     *
     * @param data its data, which is copied
     * @return the event
     */
    public static NewEvent of(byte[] data) {
        return new NewEvent(data.clone(), NO_ATTRIBUTES);
    }

    /**
     * An event of text, without attributes.
     *
     * @param text its data, which is stored as UTF-8
     * @return the event
     */
    public static NewEvent of(String text) {
        return new NewEvent(Text.utf8(text, "text"), NO_ATTRIBUTES);
    }

    /**
     * Parses CloudEvents 1.0. Members other than the data, type, subject, id and time become
     * metadata.
     *
     * @param json one CloudEvent in JSON, or an array of them
     * @return the events, in order
     * @throws InvalidArgumentException with the event and the member that is wrong
     */
    public static List<NewEvent> fromCloudEvents(String json) {
        byte[] text = Text.utf8(json, "json");
        NativeLibrary.load();
        return Page.take(Native.fromCloudEvents(text)).stream().map(Event::toNewEvent).toList();
    }

    /**
     * The same event with a type: what has happened, such as {@code visit.created}.
     *
     * @param type at most 255 bytes of UTF-8, without control characters; null or empty for none
     * @return a new event
     */
    public NewEvent withType(String type) {
        return with(Abi.ATTRIBUTE_TYPE, AttributeValues.ofText(type, "type"));
    }

    /**
     * The same event with a subject: whom or what it is about. Use a pseudonym such as {@code
     * patient/7}, never a name.
     *
     * @param subject at most 255 bytes of UTF-8, without control characters; null or empty for none
     * @return a new event
     */
    public NewEvent withSubject(String subject) {
        return with(Abi.ATTRIBUTE_SUBJECT, AttributeValues.ofText(subject, "subject"));
    }

    /**
     * The same event with the writer's id for it.
     *
     * @param eventId at most 255 bytes of UTF-8, without control characters; null or empty for none
     * @return a new event
     */
    public NewEvent withEventId(String eventId) {
        return with(Abi.ATTRIBUTE_EVENT_ID, AttributeValues.ofText(eventId, "eventId"));
    }

    /**
     * The same event with the time when it happened.
     *
     * @param time from September 1677 to April 2262; null for none
     * @return a new event
     * @throws InvalidArgumentException if the time is outside that range
     */
    public NewEvent withTime(Instant time) {
        return with(Abi.ATTRIBUTE_TIME, AttributeValues.ofTime(time));
    }

    /**
     * The same event with the time when it happened.
     *
     * @param timeNs nanoseconds since the Unix epoch; negative before 1970
     * @return a new event
     */
    public NewEvent withTimeNs(long timeNs) {
        return with(Abi.ATTRIBUTE_TIME, AttributeValues.ofTimeNs(timeNs));
    }

    /**
     * The same event with metadata, such as a trace context.
     *
     * @param metadata the text of a JSON object, at most 16 KiB; null or empty for none
     * @return a new event
     */
    public NewEvent withMetadata(String metadata) {
        return with(Abi.ATTRIBUTE_METADATA, AttributeValues.ofText(metadata, "metadata"));
    }

    private NewEvent with(int attribute, byte[] value) {
        byte[][] changed = values.clone();
        changed[attribute] = value;
        return new NewEvent(data, changed);
    }

    /**
     * Its bytes.
     *
     * @return a copy of the bytes
     */
    public byte[] data() {
        return data.clone();
    }

    /**
     * Its bytes as text.
     *
     * @return the text; invalid UTF-8 is replaced with U+FFFD
     */
    public String text() {
        return Text.of(data);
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

    byte[] sharedData() {
        return data;
    }

    byte[] value(int attribute) {
        return values[attribute];
    }

    /** The set of the attributes that it has. */
    int attributes() {
        return attributes;
    }

    /** The size of its data and attributes. */
    long packedBytes() {
        return packedBytes;
    }

    @Override
    public boolean equals(Object other) {
        return other instanceof NewEvent event
                && Arrays.equals(data, event.data)
                && Arrays.deepEquals(values, event.values);
    }

    @Override
    public int hashCode() {
        return Arrays.hashCode(data) * 31 + Arrays.deepHashCode(values);
    }

    /** Leaves out data and attributes, because the text may end up in a log. */
    @Override
    public String toString() {
        return "NewEvent[" + data.length + " bytes]";
    }
}
