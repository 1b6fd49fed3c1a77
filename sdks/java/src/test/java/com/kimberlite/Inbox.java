package com.kimberlite;

import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Flow;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;

/** A subscriber that keeps events until a test takes them. */
final class Inbox implements Flow.Subscriber<Event> {
    /** Completes or fails as the publisher does. */
    final CompletableFuture<Void> end = new CompletableFuture<>();

    Flow.Subscription subscription;

    private final BlockingQueue<Event> events = new LinkedBlockingQueue<>();

    static Inbox of(Flow.Publisher<Event> publisher, long wanted) {
        Inbox inbox = new Inbox();
        publisher.subscribe(inbox);
        inbox.subscription.request(wanted);
        return inbox;
    }

    Event take() throws InterruptedException {
        return events.take();
    }

    /** The next event; none if the time is over, unless the publisher has failed. */
    List<Event> poll(Duration timeout) {
        try {
            Event event = events.poll(timeout.toNanos(), TimeUnit.NANOSECONDS);
            if (event == null && end.isDone()) {
                ScenarioOperations.joined(end);
            }
            return event == null ? List.of() : List.of(event);
        } catch (InterruptedException e) {
            throw new IllegalStateException(e);
        }
    }

    @Override
    public void onSubscribe(Flow.Subscription subscription) {
        this.subscription = subscription;
    }

    @Override
    public void onNext(Event event) {
        events.add(event);
    }

    @Override
    public void onError(Throwable error) {
        end.completeExceptionally(error);
    }

    @Override
    public void onComplete() {
        end.complete(null);
    }
}
