package com.kimberlite;

import java.io.ByteArrayOutputStream;
import java.nio.LongBuffer;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.Objects;

/**
 * The immutable options of an append or a transaction.
 *
 * <pre>{@code
 * client.append(visits, events, AppendOptions.DEFAULT.withExpectedOffset(7));
 * }</pre>
 */
public final class AppendOptions extends GeneratedAppendOptions {
    /** An unconditional append. */
    public static final AppendOptions DEFAULT =
            new AppendOptions(Abi.ANY_OFFSET, null, List.of(), null, UNSET, NO_STRINGS);

    private final long expectedOffset;
    private final AppendKey key;
    final List<SubjectCondition> conditions;
    private final RepeatReport report;

    private AppendOptions(
            long expectedOffset,
            AppendKey key,
            List<SubjectCondition> conditions,
            RepeatReport report,
            long[] packed,
            byte[][] strings) {
        super(packed, strings);
        this.expectedOffset = expectedOffset;
        this.key = key;
        this.conditions = conditions;
        this.report = report;
    }

    /**
     * Appends only if this is the stream's next offset, and otherwise fails with {@link
     * OffsetMismatchException}. In a transaction, use {@link StreamAppend#at} instead.
     *
     * @param expectedOffset the offset that the first event must get
     * @return a copy with this option
     */
    public AppendOptions withExpectedOffset(long expectedOffset) {
        return new AppendOptions(
                checkOffset(expectedOffset, "expectedOffset"),
                key,
                conditions,
                report,
                packed,
                strings);
    }

    /**
     * Retries a write whose outcome is unknown. Given the same events and options, the call returns
     * the outcome of the first attempt or appends the events now, but never twice.
     *
     * @param key the key from the exception, or one with a producer from {@link
     *     KimberliteClient#openProducer}
     * @return a copy with this option
     */
    public AppendOptions withKey(AppendKey key) {
        return new AppendOptions(
                expectedOffset,
                Objects.requireNonNull(key, "key"),
                conditions,
                report,
                packed,
                strings);
    }

    /**
     * Appends only if all conditions hold, and otherwise fails with {@link
     * OffsetMismatchException}.
     *
     * @param conditions the conditions, which are added to earlier ones
     * @return a copy with this option
     */
    public AppendOptions withConditions(SubjectCondition... conditions) {
        return withConditions(List.of(conditions));
    }

    /**
     * Appends only if all conditions hold, and otherwise fails with {@link
     * OffsetMismatchException}.
     *
     * @param conditions the conditions, which are added to earlier ones
     * @return a copy with this option
     */
    public AppendOptions withConditions(Collection<SubjectCondition> conditions) {
        List<SubjectCondition> all = new ArrayList<>(this.conditions);
        all.addAll(conditions);
        return new AppendOptions(expectedOffset, key, List.copyOf(all), report, packed, strings);
    }

    /**
     * Reports whether an {@linkplain #withIdempotent idempotent} write was a repeat.
     *
     * @param report a new report, which is filled before the call completes
     * @return a copy with this option
     */
    public AppendOptions withRepeatReport(RepeatReport report) {
        Objects.requireNonNull(report, "report");
        return new AppendOptions(expectedOffset, key, conditions, report, packed, strings);
    }

    /** Takes the {@code KMB_REPEAT_*} value of a successful write. */
    void report(long repeat) {
        if (report != null) {
            report.set(repeat);
        }
    }

    @Override
    AppendOptions withPacked(long[] changed) {
        return new AppendOptions(expectedOffset, key, conditions, report, changed, strings);
    }

    @Override
    AppendOptions withStrings(byte[][] changed) {
        return new AppendOptions(expectedOffset, key, conditions, report, packed, changed);
    }

    /** Rejects a negative offset, which the library would read as a very large one. */
    static long checkOffset(long offset, String name) {
        if (offset < 0) {
            throw new InvalidArgumentException(
                    name + " is " + offset + "; it must be 0, for an empty stream, or more");
        }
        return offset;
    }

    /**
     * The flags, the expected offset, the key, the counts of generated numbers and strings, those
     * numbers, those strings' lengths, and the stream, offset and subject length of each condition;
     * null for the defaults.
     */
    long[] numbers() {
        if (this == DEFAULT) {
            return null;
        }
        boolean expects = expectedOffset != Abi.ANY_OFFSET;
        int flags =
                (expects ? Abi.APPEND_EXPECT_OFFSET : 0) | (key == null ? 0 : Abi.APPEND_WITH_KEY);
        int count = packed.length - 1;
        LongBuffer numbers =
                LongBuffer.allocate(6 + count + strings.length + 3 * conditions.size());
        numbers.put(packed[0] | flags).put(expects ? expectedOffset : 0);
        numbers.put(key == null ? 0 : key.producerId()).put(key == null ? 0 : key.sequence());
        numbers.put(count).put(strings.length).put(packed, 1, count);
        for (byte[] string : strings) {
            numbers.put(string.length);
        }
        for (SubjectCondition condition : conditions) {
            numbers.put(condition.stream() == null ? 0 : condition.stream().value());
            numbers.put(condition.sinceOffset()).put(condition.utf8().length);
        }
        return numbers.array();
    }

    /** The strings and the conditions' subjects, concatenated; null if there are none. */
    @SuppressWarnings("ReferenceEquality") // NO_STRINGS is a sentinel.
    byte[] subjects() {
        if (strings == NO_STRINGS && conditions.isEmpty()) {
            return null;
        }
        ByteArrayOutputStream subjects = new ByteArrayOutputStream();
        for (byte[] string : strings) {
            subjects.writeBytes(string);
        }
        for (SubjectCondition condition : conditions) {
            subjects.writeBytes(condition.utf8());
        }
        return subjects.toByteArray();
    }

    /** The trace context is the first of the string options. */
    boolean hasTraceparent() {
        return strings[0].length > 0;
    }
}
