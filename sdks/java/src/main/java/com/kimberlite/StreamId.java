package com.kimberlite;

/**
 * A stream's id.
 *
 * @param value the number; unsigned
 */
public record StreamId(long value) {
    /**
     * Parses the result of {@link #toString}. Jackson uses this for the keys of maps.
     *
     * @param text an unsigned decimal number
     * @return the id
     */
    public static StreamId valueOf(String text) {
        return new StreamId(Long.parseUnsignedLong(text));
    }

    @Override
    public String toString() {
        return Long.toUnsignedString(value);
    }
}
