package com.kimberlite;

/**
 * A subscription whose place the database keeps under a name. Open it with {@link
 * KimberliteClient#reader(String, SubscribeOptions)}; closing it releases the name.
 *
 * <p>The next owner continues after the last commit, so after a crash it gets the events since then
 * again.
 */
public final class NamedReader extends Subscription {
    NamedReader(LiveSource source) {
        super(source);
    }

    /**
     * Stores that this event and all before it were handled, and returns when that is durable.
     *
     * @param event an event of this reader
     * @throws ReaderTakenException if the reader has another owner by now, or was deleted
     */
    public void commit(Event event) {
        commit(event.nextPlace());
    }

    /**
     * Stores that all events before a place were handled, and returns when that is durable. A place
     * before the stored one changes nothing.
     *
     * @param place a place that this reader has reached, such as {@link #place()}
     * @throws ReaderTakenException if the reader has another owner by now, or was deleted
     */
    public void commit(Place place) {
        Waiting.run(source().commit(place));
    }
}
