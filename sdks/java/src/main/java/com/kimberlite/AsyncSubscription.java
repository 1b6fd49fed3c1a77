package com.kimberlite;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Flow;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * An open subscription that publishes its events to one subscriber, as fast as that requests them.
 *
 * <p>It stays open when the subscriber cancels, so that a reader can still commit, and must be
 * closed. That completes the subscriber, which receives no further events.
 */
public sealed class AsyncSubscription implements Flow.Publisher<Event>, AutoCloseable
        permits AsyncNamedReader {
    private final LiveSource source;
    private final AtomicBoolean subscribed = new AtomicBoolean();
    private volatile Delivery delivery;

    AsyncSubscription(LiveSource source) {
        this.source = source;
    }

    LiveSource source() {
        return source;
    }

    /**
     * The place after the last event that was passed to the subscriber, from which a later {@code
     * follow} can continue. A subscriber that buffers events must use {@link Event#nextPlace}.
     *
     * @return the place
     */
    public Place place() {
        return source.place();
    }

    /**
     * Whether the consumer is catching up, has caught up or is disconnected. The state is updated
     * as events are consumed.
     *
     * @return the state
     */
    public SubscriptionState state() {
        return source.state();
    }

    /**
     * Whether the last delivered event ended its append or transaction, so that a read model is
     * consistent. A subscriber that buffers events must use {@link Event#endsTransaction}.
     *
     * @return false if more events of the same transaction follow
     */
    public boolean atTransactionEnd() {
        return source.atTransactionEnd();
    }

    /**
     * Publishes the events to a subscriber. A second one gets {@link InvalidArgumentException}.
     *
     * @param subscriber the subscriber
     */
    @Override
    public void subscribe(Flow.Subscriber<? super Event> subscriber) {
        Delivery created = Delivery.borrowing(subscriber, source.executor());
        if (subscribed.getAndSet(true)) {
            String detail = "this subscription already had a subscriber; open another one";
            created.start(CompletableFuture.failedFuture(new InvalidArgumentException(detail)));
            return;
        }
        delivery = created;
        created.start(CompletableFuture.completedFuture(source.receiver()));
    }

    /** Ends the subscription. Closing it again does nothing. */
    @Override
    public void close() {
        source.close();
        Delivery current = delivery;
        if (current != null) {
            // A subscriber without demand is not waiting in the library.
            current.signal();
        }
    }
}
