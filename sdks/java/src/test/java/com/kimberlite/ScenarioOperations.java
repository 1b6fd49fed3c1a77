package com.kimberlite;

import com.google.gson.JsonElement;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Function;
import java.util.stream.IntStream;

/** The scenario driver's calls, each through the SDK's public API. */
final class ScenarioOperations {
    private final boolean async;
    private final Map<Long, KimberliteClient> clients = new HashMap<>();
    private final Map<Long, ScenarioSubscription> subscriptions = new HashMap<>();

    /** The client of the current call, with the call's timeout and minimum position. */
    private KimberliteClient client;

    ScenarioOperations(boolean async) {
        this.async = async;
    }

    Object call(String op, ScenarioArguments a) {
        if (a.has("subscription")) {
            return subscriptions.get(a.number("subscription")).call(op, a);
        }
        client = op.equals("connect") ? connect(a) : clients.get(a.number("client"));
        client = a.has("timeout_ms") ? client.withTimeout(a.duration("timeout_ms")) : client;
        client = a.has("min_position") ? client.withMinPosition(a.number("min_position")) : client;
        switch (op) {
            case "connect" -> clients.put(a.number("handle"), client);
            case "acting_for" ->
                    clients.put(
                            a.number("handle"),
                            client.actingFor(a.text("user"), a.text("purpose")));
            case "subscribe", "follow", "reader" ->
                    subscriptions.put(a.number("handle"), new ScenarioSubscription(open(op, a)));
            case "close_client" -> client.close();
            default -> {
                return callClient(op, a);
            }
        }
        return List.of();
    }

    /** Performs the calls that open and close nothing. */
    private Object callClient(String op, ScenarioArguments a) {
        StreamId stream = a.stream("stream");
        return switch (op) {
            case "create_stream" -> List.of(createStream(a));
            case "append" -> append(a);
            case "transact" -> transact(a);
            case "read" -> {
                ReadOptions options = a.readOptions();
                Page p = of(c -> c.read(stream, options), c -> c.read(stream, options));
                yield List.of(stored(p, a), p.resumeOffset(), p.streamEndOffset());
            }
            case "read_all" -> {
                List<Event> events =
                        async
                                ? Collector.all(client.async().events(stream, a.readOptions()))
                                : client.events(stream, a.readOptions()).toList();
                yield List.of(stored(events, a));
            }
            case "from_cloud_events" -> {
                List<NewEvent> events = NewEvent.fromCloudEvents(a.text("json"));
                yield List.of(events.stream().map(ScenarioOperations::contents).toList());
            }
            case "to_cloud_events" -> {
                Page page = of(c -> c.read(stream), c -> c.read(stream, ReadOptions.DEFAULT));
                yield List.of(page.stream().map(e -> e.toCloudEvent(a.text("source"))).toList());
            }
            case "stream_info" -> streamInfo(a.text("name"), stream);
            case "query" -> query(a);
            case "aggregate" -> new ScenarioAggregate(a, this::call).run(client);
            case "consume" -> consume(a);
            default -> ScenarioGeneratedAdmin.call(op, this, a);
        };
    }

    /** Runs a call with the blocking client or the asynchronous one. */
    <T> T of(
            Function<KimberliteClient, T> call,
            Function<AsyncKimberliteClient, CompletableFuture<? extends T>> start) {
        return async ? joined(start.apply(client.async())) : call.apply(client);
    }

    static <T> T joined(CompletableFuture<T> future) {
        try {
            return future.join();
        } catch (CompletionException e) {
            throw e.getCause() instanceof KimberliteException error ? error : e;
        }
    }

    private static List<Object> contents(NewEvent e) {
        var time = e.timeNs().stream().boxed().findAny();
        return List.of(e.data(), e.type(), e.subject(), e.eventId(), time, e.metadata());
    }

    static List<?> stored(List<Event> events, ScenarioArguments a) {
        return events.stream().map(e -> a.flag("count_only") ? null : stored(e)).toList();
    }

    private static List<Object> stored(Event e) {
        var fields =
                new ArrayList<Object>(
                        List.of(contents(e.toNewEvent()), e.offset(), e.timestampNs()));
        fields.addAll(
                e.hasOrigin()
                        ? List.of(
                                e.stream(), e.position(), e.writtenBy(), e.actingFor(), e.purpose())
                        : Arrays.asList(null, null, null, null, null));
        return fields;
    }

    private KimberliteClient connect(ScenarioArguments a) {
        String[] addresses = a.list("addresses", JsonElement::getAsString).toArray(String[]::new);
        var builder = KimberliteClient.builder().addresses(addresses).tenantId(a.number("tenant"));
        if (!a.text("token").isEmpty()) {
            builder.authToken(a.text("token"));
        }
        var options = a.object("options").json().asMap();
        options.forEach(
                (name, json) -> {
                    Object value = ScenarioArguments.value(json);
                    builder.option(name, value instanceof Boolean ? value.toString() : value);
                });
        return async ? joined(builder.connectAsync()) : builder.connect();
    }

    private Object open(String op, ScenarioArguments a) {
        SubscribeOptions options = a.subscribeOptions();
        StreamId stream = a.stream("stream");
        String name = a.text("name");
        return switch (op) {
            case "follow" -> this.<Object>of(c -> c.follow(options), c -> c.follow(options));
            case "reader" ->
                    this.<Object>of(c -> c.reader(name, options), c -> c.reader(name, options));
            default ->
                    this.<Object>of(
                            c -> c.subscribe(stream, options), c -> c.subscribe(stream, options));
        };
    }

