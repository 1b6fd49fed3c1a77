package com.kimberlite;

import java.util.Objects;
import java.util.function.BiConsumer;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/** The immutable options of {@link KimberliteClient#consume}. */
public final class ConsumeOptions extends GeneratedConsumeOptions {
    /** Consumes all events from the start, and retries failures forever. */
    public static final ConsumeOptions DEFAULT =
            new ConsumeOptions(UNSET, EventFilter.ALL, null, (e, event) -> {}, null);

    final EventFilter filter;

    /** Null unless removal notices are requested. */
    final Handler<? super RemovalNotice> onRemoval;

    final BiConsumer<? super Exception, ? super Event> onError;

    /** Null if only an interrupt stops the worker. */
    final BooleanSupplier stop;

    private ConsumeOptions(
            SubscribeOptions subscription,
            EventFilter filter,
            Handler<? super RemovalNotice> onRemoval,
            BiConsumer<? super Exception, ? super Event> onError,
            BooleanSupplier stop) {
        super(subscription);
        this.filter = filter;
        this.onRemoval = onRemoval;
        this.onError = onError;
        this.stop = stop;
    }

    /**
     * Consumes only matching events. A new worker may widen the filter of its group.
     *
     * @param filter the streams, types and subjects to match
     * @return a copy with this option
     */
    public ConsumeOptions withFilter(EventFilter filter) {
        Objects.requireNonNull(filter, "filter");
        return new ConsumeOptions(
                subscription.withFilter(filter), filter, onRemoval, onError, stop);
    }

    /**
     * Stops the worker without interrupting its handler. Once the condition is true, the running
     * handler finishes, and the worker commits and returns.
     *
     * @param stop such as {@code AtomicBoolean::get}; the worker's thread calls it between events,
     *     and every 100 ms while it waits for one
     * @return a copy with this option
     */
    public ConsumeOptions withStop(BooleanSupplier stop) {
        Objects.requireNonNull(stop, "stop");
        return new ConsumeOptions(subscription, filter, onRemoval, onError, stop);
    }

    boolean isStopped() {
        return stop != null && stop.getAsBoolean();
    }

    /**
     * Requests removal notices.
     *
     * @param onRemoval deletes the program's copies of the events; it is retried until it succeeds
     * @return a copy with this option
     */
    public ConsumeOptions withOnRemoval(Handler<? super RemovalNotice> onRemoval) {
        Objects.requireNonNull(onRemoval, "onRemoval");
        return new ConsumeOptions(
                subscription.withRemovalNotices(true), filter, onRemoval, onError, stop);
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
        return new ConsumeOptions(subscription, filter, onRemoval, onError, stop);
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
        return new ConsumeOptions(changed, filter, onRemoval, onError, stop);
    }
}
