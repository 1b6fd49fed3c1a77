package com.kimberlite;

import java.util.Objects;

/** The immutable options of {@link Aggregate#executeWith}. */
public final class CommandOptions {
    /** A command without a request id or metadata. */
    public static final CommandOptions DEFAULT = new CommandOptions(AppendOptions.DEFAULT, null);

    final AppendOptions append;

    /** Null if there is none. */
    private final String metadata;

    private CommandOptions(AppendOptions append, String metadata) {
        this.append = append;
        this.metadata = metadata;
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
        return new CommandOptions(append.withRequestId(requestId), metadata);
    }

    /**
     * Sets the metadata of each event. For a subject, the library adds its own fields.
     *
     * @param metadata the text of a JSON object
     * @return a copy with this option
     */
    public CommandOptions withMetadata(String metadata) {
        return new CommandOptions(append, Objects.requireNonNull(metadata, "metadata"));
    }

    NewEvent applyTo(NewEvent event) {
        return metadata == null ? event : event.withMetadata(metadata);
    }
}
