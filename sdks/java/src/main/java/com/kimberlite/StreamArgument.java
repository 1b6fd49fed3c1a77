package com.kimberlite;

import java.util.Objects;

/** The stream of a call: an id, or a name that the library resolves. */
final class StreamArgument {
    static final StreamArgument NONE = new StreamArgument(new StreamId(0));

    /** 0 for a name. */
    final long id;

    /** UTF-8; null for an id. */
    final byte[] name;

    StreamArgument(StreamId stream) {
        id = stream.value();
        name = null;
    }

    StreamArgument(String stream) {
        id = 0;
        name = Text.utf8(Objects.requireNonNull(stream, "stream"), "stream");
    }
}
