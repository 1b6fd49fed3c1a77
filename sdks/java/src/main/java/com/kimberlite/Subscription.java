package com.kimberlite;

import java.time.Duration;
import java.util.Iterator;
import java.util.NoSuchElementException;
import java.util.Objects;
import java.util.Optional;
import java.util.Spliterator;
import java.util.Spliterators;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.Stream;
import java.util.stream.StreamSupport;

/**
 * The existing events of one or all streams, followed by each new event as it is committed.
 *
 * <p>Iterate over it, or read pages with {@link #nextPage}. It survives reconnects, and neither
 * skips nor repeats an event: after a loop that was left early or interrupted, the next one
 * continues at the same point. It is thread-safe, and each event goes to one consumer. Closing it
 * ends loops normally; closing the client, an interrupt or a lost lease makes them throw.
 */
public sealed class Subscription implements Iterable<Event>, AutoCloseable permits NamedReader {
    private final LiveSource source;

    Subscription(LiveSource source) {
        this.source = source;
    }

    LiveSource source() {
        return source;
    }

    /**
     * The place after the events that were returned, from which a later {@code follow} can
     * continue. It also advances past events that the filter excludes, and remains available after
     * closing. For a single stream, only the offset is meaningful.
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
     * consistent.
     *
     * @return false if more events of the same transaction follow
     */
    public boolean atTransactionEnd() {
        return source.atTransactionEnd();
    }

    /**
     * Returns the next events as soon as there are any. A page never ends inside a transaction.
     *
     * @param timeout the maximum time to wait; zero does not wait
     * @return the events; empty if none arrive in time, and at the end of a bounded subscription
     * @throws ClosedException if the subscription or its client is closed
     */
    public Optional<Page> nextPage(Duration timeout) {
        LiveSource.Receiver receiver = source.receiver();
        Page page =
                receiver.next(LiveSource::takePage, timeout.isNegative() ? 0 : Millis.of(timeout));
        if (page == null && source.closed()) {
            throw new ClosedException("the subscription is closed");
        }
        return Optional.ofNullable(page);
    }

    /**
     * Returns an iterator that waits for each event, until the subscription is closed.
     *
     * <p>{@code hasNext} consumes nothing. If another thread takes the event first, {@code next}
     * waits again, and throws {@link NoSuchElementException} if the subscription is closed. Threads
     * that share a subscription should therefore use {@link #forEach} or {@link #stream}.
     *
     * @return an iterator, which continues where the previous one stopped
     */
    @Override
    public Iterator<Event> iterator() {
        LiveSource.Receiver receiver = source.receiver();
        return new Iterator<>() {
            private boolean announced;

            @Override
            public boolean hasNext() {
                announced = receiver.next(Function.identity(), Abi.FOREVER) != null;
                return announced;
            }

            @Override
            public Event next() {
                boolean owed = announced;
                announced = false;
                Event event = receiver.next(LiveSource::takeEvent, Abi.FOREVER);
                if (event == null && owed) {
                    event = source.takeAnnounced();
                }
                if (event == null) {
                    throw new NoSuchElementException("the subscription is closed");
                }
                return event;
            }
        };
    }

    /**
     * Passes each event to an action, until the subscription is closed.
     *
     * @param action the action
     */
    @Override
    public void forEach(Consumer<? super Event> action) {
        spliterator().forEachRemaining(Objects.requireNonNull(action));
    }

    @Override
    public Spliterator<Event> spliterator() {
        LiveSource.Receiver receiver = source.receiver();
        return new Spliterators.AbstractSpliterator<>(Long.MAX_VALUE, Spliterator.ORDERED) {
            @Override
            public boolean tryAdvance(Consumer<? super Event> action) {
                Event event = receiver.next(LiveSource::takeEvent, Abi.FOREVER);
                if (event != null) {
                    action.accept(event);
                }
                return event != null;
            }

            @Override
            public Spliterator<Event> trySplit() {
                // A split would take events that a parallel stream might never deliver.
                return null;
            }
        };
    }

    /**
     * The events as they are committed, as an infinite stream.
     *
     * @return a stream; closing it closes the subscription
     */
    public Stream<Event> stream() {
        return StreamSupport.stream(spliterator(), false).onClose(this::close);
    }

    /** Ends the subscription and its loops. Closing it again does nothing. */
    @Override
    public void close() {
        source.close();
    }
}
