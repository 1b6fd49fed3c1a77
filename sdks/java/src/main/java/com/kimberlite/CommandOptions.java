package com.kimberlite;

import java.util.Objects;

/** The immutable options of {@link Aggregate#executeWith} and {@link AggregatePart#executeAll}. */
public final class CommandOptions {
    /** A command without a request id or metadata. */
    public static final CommandOptions DEFAULT = new CommandOptions(null, null, null, null);

    // Each is null if it is not set.
    final byte[] requestId;
    final byte[] fingerprint;
    final Long expectedVersion;
    private final String metadata;

    private CommandOptions(
            byte[] requestId, byte[] fingerprint, Long expectedVersion, String metadata) {
        this.requestId = requestId;
        this.fingerprint = fingerprint;
        this.expectedVersion = expectedVersion;
        this.metadata = metadata;
    }

    /**
     * Makes a command on one aggregate fail with {@link OffsetMismatchException} if its state has
     * changed. For several aggregates, see {@link AggregatePart#expectedVersion}.
     *
     * @param version the {@link Snapshot#version} that the state must still have
     * @return a copy with this option
     */
    public CommandOptions withExpectedVersion(long version) {
        return new CommandOptions(requestId, fingerprint, version, metadata);
    }

    /**
     * Makes the command safe to repeat: if the stream or subject has events of a command with this
     * id, nothing is appended.
     *
     * @param requestId 1 to {@value Limits#REQUEST_ID_BYTES} bytes of UTF-8
     * @return a copy with this option
     */
    public CommandOptions withRequestId(String requestId) {
        if (requestId.isEmpty()) {
            throw new InvalidArgumentException("requestId is empty");
        }
        byte[] utf8 = Text.utf8(requestId, "requestId");
        return new CommandOptions(utf8, fingerprint, expectedVersion, metadata);
    }

    /**
     * Makes a command with the same request id and other contents fail with {@link
     * EventIdConflictException}. It requires {@link #withRequestId}.
     *
     * @param fingerprint the contents of the request, such as its HTTP body
     * @return a copy with this option
     */
    public CommandOptions withFingerprint(byte[] fingerprint) {
        return new CommandOptions(requestId, fingerprint.clone(), expectedVersion, metadata);
    }

    /**
     * Sets the metadata of each event. For a subject, the library adds its own fields.
     *
     * @param metadata the text of a JSON object
     * @return a copy with this option
     */
    public CommandOptions withMetadata(String metadata) {
        Objects.requireNonNull(metadata, "metadata");
        return new CommandOptions(requestId, fingerprint, expectedVersion, metadata);
    }

    NewEvent applyTo(NewEvent event) {
        return metadata == null ? event : event.withMetadata(metadata);
    }
}
