package com.kimberlite;

import java.time.Duration;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.concurrent.CompletableFuture;

/** The scenario driver's calls on a blocking or asynchronous subscription. */
final class ScenarioSubscription {
    // One of these two is null.
    private final Subscription blocking;
    private final AsyncSubscription async;

    /** The events that {@code next_page} has returned. */
    private final List<Event> delivered = new ArrayList<>();

    ScenarioSubscription(Object opened) {
        blocking = opened instanceof Subscription one ? one : null;
        async = opened instanceof AsyncSubscription one ? one : null;
    }

    Object call(String op, ScenarioArguments a) {
        switch (op) {
            case "next_page" -> {
                Duration timeout = a.duration("timeout_ms");
                List<Event> events =
                        async == null
                                ? blocking.nextPage(timeout).map(List::copyOf).orElse(List.of())
                                : published(timeout, true);
                delivered.addAll(events);
                return List.of(ScenarioOperations.stored(events, a), state());
            }
            case "take" -> {
                return take(a);
            }
            case "place" -> {
                Place place = async == null ? blocking.place() : async.place();
                return List.of(place.position(), place.streamId(), place.offset());
            }
            case "commit" -> commit(delivered.get((int) a.number("event")));
            case "close_subscription" -> close();
            default -> throw new IllegalArgumentException(op);
        }
        return List.of();
    }

    private Object take(ScenarioArguments a) {
        List<Event> taken = new ArrayList<>();
        List<Boolean> ends = new ArrayList<>();
        while (taken.size() < a.number("wanted")) {
            if (async != null) {
                taken.addAll(published(Duration.ofDays(1), false));
                ends.add(async.atTransactionEnd());
                continue;
            }
            Iterator<Event> events = blocking.iterator();
            if (!events.hasNext()) {
                break;
            }
            taken.add(events.next());
            ends.add(blocking.atTransactionEnd());
        }
        return List.of(ScenarioOperations.stored(taken, a), ends, state());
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

    private int state() {
        return switch (async == null ? blocking.state() : async.state()) {
            case CATCHING_UP -> 0;
            case CAUGHT_UP -> 1;
            case DISCONNECTED -> 2;
            case CLOSED -> 3;
        };
    }

    private void commit(Event event) {
        if (async == null) {
            ((NamedReader) blocking).commit(event);
        } else {
            ScenarioOperations.joined(((AsyncNamedReader) async).commit(event));
        }
    }

    private void close() {
        if (async == null) {
            blocking.close();
        } else {
            async.close();
        }
    }
}
