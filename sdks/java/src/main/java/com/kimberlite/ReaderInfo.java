package com.kimberlite;

import java.time.Duration;
import java.util.Arrays;

/**
 * Information about a named reader.
 *
 * @param name its name
 * @param principal whose it is
 * @param place where it continues
 * @param lagEvents the events from there on in the streams that it follows, of any type and subject
 * @param lag how long ago the first of them was committed; zero without any
 * @param active whether it has an owner
 */
public record ReaderInfo(
        String name, String principal, Place place, long lagEvents, Duration lag, boolean active) {
    private static final int NUMBERS = 7;

    /** Copies one reader of a list of the library. */
    static ReaderInfo copy(long list, int index) {
        long[] numbers = new long[NUMBERS];
        byte[] text = Native.namedReader(list, index, numbers);
        int nameEnd = (int) numbers[0];
        return new ReaderInfo(
                Text.of(Arrays.copyOf(text, nameEnd)),
                Text.of(Arrays.copyOfRange(text, nameEnd, text.length)),
                new Place(numbers[1], new StreamId(numbers[2]), numbers[3]),
                numbers[4],
                Duration.ofMillis(numbers[5]),
                numbers[6] != 0);
    }
}
