package com.kimberlite;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.util.Optional;

/** Where the events of a page are and who wrote them. Only filters and followers give that. */
final class Origins {
    /** A stream and a writer, which many events share. */
    record Source(
            StreamId streamId,
            String stream,
            Optional<String> writtenBy,
            Optional<String> actingFor,
            Optional<String> purpose) {}

    private static final int TEXTS_OF_A_SOURCE = 4;

    private final long[] offsets;
    private final long[] positions;
    private final int[] sourceNumbers;
    private final Source[] sources;

    /** The origin of one event in a test. */
    Origins(String stream, long offset) {
        Optional<String> none = Optional.empty();
        offsets = new long[] {offset};
        positions = new long[] {1};
        sourceNumbers = new int[1];
        sources = new Source[] {new Source(new StreamId(1), stream, none, none, none)};
    }

    /** Copies the origins of a page of the library. */
    Origins(long page, int count, int sourceCount, int textBytes) {
        offsets = new long[count];
        positions = new long[count];
        sourceNumbers = new int[count];
        sources = new Source[sourceCount];
        long[] ids = new long[sourceCount];
        byte[] text = new byte[textBytes];
        int[] ends = new int[sourceCount * TEXTS_OF_A_SOURCE];
        Failure.check(Native.pageOrigins(page, offsets, positions, sourceNumbers, ids, text, ends));
        for (int i = 0; i < sourceCount; i++) {
            int at = i * TEXTS_OF_A_SOURCE;
            sources[i] =
                    new Source(
                            new StreamId(ids[i]),
                            text(text, ends, at).orElse(""),
                            text(text, ends, at + 1),
                            text(text, ends, at + 2),
                            text(text, ends, at + 3));
        }
    }

    private static Optional<String> text(byte[] text, int[] ends, int at) {
        int start = at == 0 ? 0 : ends[at - 1];
        return start == ends[at]
                ? Optional.empty()
                : Optional.of(new String(text, start, ends[at] - start, UTF_8));
    }

    long offset(int index) {
        return offsets[index];
    }

    long position(int index) {
        return positions[index];
    }

    Source source(int index) {
        return sources[sourceNumbers[index]];
    }
}
