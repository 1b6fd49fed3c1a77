package com.kimberlite;

import java.util.Optional;
import java.util.concurrent.TimeoutException;

/** The exception with which {@code orTimeout} fails the future of an append or a transaction. */
public final class AppendTimeoutException extends TimeoutException {
    private static final long serialVersionUID = 1L;

    AppendTimeoutException(CallCancelledException cause) {
        super(
                cause.appendKey().isPresent()
                        ? "The write timed out and may have committed. Retry with its appendKey()."
                        : "The write timed out before it was sent.");
        initCause(cause);
    }

    /**
     * The key with which the write can be retried exactly once.
     *
     * @return the key for {@link AppendOptions#withKey}; empty if this attempt was not sent
     */
    public Optional<AppendKey> appendKey() {
        return ((KimberliteException) getCause()).appendKey();
    }
}
