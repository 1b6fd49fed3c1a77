package com.kimberlite;

/** The immutable options of {@code createStream}. */
public final class CreateStreamOptions {
    /** The default options. */
    public static final CreateStreamOptions DEFAULT = new CreateStreamOptions(false);

    private final boolean exactName;

    private CreateStreamOptions(boolean exactName) {
        this.exactName = exactName;
    }

    /**
     * Checks the case of an existing stream's name on a server of 0.1.1 too. Later databases always
     * reject another case with {@link StreamExistsException}.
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
