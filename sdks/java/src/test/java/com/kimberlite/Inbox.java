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

    /** An empty list marks the end. */
    private final BlockingQueue<List<Event>> events = new LinkedBlockingQueue<>();

    static Inbox of(Flow.Publisher<Event> publisher, long wanted) {
        Inbox inbox = new Inbox();
        publisher.subscribe(inbox);
        inbox.subscription.request(wanted);
        return inbox;
    }

    Event take() throws InterruptedException {
        return checked(events.take()).get(0);
    }

    /** The next event; none if the time is over. Throws if the publisher has ended. */
    List<Event> poll(Duration timeout) {
        try {
            List<Event> next = events.poll(timeout.toNanos(), TimeUnit.NANOSECONDS);
            return next == null ? List.of() : checked(next);
        } catch (InterruptedException e) {
            throw new IllegalStateException(e);
        }
    }

    private List<Event> checked(List<Event> next) {
        if (next.isEmpty()) {
            ScenarioOperations.joined(end);
            throw new ClosedException("the subscription is closed");
        }
        return next;
    }

    @Override
    public void onSubscribe(Flow.Subscription subscription) {
        this.subscription = subscription;
    }

    @Override
    public void onNext(Event event) {
        events.add(List.of(event));
    }

    @Override
    public void onError(Throwable error) {
        end.completeExceptionally(error);
        events.add(List.of());
    }

    @Override
    public void onComplete() {
        end.complete(null);
        events.add(List.of());
    }
}
