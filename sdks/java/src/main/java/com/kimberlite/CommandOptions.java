package com.kimberlite;

import java.util.Objects;

/** The immutable options of {@link Aggregate#executeWith} and {@link AggregatePart#executeAll}. */
public final class CommandOptions {
    /** A command without a request id or metadata. */
    public static final CommandOptions DEFAULT =
            new CommandOptions(AppendOptions.DEFAULT, "", false, null);

    final AppendOptions append;

    /** Empty if there is none. */
    final String requestId;

    final boolean hasExpectedVersion;

    /** Null if there is none. */
    private final String metadata;

    private CommandOptions(
            AppendOptions append, String requestId, boolean hasExpectedVersion, String metadata) {
        this.append = append;
        this.requestId = requestId;
        this.hasExpectedVersion = hasExpectedVersion;
        this.metadata = metadata;
    }

    /**
     * Makes a command on one aggregate fail with {@link OffsetMismatchException} if its state has
     * changed.
     *
     * @param version the {@link Snapshot#version} that the state must still have
     * @return a copy with this option
     */
    public CommandOptions withExpectedVersion(long version) {
        return new CommandOptions(append.withExpectedOffset(version), requestId, true, metadata);
    }

    /**
     * Makes the command safe to repeat: if the stream or subject has events of a command with this
     * id, nothing is decided or appended.
     *
     * @param requestId 1 to {@value Limits#REQUEST_ID_BYTES} bytes of UTF-8
     * @return a copy with this option
     */
    public CommandOptions withRequestId(String requestId) {
        // The library would take an empty id for none, and apply a repeated command twice.
        if (requestId.isEmpty()) {
            throw new InvalidArgumentException("requestId is empty");
        }
        return new CommandOptions(
                append.withRequestId(requestId), requestId, hasExpectedVersion, metadata);
    }

    /**
     * Sets the metadata of each event. For a subject, the library adds its own fields.
     *
     * @param metadata the text of a JSON object
     * @return a copy with this option
     */
    public CommandOptions withMetadata(String metadata) {
        Objects.requireNonNull(metadata, "metadata");
        return new CommandOptions(append, requestId, hasExpectedVersion, metadata);
    }

    NewEvent applyTo(NewEvent event) {
        return metadata == null ? event : event.withMetadata(metadata);
    }
}
