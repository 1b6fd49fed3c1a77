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
public final class AppendOptions {
    /** An unconditional append. */
    public static final AppendOptions DEFAULT =
            new AppendOptions(Abi.ANY_OFFSET, null, false, List.of());

    private final long expectedOffset;
    private final AppendKey key;
    private final boolean idempotent;
    private final List<SubjectCondition> conditions;

    private AppendOptions(
            long expectedOffset,
            AppendKey key,
            boolean idempotent,
            List<SubjectCondition> conditions) {
        this.expectedOffset = expectedOffset;
        this.key = key;
        this.idempotent = idempotent;
        this.conditions = conditions;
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
                checkOffset(expectedOffset, "expectedOffset"), key, idempotent, conditions);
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
                expectedOffset, Objects.requireNonNull(key, "key"), idempotent, conditions);
    }

    /**
     * Deduplicates by {@linkplain NewEvent#withEventId event id}, which every event must have.
     * Within the database's deduplication window, a repeat returns the first result, even in
     * another process. The same id with other content fails with {@link EventIdConflictException}.
     *
     * @param idempotent whether to deduplicate
     * @return a copy with this option
     */
    public AppendOptions withIdempotent(boolean idempotent) {
        return new AppendOptions(expectedOffset, key, idempotent, conditions);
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
        return new AppendOptions(expectedOffset, key, idempotent, List.copyOf(all));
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
     * The flags, the expected offset and the key, then the stream, offset and subject length of
     * each condition; null for the defaults.
     */
    long[] numbers() {
        boolean expects = expectedOffset != Abi.ANY_OFFSET;
        int flags =
                (expects ? Abi.APPEND_EXPECT_OFFSET : 0)
                        | (idempotent ? Abi.APPEND_IDEMPOTENT : 0)
                        | (key == null ? 0 : Abi.APPEND_WITH_KEY);
        if (flags == 0 && conditions.isEmpty()) {
            return null;
        }
        LongBuffer numbers = LongBuffer.allocate(4 + 3 * conditions.size());
        numbers.put(flags).put(expects ? expectedOffset : 0);
        numbers.put(key == null ? 0 : key.producerId()).put(key == null ? 0 : key.sequence());
        for (SubjectCondition condition : conditions) {
            numbers.put(condition.stream() == null ? 0 : condition.stream().value());
            numbers.put(condition.sinceOffset()).put(condition.utf8().length);
        }
        return numbers.array();
    }

    /** The subjects of the conditions, concatenated; null if there are none. */
    byte[] subjects() {
        if (conditions.isEmpty()) {
            return null;
        }
        ByteArrayOutputStream subjects = new ByteArrayOutputStream();
        for (SubjectCondition condition : conditions) {
            subjects.writeBytes(condition.utf8());
        }
        return subjects.toByteArray();
    }

    /** Returns null if there is none. */
    AppendKey key() {
        return key;
    }
}
