package com.kimberlite;

/**
 * Thrown by a worker's handler or error callback if no retry can succeed. The event is parked at
 * once. In a batch, the events are first delivered one by one. A removal notice is never parked.
 */
public final class ParkEventException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    /** Creates the signal without a cause. */
    public ParkEventException() {}

    /**
     * Creates the signal with a message.
     *
     * @param message the message, which the database does not store
     */
    public ParkEventException(String message) {
        super(message);
    }

    /**
     * Creates the signal for an error.
     *
     * @param cause the error, of which the database stores only the class name
     */
    public ParkEventException(Throwable cause) {
        super(cause);
    }
}
