package com.kimberlite;

import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.concurrent.Flow;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;

/**
 * Publishes a stream's events: every subscriber receives all of them, as fast as it requests them.
 */
final class EventPublisher implements Flow.Publisher<Event> {
    /** Sees each event before the subscriber does, and whether it is the last of its page. */
    @FunctionalInterface
    interface Observer {
        void publishing(Event event, boolean last);
    }

    private final Supplier<CompletableFuture<PageSource>> opener;
    private final Executor executor;

    /** Whether a source ends with its subscriber; otherwise its owner closes it. */
    private final boolean owns;

    private final Observer observer;

    private EventPublisher(
            Supplier<CompletableFuture<PageSource>> opener,
            Executor executor,
            boolean owns,
            Observer observer) {
        this.opener = opener;
        this.executor = executor;
        this.owns = owns;
        this.observer = observer;
    }

    /** Opens a source for each subscriber, and closes it at the end. */
    static EventPublisher owning(
            Supplier<CompletableFuture<PageSource>> opener, Executor executor) {
        return new EventPublisher(opener, executor, true, (event, last) -> {});
    }

    /** Leaves the source open; if its owner closes it, the subscriber is completed. */
    static EventPublisher borrowing(
            Supplier<CompletableFuture<PageSource>> opener, Executor executor, Observer observer) {
        return new EventPublisher(opener, executor, false, observer);
    }

    @Override
    public void subscribe(Flow.Subscriber<? super Event> subscriber) {
        Delivery delivery = new Delivery(Objects.requireNonNull(subscriber));
        subscriber.onSubscribe(delivery);
        delivery.open(open());
    }

    private CompletableFuture<PageSource> open() {
        try {
            return opener.get();
        } catch (KimberliteException e) {
            return CompletableFuture.failedFuture(e);
        }
    }

    /**
     * The events for one subscriber. Every change is followed by a call of {@link #drain}, which
     * only one thread runs at a time, so that the subscriber receives one signal after the other.
     */
    private final class Delivery implements Flow.Subscription {
        private final Flow.Subscriber<? super Event> subscriber;
        private final AtomicLong wanted = new AtomicLong();
        private final AtomicInteger work = new AtomicInteger();

        private volatile PageSource source;
        private volatile Throwable failure;
        private volatile boolean cancelled;
        private volatile Optional<Page> arrived;

        // Only used by the thread in drain.
        private CompletableFuture<Optional<Page>> requested;
        private boolean ended;
        private Page page;
        private int taken;

        Delivery(Flow.Subscriber<? super Event> subscriber) {
            this.subscriber = subscriber;
        }

        void open(CompletableFuture<PageSource> opening) {
            var unused =
                    opening.whenComplete(
                            (opened, error) -> {
                                source = opened;
                                fail(error);
                                drain();
                            });
        }

        private void fail(Throwable error) {
            if (error != null) {
                failure = error instanceof CompletionException ? error.getCause() : error;
            }
        }

        @Override
        public void request(long count) {
            if (count <= 0) {
                failure =
                        new IllegalArgumentException("request(" + count + "): request at least 1");
            } else {
                wanted.accumulateAndGet(count, (a, b) -> a + b < 0 ? Long.MAX_VALUE : a + b);
            }
            drain();
        }

        @Override
        public void cancel() {
            cancelled = true;
            drain();
        }

        private void drain() {
            if (work.getAndIncrement() != 0) {
                return;
            }
            int seen = 1;
            do {
                try {
                    step();
                } catch (RuntimeException | Error e) {
                    // A subscriber must not throw exceptions; one that does receives nothing more.
                    ended = true;
                    releaseSource();
                    Log.warn("a subscriber to events threw " + e);
                }
                seen = work.addAndGet(-seen);
            } while (seen != 0);
        }

        private void step() {
            if (ended) {
                releaseSource();
                return;
            }
            if (cancelled || failure != null) {
                ended = true;
                releaseSource();
                if (!cancelled) {
                    subscriber.onError(failure);
                }
                return;
            }
            Optional<Page> next = arrived;
            if (next != null) {
                arrived = null;
                requested = null;
                if (next.isEmpty()) {
                    ended = true;
                    releaseSource();
                    subscriber.onComplete();
                    return;
                }
                page = next.get();
                taken = 0;
            }
            deliver();
            // Not while events are waiting here, because the next page would replace them.
            if (page == null
                    && source != null
                    && requested == null
                    && !cancelled
                    && wanted.get() > 0) {
                requestPage();
            }
        }

        private void deliver() {
            while (page != null && wanted.get() > 0 && !cancelled) {
                Event event = page.get(taken++);
                if (taken == page.size()) {
                    page = null;
                }
                if (wanted.get() != Long.MAX_VALUE) {
                    wanted.decrementAndGet();
                }
                observer.publishing(event, page == null);
                subscriber.onNext(event);
            }
        }

        private void requestPage() {
            requested = Call.start(source.next(Abi.FOREVER), executor);
            var unused =
                    requested.whenComplete(
                            (next, error) -> {
                                if (error instanceof ClosedException && source.closed()) {
                                    arrived = Optional.empty();
                                } else {
                                    arrived = next;
                                    fail(error);
                                }
                                drain();
                            });
        }

        private void releaseSource() {
            PageSource opened = source;
            if (owns && opened != null) {
                opened.close();
            } else if (requested != null) {
                requested.cancel(false);
            }
        }
    }
}
