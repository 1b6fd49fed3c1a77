package com.kimberlite;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** A blocking or asynchronous subscription, as the steps of a scenario use it. */
final class ScenarioSubscription {
    // One of these two is null.
    private final Subscription blocking;
    private final AsyncSubscription async;

    /** The events of the last step {@code next}. */
    private final List<Event> last = new ArrayList<>();

    /** Whether each event of the last step {@code take} ended a transaction. */
    private final List<Boolean> transactionEnds = new ArrayList<>();

    private ScenarioSubscription(Subscription blocking, AsyncSubscription async) {
        this.blocking = blocking;
        this.async = async;
    }

    static ScenarioSubscription of(Subscription opened) {
        return new ScenarioSubscription(opened, null);
    }

    static ScenarioSubscription of(AsyncSubscription opened) {
        return new ScenarioSubscription(null, opened);
    }

    /** Takes whole pages until there are enough events or the time is over. */
    List<Event> next(long wanted, Duration timeout) {
        long end = System.nanoTime() + timeout.toNanos();
        last.clear();
        while (last.size() < wanted) {
            Duration left = Duration.ofNanos(Math.max(0, end - System.nanoTime()));
            List<Event> events =
                    async == null
                            ? blocking.nextPage(left).map(List::copyOf).orElse(List.of())
                            : published(left, true);
            if (!last.addAll(events)) {
                break;
            }
        }
        return last;
    }

    List<Event> take(long wanted) {
        List<Event> taken = new ArrayList<>();
        transactionEnds.clear();
        while (taken.size() < wanted) {
            if (async != null) {
                taken.addAll(published(Duration.ofDays(1), false));
                transactionEnds.add(async.atTransactionEnd());
                continue;
            }
            Iterator<Event> events = blocking.iterator();
            if (!events.hasNext()) {
                throw new ClosedException("the subscription is closed");
            }
            taken.add(events.next());
            transactionEnds.add(blocking.atTransactionEnd());
        }
        return taken;
    }

    /**
     * Gets one event or one page through a new subscriber. The public method accepts only one
     * subscriber, whose unused demand would take the events of later steps.
     */
    private List<Event> published(Duration timeout, boolean wholePage) {
        LiveSource source = async.source();
        Inbox inbox =
                Inbox.of(
                        subscriber ->
                                Delivery.borrowing(subscriber, source.executor())
                                        .start(
                                                CompletableFuture.completedFuture(
                                                        source.receiver())),
                        1);
        List<Event> events = new ArrayList<>(inbox.poll(timeout));
        while (wholePage && !events.isEmpty() && source.buffered()) {
            inbox.subscription.request(1);
            events.addAll(inbox.poll(Duration.ofDays(1)));
        }
        inbox.subscription.cancel();
        return events;
    }

    List<Boolean> transactionEnds() {
        return transactionEnds;
    }

    /** The state's name in the contract. */
    String state() {
        return switch (async == null ? blocking.state() : async.state()) {
            case CATCHING_UP -> "CatchingUp";
            case CAUGHT_UP -> "CaughtUp";
            case DISCONNECTED -> "Disconnected";
            case CLOSED -> "Closed";
        };
    }

    Place place() {
        return async == null ? blocking.place() : async.place();
    }

    void commit(int event) {
        if (async == null) {
            ((NamedReader) blocking).commit(last.get(event));
        } else {
            ScenarioOperations.joined(((AsyncNamedReader) async).commit(last.get(event)));
        }
    }

    void close() {
        if (async == null) {
            blocking.close();
        } else {
            async.close();
        }
    }
}
