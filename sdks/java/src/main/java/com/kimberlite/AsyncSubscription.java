package com.kimberlite;

import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Flow;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * An open follower that publishes its events to one subscriber, as fast as that requests them.
 *
 * <p>It stays open when the subscriber cancels, so that a reader can still commit, and must be
 * closed. That completes the subscriber, after the events that have already arrived.
 */
public sealed class AsyncSubscription implements Flow.Publisher<Event>, AutoCloseable
        permits AsyncNamedReader {
    private final LiveSource source;
    private final AtomicBoolean subscribed = new AtomicBoolean();
    private volatile Place place;

    AsyncSubscription(LiveSource source) {
        this.source = source;
        this.place = source.place();
    }

    LiveSource source() {
        return source;
    }

    /**
     * The place after the last event that was passed to the subscriber, from which a later {@code
     * follow} can continue.
     *
     * @return the place
     */
    public Place place() {
        return place;
    }

    /**
     * Publishes the events to a subscriber. A second one gets {@link InvalidArgumentException}.
     *
     * @param subscriber the subscriber
     */
    @Override
    public void subscribe(Flow.Subscriber<? super Event> subscriber) {
        Objects.requireNonNull(subscriber);
        EventPublisher.borrowing(this::take, source.executor(), this::publishing)
                .subscribe(subscriber);
    }

    private void publishing(Event event, boolean last) {
        // The next page is not requested yet, and this place is also past what did not pass.
        place = last ? source.place() : event.nextPlace();
    }

    private CompletableFuture<PageSource> take() {
        if (subscribed.getAndSet(true)) {
            throw new InvalidArgumentException(
                    "this follower already had a subscriber; open another one");
        }
        return CompletableFuture.completedFuture(source);
    }

    /** Ends the subscription. Closing it again does nothing. */
    @Override
    public void close() {
        source.close();
    }
}
