package com.kimberlite;

import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.Flow;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;

/**
 * Delivers events to one subscriber, as fast as it requests them. Every change is followed by
 * {@link #signal}, and only one thread at a time acts on changes, so the subscriber is called
 * serially.
 */
final class Delivery implements Flow.Subscription {
    /** After this many events, other tasks get a turn on the executor. */
    private static final int EVENTS_PER_TURN = 10_000;

    private final Flow.Subscriber<? super Event> subscriber;
    private final Executor executor;

    /** Whether the source is closed with its subscriber; otherwise its owner closes it. */
    private final boolean owns;

    private final AtomicLong demand = new AtomicLong();

    /** The signals that have not been handled. The first one stands for {@link #start}. */
    private final AtomicInteger signals = new AtomicInteger(1);

    private volatile EventSource source;
    private volatile Throwable failure;
    private volatile boolean cancelled;
    private volatile boolean waiting = true;

    // Only used by the thread that handles signals.
    private CompletableFuture<?> pending;
    private boolean done;

    private Delivery(Flow.Subscriber<? super Event> subscriber, Executor executor, boolean owns) {
        this.subscriber = Objects.requireNonNull(subscriber);
        this.executor = executor;
        this.owns = owns;
    }

    /** Returns a publisher that opens a source for each subscriber, and closes it at the end. */
    static Flow.Publisher<Event> publisher(
            Supplier<CompletableFuture<EventSource>> opener, Executor executor) {
        return subscriber -> new Delivery(subscriber, executor, true).start(open(opener));
    }

    private static CompletableFuture<EventSource> open(
            Supplier<CompletableFuture<EventSource>> opener) {
        try {
            return opener.get();
        } catch (KimberliteException e) {
            return CompletableFuture.failedFuture(e);
        }
    }

    /** Creates a delivery that leaves its source open. */
    static Delivery borrowing(Flow.Subscriber<? super Event> subscriber, Executor executor) {
        return new Delivery(subscriber, executor, false);
    }

    void start(CompletableFuture<EventSource> opening) {
        pending = opening;
        var _ =
                opening.whenComplete(
                        (opened, error) -> {
                            source = opened;
                            resume(error);
                        });
        try {
            subscriber.onSubscribe(this);
        } catch (RuntimeException | Error e) {
            cancelled = true;
            throw e;
        } finally {
            schedule();
        }
    }

    @Override
    public void request(long count) {
        if (count <= 0) {
            failure = new IllegalArgumentException("request(" + count + "): request at least 1");
        } else {
            demand.accumulateAndGet(count, (a, b) -> a + b < 0 ? Long.MAX_VALUE : a + b);
        }
        signal();
    }

    @Override
    public void cancel() {
        cancelled = true;
        signal();
    }

    /** Continues after a wait, which has completed on the executor. */
    private void resume(Throwable error) {
        if (error != null) {
            failure = error;
        }
        waiting = false;
        if (signals.getAndIncrement() == 0) {
            drain();
        }
    }

    void signal() {
        if (signals.getAndIncrement() == 0) {
            schedule();
        }
    }

    /** A backlog must not be delivered on the thread that subscribes or requests. */
    private void schedule() {
        Executors.dispatch(executor, this::drain);
    }

    private void drain() {
        int seen = signals.get();
        while (seen != 0) {
            try {
                if (step()) {
                    schedule();
                    return;
                }
            } catch (RuntimeException | Error e) {
                // A subscriber must not throw exceptions; one that does receives nothing more.
                release();
                Log.warn("a subscriber to events threw " + e);
            }
            seen = signals.addAndGet(-seen);
        }
    }

    /** Delivers what it can; returns true if it stopped only because its turn is over. */
    private boolean step() {
        for (int count = 0; count < EVENTS_PER_TURN; count++) {
            // This is read first, because a wait publishes its outcome by clearing it.
            boolean ready = !waiting;
            if (done || cancelled) {
                release();
                return false;
            }
            Throwable error = failure;
            boolean ended = source != null && source.ended();
            if (ended || error != null) {
                release();
                if (ended) {
                    subscriber.onComplete();
                } else {
                    subscriber.onError(error);
                }
                return false;
            }
            if (!ready || demand.get() == 0) {
                return false;
            }
            deliver();
        }
        return true;
    }

    private void deliver() {
        Event event;
        try {
            event = source.poll();
        } catch (RuntimeException | Error e) {
            failure = e;
            return;
        }
        if (event == null) {
            waiting = true;
            pending = Call.start(source.await(), executor);
            var _ = pending.whenComplete((ignored, error) -> resume(error));
            return;
        }
        if (demand.get() != Long.MAX_VALUE) {
            demand.decrementAndGet();
        }
        subscriber.onNext(event);
    }

    private void release() {
        done = true;
        pending.cancel(false);
        EventSource opened = source;
        if (owns && opened != null) {
            opened.close();
        }
    }
}
