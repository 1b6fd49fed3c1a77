package com.kimberlite;

import java.util.Optional;

/**
 * An event that an {@link EventCodec} cannot decode. It has the code INVALID_ARGUMENT, and omits
 * the parser's exception, which can contain event data.
 */
public final class EventDecodeException extends KimberliteException {
    private static final long serialVersionUID = 1L;
    private static final int CODE = new InvalidArgumentException("").code();

    /** Why an event cannot be decoded. */
    public enum Reason {
        /** The codec does not list the event's type. */
        UNKNOWN_TYPE,
        /** The data does not match its class, or an upcaster failed. */
        INVALID_DATA
    }

    /** Why the event cannot be decoded. */
    private final Reason reason;

    /** The event's offset. */
    private final long offset;

    /** The event's type, or null. */
    private final String eventType;

    EventDecodeException(Reason reason, Event event, long stream, String problem) {
        super(failure(event, stream, problem), "INVALID_ARGUMENT", "An event cannot be decoded.");
        this.reason = reason;
        offset = event.offset();
        eventType = event.type().orElse(null);
    }

    private static Failure failure(Event event, long stream, String problem) {
        String where = "type \"" + event.type().orElse("") + "\" at offset " + event.offset();
        return new Failure(CODE, 0, 0, 0, 0, 0, stream, where + ": " + problem);
    }

    /** {@return why the event cannot be decoded} */
    public Reason reason() {
        return reason;
    }

    /** {@return the event's offset} */
    public long offset() {
        return offset;
    }

    /** {@return the event's type, if it has one} */
    public Optional<String> eventType() {
        return Optional.ofNullable(eventType);
    }
}
