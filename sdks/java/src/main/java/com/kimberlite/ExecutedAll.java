package com.kimberlite;

/** The result of {@link AggregatePart#executeAll}. */
public final class ExecutedAll {
    private final long commitPosition;
    private final boolean repeated;

    ExecutedAll(long commitPosition, boolean repeated) {
        this.commitPosition = commitPosition;
        this.repeated = repeated;
    }

    /**
     * Returns the position of the command's events, for {@link KimberliteClient#waitForReader}.
     *
     * @return the position; without events, that of the command's read
     */
    public long commitPosition() {
        return commitPosition;
    }

    /**
     * Returns whether an earlier command had the request id.
     *
     * @return true if nothing was appended for that reason
     */
    public boolean repeated() {
        return repeated;
    }
}
