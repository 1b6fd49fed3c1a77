package com.kimberlite;

import java.time.Duration;
import java.util.Optional;

/**
 * An error that Kimberlite reports.
 *
 * <p>Each kind of error has its own subclass, such as {@link StreamNotFoundException}. The {@link
 * #detail()} names the field or limit that was wrong and says what to do; it never contains a
 * token, event data or a parameter's value.
 */
public abstract class KimberliteException extends RuntimeException {
    private static final long serialVersionUID = 1L;

    /** The error's name, the same in every language. */
    private final String errorName;

    /** What the library reported. */
    private final Failure failure;

    KimberliteException(Failure failure, String errorName, String meaning) {
        super(
                String.format(
                                "%s (%d): %s %s",
                                errorName, failure.code(), meaning, failure.detail())
                        .stripTrailing());
        this.errorName = errorName;
        this.failure = failure;
    }

    /**
     * The error's number, the same in every language.
     *
     * @return the number
     */
    public int code() {
        return failure.code();
    }

    /**
     * The error's name, such as {@code STREAM_NOT_FOUND}, the same in every language.
     *
     * @return the name
     */
    public String errorName() {
        return errorName;
    }

    /**
     * The page with the error's causes and remedies.
     *
     * @return its address
     */
    public String helpUrl() {
        return Abi.ERROR_PAGES + errorName + ".html";
    }

    /**
     * Which field or limit was wrong, and how.
     *
     * @return the detail; may be empty
     */
    public String detail() {
        return failure.detail();
    }

    /**
     * Whether a new call may succeed later, without the risk of doing anything twice.
     *
     * @return whether to try again
     */
    public boolean retryable() {
        return (failure.flags() & Abi.DETAIL_RETRYABLE) != 0;
    }

    /**
     * The cause, where the error has several. Use it instead of matching the detail.
     *
     * @return the reason; otherwise {@link ErrorReason#UNSPECIFIED}
     */
    public ErrorReason reason() {
        return failure.reason();
    }

    /**
     * How long to wait before trying again, if the error is retryable.
     *
     * @return the delay; zero if there is no recommendation
     */
    public Duration retryAfter() {
        return Duration.ofMillis(failure.retryAfterMs());
    }

    /**
     * Depending on the error, the actual next offset, the byte offset in the statement, or the
     * limit.
     *
     * @return the number; otherwise 0
     */
    public long value() {
        return failure.value();
    }

    /**
     * The stream on which a write conflicted, or whose event cannot be decoded.
     *
     * @return the stream of an {@link OffsetMismatchException} or {@link EventIdConflictException},
     *     and of an {@link EventDecodeException} if it is known; empty for every other error
     */
    public Optional<StreamId> streamId() {
        return failure.streamId() == 0
                ? Optional.empty()
                : Optional.of(new StreamId(failure.streamId()));
    }

    /**
     * If an append was sent and its outcome is unknown, the key with which to retry it.
     *
     * @return the key for {@link AppendOptions#withKey}; empty for every other error
     */
    public Optional<AppendKey> appendKey() {
        if ((failure.flags() & Abi.DETAIL_OUTCOME_UNKNOWN) == 0) {
            return Optional.empty();
        }
        return Optional.of(new AppendKey(failure.keyProducerId(), failure.keySequence()));
    }
}
