package com.kimberlite;

/**
 * An event of a batch with its value; see {@link EventCodec#batchHandler}.
 *
 * @param <E> the type of the value
 * @param value the decoded value
 * @param event the event
 */
public record DecodedEvent<E>(E value, Event event) {
    /** Omits the value, because the text may end up in a log. */
    @Override
    public String toString() {
        return "DecodedEvent[" + event + "]";
    }
}
