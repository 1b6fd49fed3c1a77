package com.kimberlite;

import java.time.Duration;
import java.util.Iterator;
import java.util.NoSuchElementException;
import java.util.Optional;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/**
 * The events of a stream from an offset on, or of all followed streams from a place on, then each
 * new event as it is committed.
 *
 * <p>Iterate over it, or read pages with {@link #nextPage}. It survives reconnects, and neither
 * skips nor repeats an event: after a loop that was left early, or a call that was interrupted, the
 * next one continues at the same point. Only one thread at a time may read events; any thread may
 * close it, which ends a loop.
 */
public sealed class Subscription implements Iterable<Event>, AutoCloseable permits NamedReader {
    private final LiveSource source;

    /** The page that a loop is reading, and the number of its events that were taken. */
    private Page page;

    private int taken;

    Subscription(LiveSource source) {
        this.source = source;
    }

    LiveSource source() {
        return source;
    }

    /**
     * The place after the events that were returned, from which a later {@code follow} can
     * continue. It also moves past events that a filter leaves out. Of one stream, only the offset
     * counts.
     *
     * <p>Call it on the thread that reads events, or when that is done; also after closing.
     *
     * @return the place
     */
    public Place place() {
        if (page == null || taken >= page.size()) {
            return source.place();
        }
        return taken == 0 ? source.placeOf(page.get(0), 0) : source.placeOf(page.get(taken - 1), 1);
    }

    /**
     * Returns the next events as soon as there are any.
     *
     * @param timeout the maximum time to wait; zero does not wait
     * @return the events; empty if none arrive in time
     */
    public Optional<Page> nextPage(Duration timeout) {
        Page begun = page;
        if (begun != null && taken < begun.size()) {
            page = null;
            return Optional.of(begun.without(taken));
        }
        return Waiting.run(source.next(timeout.isNegative() ? 0 : Millis.of(timeout)));
    }

    /**
     * The events as they are committed; the iterator waits for each, until the subscription is
     * closed.
     *
     * @return an iterator, which continues where the previous one stopped
     */
    @Override
    public Iterator<Event> iterator() {
        return new Iterator<>() {
            @Override
            public boolean hasNext() {
                return fetch();
            }

            @Override
            public Event next() {
                if (!fetch()) {
                    throw new NoSuchElementException("the subscription is closed");
                }
                return page.get(taken++);
            }
        };
    }

    /** Waits until there is an event; returns false once the subscription is closed. */
    private boolean fetch() {
        while (page == null || taken >= page.size()) {
            if (source.closed()) {
                return false;
            }
            try {
                page = Waiting.run(source.next(Abi.FOREVER)).orElse(null);
                taken = 0;
            } catch (ClosedException e) {
                // Closing the subscription ends the loop; if the client was closed, that is an
                // error.
                if (!source.closed()) {
                    throw e;
                }
            }
        }
        return true;
    }

    /**
     * The events as they are committed, as an infinite stream.
     *
     * @return a stream; closing it closes the subscription
     */
    public Stream<Event> stream() {
        return StreamSupport.stream(spliterator(), false).onClose(this::close);
    }

    /** Ends the subscription; a waiting call ends too. Closing it again does nothing. */
    @Override
    public void close() {
        source.close();
    }
}
