package com.kimberlite;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;

/** A blocking or asynchronous subscription, as the steps of a scenario use it. */
final class ScenarioSubscription {
    /** Gives the events that arrive within a time; none if that is over. */
    private final Function<Duration, List<Event>> poll;

    private final Supplier<Place> place;
    private final Consumer<Event> commit;
    private final Runnable close;

    /** The events of the last step {@code next}. */
    private List<Event> last = List.of();

    private ScenarioSubscription(
            Function<Duration, List<Event>> poll,
            Supplier<Place> place,
            Consumer<Event> commit,
            Runnable close) {
        this.poll = poll;
        this.place = place;
        this.commit = commit;
        this.close = close;
    }

    static ScenarioSubscription of(Subscription opened) {
        return new ScenarioSubscription(
                timeout -> opened.nextPage(timeout).map(List::copyOf).orElse(List.of()),
                opened::place,
                event -> ((NamedReader) opened).commit(event),
                opened::close);
    }

    static ScenarioSubscription of(AsyncSubscription opened) {
        Inbox inbox = Inbox.of(opened, Long.MAX_VALUE);
        return new ScenarioSubscription(
                inbox::poll,
                opened::place,
                event -> ScenarioOperations.joined(((AsyncNamedReader) opened).commit(event)),
                opened::close);
    }

    List<Event> next(long wanted, Duration timeout) {
        long end = System.nanoTime() + timeout.toNanos();
        last = new ArrayList<>();
        while (last.size() < wanted) {
            long left = Math.max(0, end - System.nanoTime());
            if ((left == 0 && !last.isEmpty())
                    || !last.addAll(poll.apply(Duration.ofNanos(left)))) {
                break;
            }
        }
        return last;
    }

    Place place() {
        return place.get();
    }

    void commit(int event) {
        commit.accept(last.get(event));
    }

    void close() {
        close.run();
    }
}
