package com.kimberlite;

import java.util.Objects;
import java.util.function.BiConsumer;
import java.util.function.Consumer;

/** The immutable options of {@link KimberliteClient#consume}. */
public final class ConsumeOptions extends GeneratedConsumeOptions {
    /** Consumes all events from the start, and retries failures forever. */
    public static final ConsumeOptions DEFAULT = new ConsumeOptions(UNSET, null, (e, event) -> {});

    /** Null unless removal notices are requested. */
    final Handler<? super RemovalNotice> onRemoval;

    final BiConsumer<? super Exception, ? super Event> onError;

    private ConsumeOptions(
            SubscribeOptions subscription,
            Handler<? super RemovalNotice> onRemoval,
            BiConsumer<? super Exception, ? super Event> onError) {
        super(subscription);
        this.onRemoval = onRemoval;
        this.onError = onError;
    }

    /**
     * Consumes only matching events. A new worker may widen the filter of its group.
     *
     * @param filter the streams, types and subjects to match
     * @return a copy with this option
     */
    public ConsumeOptions withFilter(EventFilter filter) {
        return with(subscription.withFilter(filter));
    }

    /**
     * Requests removal notices.
     *
     * @param onRemoval deletes the program's copies of the events; it is retried until it succeeds
     * @return a copy with this option
     */
    public ConsumeOptions withOnRemoval(Handler<? super RemovalNotice> onRemoval) {
        Objects.requireNonNull(onRemoval, "onRemoval");
        return new ConsumeOptions(subscription.withRemovalNotices(true), onRemoval, onError);
    }

    /**
     * Sets a callback for each failure of a handler, including the signals. For a batch, it
     * receives the first event.
     *
     * @param onError it may classify the failure by throwing {@link RetryLaterException} or {@link
     *     ParkEventException}; any other exception ends the worker, and the attempt does not count
     * @return a copy with this option
     */
    public ConsumeOptions withOnError(BiConsumer<? super Exception, ? super Event> onError) {
        Objects.requireNonNull(onError, "onError");
        return new ConsumeOptions(subscription, onRemoval, onError);
    }

    /**
     * Sets a callback for when the worker catches up, falls behind or disconnects.
     *
     * @param onState the callback
     * @return a copy with this option
     */
    public ConsumeOptions withOnState(Consumer<? super SubscriptionState> onState) {
        return with(subscription.withOnState(onState));
    }

    @Override
    ConsumeOptions with(SubscribeOptions changed) {
        return new ConsumeOptions(changed, onRemoval, onError);
    }
}
