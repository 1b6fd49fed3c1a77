package com.kimberlite;

import com.google.gson.Gson;

import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.function.BiConsumer;

/** The call {@code aggregate}, whose state is a sum. Aggregates have only blocking calls. */
final class ScenarioAggregate {
    interface Change {}

    record Added(long amount) implements Change {}

    record Closed(long amount) implements Change {}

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
                        .withType("closed", Closed.class);
        var sum =
                new Aggregate<Long, Change>(codec, () -> 0L, ScenarioAggregate::evolve)
                        .withMaxAttempts((int) a.number("max_attempts"))
                        .withSkipRemoved(a.flag("skip_removed"));
        sum = a.flag("without_copy") ? sum : sum.withCopy(total -> total);
        return a.flag("summaries") ? sum.withSummaryType("closed") : sum;
    }

    private AggregateId id(String prefix) {
        return a.has(prefix + "subject")
                ? AggregateId.ofSubject(a.stream(prefix + "stream"), a.text(prefix + "subject"))
                : AggregateId.ofStream(a.stream(prefix + "stream"));
    }

    private Snapshot<Long> saved() {
        if (!a.has("snapshot")) {
            return null;
        }
        List<Long> n = a.numbers("snapshot");
        StreamId stream = a.stream("stream");
        String subject = a.text("subject");
        return new Snapshot<>(
                n.get(0), stream, null, subject, n.get(1), n.get(2), n.get(3), n.get(4), n.get(5));
    }

    private List<Added> added(String key) {
        return a.has(key) ? a.numbers(key).stream().map(Added::new).toList() : List.of();
    }

    private List<Change> decide(long total) {
        if (nested.hasNext()) {
            ScenarioArguments request = nested.next();
            call.accept(request.text("op"), request.object("args"));
        }
        decidedOn.add(total);
        List<Change> events = new ArrayList<>(added("add"));
        if (a.flag("close")) {
            events.add(0, new Closed(total));
        }
        return events;
    }

    private Executed<Long> execute(KimberliteClient client) {
        CommandOptions command = CommandOptions.DEFAULT;
        command = a.has("request_id") ? command.withRequestId(a.text("request_id")) : command;
        if (a.has("command_metadata")) {
            command = command.withMetadata(a.text("command_metadata"));
        }
        if (a.has("if_version_at")) {
            var past = sum().loadAsOf(client, id(""), a.number("if_version_at"));
            command = command.withExpectedVersion(past.version());
        }
        if (!a.has("other_stream")) {
            return sum().executeWith(client, id(""), saved(), command, this::decide);
        }
        var other = sum().part(id("other_"));
        var own = sum().part(id(""), saved());
        Runnable decideBoth =
                () -> {
                    decidedOn.add(other.state());
                    own.emitAll(decide(own.state()));
                    added("other_add").forEach(other::emit);
                };
        var done = AggregatePart.executeAll(client, List.of(other, own), command, decideBoth);
        return new Executed<>(own.snapshot(), done.commitPosition(), done.repeated());
    }

    private Snapshot<Long> load(KimberliteClient client) {
        return a.has("as_of")
                ? sum().loadAsOf(client, id(""), a.number("as_of"))
                : sum().load(client, id(""), saved());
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
                        s.lastTimestampNs()),
                decidedOn,
                done.commitPosition(),
                done.repeated());
    }
}
