package com.kimberlite;

/** The immutable options of {@code createStream}. */
public final class CreateStreamOptions {
    /** Accepts an existing stream whose name differs in case, and logs a warning. */
    public static final CreateStreamOptions DEFAULT = new CreateStreamOptions(false);

    private final boolean exactName;

    private CreateStreamOptions(boolean exactName) {
        this.exactName = exactName;
    }

    /**
     * Fails with {@link StreamExistsException} if an existing stream's name differs only in case.
     * Use this for names that contain case-sensitive ids.
     *
     * @param exactName whether the case must match
     * @return a copy with this option
     */
    public CreateStreamOptions withExactName(boolean exactName) {
        return new CreateStreamOptions(exactName);
    }

    int flags() {
        return exactName ? Abi.CREATE_EXACT_NAME : 0;
    }
}
