package com.kimberlite;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.Gson;

import java.time.Instant;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.function.BiConsumer;

/** The call {@code aggregate}, whose state is a sum. Aggregates have only blocking calls. */
final class ScenarioAggregate {
    interface Change {}

    record Added(long amount) implements Change {}

    record Closed(long amount) implements Change {}

    record Ended(long total) {}

    private final ScenarioArguments a;
    private final BiConsumer<String, ScenarioArguments> call;
    private final Iterator<ScenarioArguments> nested;
    private final List<Long> decidedOn = new ArrayList<>();

    ScenarioAggregate(ScenarioArguments a, BiConsumer<String, ScenarioArguments> call) {
        this.a = a;
        this.call = call;
        nested = a.records("during_decide", one -> one).iterator();
    }

    private static long evolve(long total, Change event) {
        if (event.equals(new Added(13))) {
            throw new InvalidArgumentException("rejected");
        }
        return event instanceof Added added ? total + added.amount() : ((Closed) event).amount();
    }

    private Aggregate<Long, Change> sum() {
        var codec =
                new EventCodec<Change>(
                                EventFormat.records(new Gson()::fromJson, new Gson()::toJson))
                        .withType("added", Added.class)
                        .withType("closed", Closed.class)
                        .withUpcaster("ended", Ended.class, old -> new Closed(old.total()));
        var sum =
                new Aggregate<Long, Change>(codec, () -> 0L, ScenarioAggregate::evolve)
                        .withMaxAttempts((int) a.number("max_attempts"))
                        .withSkipRemoved(a.flag("skip_removed"));
        sum = a.flag("without_copy") ? sum : sum.withCopy(total -> total);
        return a.flag("summaries") ? sum.withSummaryType("closed", List.of("ended")) : sum;
    }

    private AggregateId id(String prefix) {
        return a.has(prefix + "subject")
                ? AggregateId.ofSubject(a.stream(prefix + "stream"), a.text(prefix + "subject"))
                : AggregateId.ofStream(a.stream(prefix + "stream"));
    }

    private Snapshot<Long> saved(String prefix) {
        if (!a.has(prefix + "snapshot")) {
            return null;
        }
        List<Long> n = a.numbers(prefix + "snapshot");
        return new Snapshot<>(
                n.get(0),
                a.stream(prefix + "stream"),
                null,
                a.text(prefix + "subject"),
                n.get(1),
                n.get(2),
                n.get(3),
                n.get(4),
                n.get(5),
                n.get(6),
                n.get(7) != 0);
    }

    private List<Added> added(String key) {
        return a.has(key) ? a.numbers(key).stream().map(Added::new).toList() : List.of();
    }

    private boolean isBelow(long total, String key) {
        return a.has(key) && total < a.number(key);
    }

    /** Returns the events of the step's own part. */
    private List<Change> decide(long total) {
        if (nested.hasNext()) {
            ScenarioArguments request = nested.next();
            call.accept(request.text("op"), request.object("args"));
        }
        if (isBelow(total, "reject_below")) {
            throw new InvalidArgumentException("insufficient");
        }
        if (isBelow(total, "skip_below")) {
            return List.of();
        }
        List<Change> events = new ArrayList<>(added("add"));
        if (a.flag("close")) {
            events.addFirst(new Closed(total));
        }
        return events;
    }

    private long seen(long total) {
        decidedOn.add(total);
        return total;
    }

    private CommandOptions options() {
        CommandOptions command = CommandOptions.DEFAULT;
        if (a.has("request_id")) {
            command = command.withRequestId(a.text("request_id"));
        }
        if (a.has("fingerprint")) {
            command = command.withFingerprint(a.text("fingerprint").getBytes(UTF_8));
        }
        if (a.has("command_metadata")) {
            command = command.withMetadata(a.text("command_metadata"));
        }
        return command;
    }

    /** A part of either kind. */
    private final class EitherPart {
        // One of these two is null.
        private AggregatePart<Long, Change> loaded;
        private AppendOnlyPart<Change> appendOnly;

        EitherPart(String prefix) {
            if (a.flag(prefix + "append_only")) {
                appendOnly = sum().appendOnly(id(prefix));
                return;
            }
            loaded = sum().part(id(prefix), saved(prefix));
            if (a.has(prefix + "if_version")) {
                loaded.expectedVersion(a.number(prefix + "if_version"));
            }
        }

        AnyPart part() {
            return loaded == null ? appendOnly : loaded;
        }

        long total() {
            return loaded == null ? 0 : seen(loaded.state());
        }

        void emitAll(List<? extends Change> events) {
            if (loaded == null) {
                appendOnly.emitAll(events);
            } else {
                loaded.emitAll(events);
            }
        }
    }

    private Executed<Long> executeAll(KimberliteClient client) {
        EitherPart other = new EitherPart("other_");
        EitherPart own = new EitherPart("");
        Runnable decideBoth =
                () -> {
                    other.total();
                    long total = own.total();
                    own.emitAll(decide(total));
                    if (!isBelow(total, "skip_below")) {
                        other.emitAll(added("other_add"));
                    }
                    if (a.flag("stray")) {
                        sum().part(id("")).emit(new Added(1));
                    }
                };
        List<AnyPart> parts = List.of(other.part(), own.part());
        ExecutedAll done = AggregatePart.executeAll(client, parts, options(), decideBoth);
        Snapshot<Long> snapshot =
                own.loaded == null
                        ? new Snapshot<>(0L, null, null, null, 0, 0, 0, 0, 0)
                        : own.loaded.snapshot();
        return new Executed<>(snapshot, done.commitPosition(), done.repeated());
    }

    private Executed<Long> execute(KimberliteClient client) {
        if (a.has("other_stream")) {
            return executeAll(client);
        }
        CommandOptions command = options();
        if (a.has("if_version")) {
            command = command.withExpectedVersion(a.number("if_version"));
        }
        return sum().executeWith(client, id(""), saved(""), command, total -> decide(seen(total)));
    }

    private Snapshot<Long> load(KimberliteClient client) {
        if (a.has("as_of_time_ns")) {
            return sum().loadAsOf(
                            client, id(""), Instant.EPOCH.plusNanos(a.number("as_of_time_ns")));
        }
        return a.has("as_of")
                ? sum().loadAsOf(client, id(""), a.number("as_of"))
                : sum().load(client, id(""), saved(""));
    }

    Object run(KimberliteClient client) {
        var done = a.has("add") ? execute(client) : new Executed<>(load(client), 0, false);
        Snapshot<Long> s = done.snapshot();
        return List.of(
                List.of(
                        s.state(),
                        s.resumeOffset(),
                        s.position(),
                        s.eventCount(),
                        s.lastOffset(),
                        s.lastTimestampNs(),
                        s.version(),
                        s.whole() ? 1L : 0L),
                decidedOn,
                done.commitPosition(),
                done.repeated());
    }
}
