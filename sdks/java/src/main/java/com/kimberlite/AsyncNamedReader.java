package com.kimberlite;

import java.util.concurrent.CompletableFuture;

/**
 * A {@link NamedReader} that publishes its events, and commits without waiting. Closing it releases
 * the name.
 */
public final class AsyncNamedReader extends AsyncSubscription {
    AsyncNamedReader(LiveSource source) {
        super(source);
    }

    /**
     * Like {@link NamedReader#commit(Event)}.
     *
     * @param event an event of this reader
     * @return a future that completes when the place is durable
     */
    public CompletableFuture<Void> commit(Event event) {
        return commit(event.nextPlace());
    }

    /**
     * Like {@link NamedReader#commit(Place)}.
     *
     * @param place a place that this reader has reached, such as {@link #place()}
     * @return a future that completes when the place is durable
     */
    public CompletableFuture<Void> commit(Place place) {
        return Call.start(source().commit(place), source().executor());
    }
}
