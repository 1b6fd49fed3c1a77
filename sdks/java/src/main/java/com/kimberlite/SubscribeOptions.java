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
public final class SubscribeOptions extends GeneratedSubscribeOptions {
    /** Delivers all events from the start. */
    public static final SubscribeOptions DEFAULT =
            new SubscribeOptions(0, Place.START, PackedFilter.NONE, state -> {}, UNSET);

    private final long fromOffset;
    private final Place from;
    private final PackedFilter filter;
    private final Consumer<? super SubscriptionState> onState;

    private SubscribeOptions(
            long fromOffset,
            Place from,
            PackedFilter filter,
            Consumer<? super SubscriptionState> onState,
            long[] packed) {
        super(packed);
        this.fromOffset = fromOffset;
        this.from = from;
        this.filter = filter;
        this.onState = onState;
    }

    /**
     * Sets where {@code subscribe} starts. Default: 0.
     *
     * @param fromOffset the offset of the first event
     * @return a copy with this option
     */
    public SubscribeOptions withFromOffset(long fromOffset) {
        return new SubscribeOptions(fromOffset, from, filter, onState, packed);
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
                fromOffset, Objects.requireNonNull(from, "from"), filter, onState, packed);
    }

    /**
     * Delivers only matching events.
     *
     * @param filter the streams, types and subjects to match
     * @return a copy with this option
     */
    public SubscribeOptions withFilter(EventFilter filter) {
        return new SubscribeOptions(fromOffset, from, PackedFilter.of(filter), onState, packed);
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
                fromOffset, from, filter, Objects.requireNonNull(onState, "onState"), packed);
    }

    @Override
    SubscribeOptions withPacked(long[] changed) {
        return new SubscribeOptions(fromOffset, from, filter, onState, changed);
    }

    /** The scope flag, the stream, the offset, the place and the generated options. */
    long[] numbers(int scope, long stream) {
        return packedAfter(
                scope, stream, fromOffset, from.position(), from.streamId().value(), from.offset());
    }

    PackedFilter filter() {
        return filter;
    }

    Consumer<? super SubscriptionState> onState() {
        return onState;
    }
}
