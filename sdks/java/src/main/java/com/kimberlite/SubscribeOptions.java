package com.kimberlite;

import java.util.Objects;
import java.util.function.Consumer;

/**
 * The immutable options of {@code subscribe}, {@code follow} and {@code reader}.
 *
 * <pre>{@code
 * client.follow(SubscribeOptions.DEFAULT.withFrom(Place.NOW).withOnState(System.out::println))
 * }</pre>
 */
public final class SubscribeOptions {
    /** Delivers all events from the start. */
    public static final SubscribeOptions DEFAULT =
            new SubscribeOptions(0, null, PackedFilter.NONE, state -> {}, false);

    private final long fromOffset;
    private final Place from;
    private final PackedFilter filter;
    private final Consumer<? super SubscriptionState> onState;
    private final boolean skipExpired;

    private SubscribeOptions(
            long fromOffset,
            Place from,
            PackedFilter filter,
            Consumer<? super SubscriptionState> onState,
            boolean skipExpired) {
        this.fromOffset = fromOffset;
        this.from = from;
        this.filter = filter;
        this.onState = onState;
        this.skipExpired = skipExpired;
    }

    /**
     * Sets where {@code subscribe} starts. Default: 0.
     *
     * @param fromOffset the offset of the first event
     * @return a copy with this option
     */
    public SubscribeOptions withFromOffset(long fromOffset) {
        return new SubscribeOptions(fromOffset, from, filter, onState, skipExpired);
    }

    /**
     * Sets where {@code follow} or a new named reader starts. Default: {@link Place#START}.
     *
     * @param from {@link Place#NOW}, {@link Place#before} or, for {@code follow}, the place of an
     *     earlier subscription
     * @return a copy with this option
     */
    public SubscribeOptions withFrom(Place from) {
        return new SubscribeOptions(
                fromOffset, Objects.requireNonNull(from, "from"), filter, onState, skipExpired);
    }

    /**
     * Delivers only matching events.
     *
     * @param filter the streams, types and subjects to match
     * @return a copy with this option
     */
    public SubscribeOptions withFilter(EventFilter filter) {
        return new SubscribeOptions(
                fromOffset, from, PackedFilter.of(filter), onState, skipExpired);
    }

    /**
     * Sets a callback for when the subscription catches up, falls behind or disconnects. It runs
     * between events, in the call that consumes them; if it throws an exception, that call fails
     * and no event is lost.
     *
     * @param onState the callback
     * @return a copy with this option
     */
    public SubscribeOptions withOnState(Consumer<? super SubscriptionState> onState) {
        return new SubscribeOptions(
                fromOffset, from, filter, Objects.requireNonNull(onState, "onState"), skipExpired);
    }

    /**
     * Skips expired events instead of failing with {@link RemovedException}.
     *
     * @param skipExpired whether to skip them
     * @return a copy with this option
     */
    public SubscribeOptions withSkipExpired(boolean skipExpired) {
        return new SubscribeOptions(fromOffset, from, filter, onState, skipExpired);
    }

    /** The flags, the stream and the offset, then the place if there is one. */
    long[] numbers(int scope, long stream) {
        int flags = scope | (skipExpired ? Abi.SUBSCRIBE_SKIP_EXPIRED : 0);
        if (from == null) {
            return new long[] {flags, stream, fromOffset};
        }
        return new long[] {
            flags, stream, fromOffset, from.position(), from.streamId().value(), from.offset()
        };
    }

    PackedFilter filter() {
        return filter;
    }

    Consumer<? super SubscriptionState> onState() {
        return onState;
    }
}