    private StreamId createStream(ScenarioArguments a) {
        String name = a.text("name");
        DataClass kind = a.dataClass("data_class");
        if (kind == null) {
            // The enum has no such class, so this calls the method below it.
            return Waiting.run(
                    client.operations().createStream(name, (int) a.number("data_class")));
        }
        var options = CreateStreamOptions.DEFAULT.withExactName(a.flag("exact_name"));
        return of(
                c -> c.createStream(name, kind, options), c -> c.createStream(name, kind, options));
    }

    private Object append(ScenarioArguments a) {
        String name = a.text("stream_name");
        StreamId id = a.stream("stream");
        List<NewEvent> events = a.events();
        var report = new RepeatReport();
        AppendOptions options = a.appendOptions(report);
        AppendResult r =
                name == null
                        ? of(c -> c.append(id, events, options), c -> c.append(id, events, options))
                        : of(
                                c -> c.append(name, events, options),
                                c -> c.append(name, events, options));
        return List.of(
                r.firstOffset(), r.count(), r.timestampNs(), r.position(), report.repeated());
    }

    private Object transact(ScenarioArguments a) {
        var appends = a.records("appends", ScenarioArguments::streamAppend);
        var unchanged =
                a.records(
                        "unchanged", u -> new StreamOffset(u.stream("stream"), u.number("offset")));
        var report = new RepeatReport();
        AppendOptions options = a.appendOptions(report);
        TransactResult r =
                of(
                        c -> c.transact(appends, unchanged, options),
                        c -> c.transact(appends, unchanged, options));
        return List.of(r.firstOffsets(), report.repeated(), r.timestampNs(), r.position());
    }

    private Object streamInfo(String name, StreamId id) {
        StreamInfo s =
                name == null
                        ? of(c -> c.stream(id), c -> c.stream(id))
                        : of(c -> c.stream(name), c -> c.stream(name));
        return List.of(
                s.id(),
                s.name(),
                s.dataClass().number(),
                s.nextOffset(),
                s.dataBytes(),
                s.createdNs(),
                s.lastTimestampNs(),
                s.head());
    }

    private Object query(ScenarioArguments a) {
        String sql = a.text("sql");
        List<Object> params = new ArrayList<>(a.list("params", ScenarioArguments::value));
        a.numbers("times").forEach(ns -> params.add(Times.instant(ns)));
        At at =
                a.has("at_position")
                        ? At.position(a.number("at_position"))
                        : a.has("at_timestamp_ns")
                                ? At.timestampNs(a.number("at_timestamp_ns"))
                                : null;
        QueryResult<Row> result =
                at == null
                        ? of(c -> c.query(sql, params), c -> c.query(sql, params))
                        : of(c -> c.queryAt(at, sql, params), c -> c.queryAt(at, sql, params));
        List<String> columns = result.columns().stream().map(Column::name).toList();
        List<Object> rows = new ArrayList<>();
        List<Long> times = new ArrayList<>();
        for (Row row : result) {
            rows.add(IntStream.range(0, columns.size()).mapToObj(i -> row.get(i)).toList());
            if (!a.numbers("times").isEmpty()) {
                times.add(Times.ns(row.getInstant(0)));
            }
        }
        return List.of(rows, columns, result.position(), times);
    }

    private Object consume(ScenarioArguments a) {
        List<Event> events = new ArrayList<>();
        List<Integer> batches = new ArrayList<>();
        List<Long> failing = new ArrayList<>(a.numbers("fail_offsets"));
        List<RemovalNotice> notices = new ArrayList<>();
        Runnable stopIfDone =
                () -> {
                    if (batches.size() + notices.size() == a.number("wanted")) {
                        Thread.currentThread().interrupt();
                    }
                };
        ConsumeOptions options =
                ConsumeOptions.DEFAULT
                        .withFilter(a.filter())
                        .withPartitions(a.number("partitions"))
                        .withMaxAttempts(a.number("max_attempts"))
                        .withBackoff(a.duration("backoff_ms"))
                        .withMaxBackoff(a.duration("max_backoff_ms"))
                        .withHandlerTimeout(a.duration("handler_timeout_ms"))
                        .withBatchSize(a.number("batch_size"))
                        .withAcceptGap(a.flag("accept_gap"))
                        .withUnorderedStreams(a.flag("unordered_streams"));
        if (a.flag("removals")) {
            options =
                    options.withOnRemoval(
                            notice -> {
                                notices.add(notice);
                                stopIfDone.run();
                            });
        }
        Handler<List<Event>> handler =
                batch -> {
                    events.addAll(batch);
                    batches.add(batch.size());
                    stopIfDone.run();
                    List<Long> own = batch.stream().map(Event::offset).toList();
                    if (failing.remove(
                            failing.stream().filter(own::contains).findFirst().orElse(null))) {
                        throw switch (String.valueOf(a.text("signal"))) {
                            case "retry_later" -> new RetryLaterException();
                            case "park" -> new ParkEventException();
                            default -> new IllegalStateException("the scenario fails this call");
                        };
                    }
                };
        try {
            if (a.number("batch_size") == 0) {
                client.consume(a.text("name"), options, event -> handler.handle(List.of(event)));
            } else {
                client.consumeBatches(a.text("name"), options, handler);
            }
        } finally {
            Thread.interrupted();
        }
        var ranges = notices.stream().flatMap(notice -> notice.ranges().stream());
        return List.of(
                events.stream().map(Event::offset).toList(),
                ranges.map(r -> List.of(r.firstOffset(), r.endOffset())).toList(),
                batches,
                events.stream().map(Event::identity).toList());
    }
}
