package com.kimberlite;

/**
 * Thrown by a worker's handler or error callback to report an outage. The event is retried after
 * the backoff, and the failure does not count toward {@link ConsumeOptions#withMaxAttempts}.
 */
public final class RetryLaterException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    /** Creates the signal without a cause. */
    public RetryLaterException() {}

    /**
     * Creates the signal with a message.
     *
     * @param message the message, which the database does not store
     */
    public RetryLaterException(String message) {
        super(message);
    }

    /**
     * Creates the signal for an error.
     *
     * @param cause the error, of which the database stores only the class name
     */
    public RetryLaterException(Throwable cause) {
        super(cause);
    }
}
