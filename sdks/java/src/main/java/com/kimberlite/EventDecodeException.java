package com.kimberlite;

import java.util.Optional;

/**
 * An event that an {@link EventCodec} cannot decode. It has the code INVALID_ARGUMENT, and omits
 * the parser's exception, which can contain event data.
 */
public final class EventDecodeException extends KimberliteException {
    private static final long serialVersionUID = 1L;
    private static final int CODE = new InvalidArgumentException("").code();

    /** The event's offset. */
    private final long offset;

    /** The event's type, or null. */
    private final String eventType;

    EventDecodeException(ErrorReason reason, Event event, long stream, String problem) {
        super(
                failure(reason, event, stream, problem),
                "INVALID_ARGUMENT",
                "An event cannot be decoded.");
        offset = event.offset();
        eventType = event.type().orElse(null);
    }

    private static Failure failure(ErrorReason reason, Event event, long stream, String problem) {
        String where = "type \"" + event.type().orElse("") + "\" at offset " + event.offset();
        return new Failure(CODE, 0, 0, 0, 0, 0, stream, reason, where + ": " + problem);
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
