package com.kimberlite;

/**
 * Receives whether an idempotent write found its events already stored. Pass a new one to {@link
 * AppendOptions#withRepeatReport} for each write. It is separate from the result, so that the
 * result of a repeat equals the original.
 */
public final class RepeatReport {
    private static final long EMPTY = -1;

    private volatile long repeat = EMPTY;

    /** Creates an empty report. */
    public RepeatReport() {}

    /**
     * Whether the write was a repeat.
     *
     * @return false if it appended its events
     * @throws IllegalStateException if the write has not succeeded
     * @throws VersionMismatchException if the server did not report it
     */
    public boolean repeated() {
        long found = repeat;
        if (found == EMPTY) {
            throw new IllegalStateException("no write with this report has succeeded yet");
        }
        if (found == Abi.REPEAT_UNKNOWN) {
            throw new VersionMismatchException(
                    "the events are stored, but the server did not report a repeat status");
        }
        return found == Abi.REPEAT_YES;
    }

    void set(long repeat) {
        this.repeat = repeat;
    }
}
