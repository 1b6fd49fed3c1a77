package com.kimberlite;

import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.time.Instant;
import java.util.Optional;
import java.util.OptionalLong;

/** Converts the values of attributes for the library and back; an absent one has no bytes. */
final class AttributeValues {
    static final byte[] ABSENT = {};

    private static final Instant FIRST = Instant.EPOCH.plusNanos(Long.MIN_VALUE);
    private static final Instant LAST = Instant.EPOCH.plusNanos(Long.MAX_VALUE);
    private static final long NANOS = 1_000_000_000L;

    private AttributeValues() {}

    static byte[] ofText(String text, String name) {
        return text == null ? ABSENT : Text.utf8(text, name);
    }

    static byte[] ofTimeNs(long ns) {
        return ByteBuffer.allocate(Long.BYTES).order(ByteOrder.LITTLE_ENDIAN).putLong(ns).array();
    }

    static byte[] ofTime(Instant time) {
        if (time == null) {
            return ABSENT;
        }
        if (time.isBefore(FIRST) || time.isAfter(LAST)) {
            throw new InvalidArgumentException("time must lie between " + FIRST + " and " + LAST);
        }
        // In the first second the product overflows, and the sum undoes that.
        return ofTimeNs(time.getEpochSecond() * NANOS + time.getNano());
    }

    static Optional<String> text(byte[] value) {
        return value.length == 0 ? Optional.empty() : Optional.of(Text.of(value));
    }

    static OptionalLong timeNs(byte[] value) {
        return value.length == 0 ? OptionalLong.empty() : OptionalLong.of(ns(value));
    }

    static Optional<Instant> time(byte[] value) {
        return value.length == 0
                ? Optional.empty()
                : Optional.of(Instant.EPOCH.plusNanos(ns(value)));
    }

    private static long ns(byte[] value) {
        return ByteBuffer.wrap(value).order(ByteOrder.LITTLE_ENDIAN).getLong();
    }
}
