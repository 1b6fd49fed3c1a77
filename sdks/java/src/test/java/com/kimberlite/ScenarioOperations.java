package com.kimberlite;

import static com.kimberlite.ScenarioValues.bytes;
import static com.kimberlite.ScenarioValues.unsigned;

import com.kimberlite.ScenarioValues.ScenarioException;

import java.math.BigInteger;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Function;
import java.util.stream.LongStream;

/**
 * The operations of scenarios, performed through this SDK; each returns the fields of its result.
 */
final class ScenarioOperations implements AutoCloseable {
    static final Map<String, DataClass> CLASSES =
            Map.of(
                    "PHI", DataClass.PHI,
                    "NonPHI", DataClass.NON_PHI,
                    "Deidentified", DataClass.DEIDENTIFIED);

    private final boolean async;
    private final Map<String, KimberliteClient> clients = new HashMap<>();
    private final Map<String, ScenarioSubscription> subscriptions = new HashMap<>();
    private final Map<String, StreamId> streams = new HashMap<>();

    /**
     * Starts a scenario.
     *
     * @param async whether to use the asynchronous client where possible
     */
    ScenarioOperations(boolean async) {
        this.async = async;
    }

    Map<String, Object> run(String operation, ScenarioArguments arguments) {
        return switch (operation) {
            case "connect" -> connect(arguments);
            case "close" -> close(arguments);
            case "create_stream" -> createStream(arguments);
            case "append", "append_with_key" -> append(arguments);
            case "read" -> read(arguments, false);
            case "read_all" -> readAll(arguments);
            case "read_filtered" -> read(arguments, true);
            case "acting_for" -> actingFor(arguments);
            case "transact" -> transact(arguments);
            case "follow", "reader" -> follow(operation, arguments);
            case "place" -> place(arguments);
            case "consume" -> new ScenarioWorker().run(client(arguments), arguments);
            case "commit" -> commit(arguments);
            case "subscribe" -> subscribe(arguments);
            case "take" -> take(arguments);
            case "next" -> next(arguments);
            case "from_cloud_events" -> fromCloudEvents(arguments);
            case "to_cloud_events" -> toCloudEvents(arguments);
            case "query" -> query(arguments);
            case "stream_info" -> streamInfo(arguments);
            default -> ScenarioGeneratedAdmin.run(operation, this, arguments);
        };
    }

    /** Runs a call with the blocking client or the asynchronous one. */
    <T> T of(
            KimberliteClient client,
            Function<KimberliteClient, T> call,
            Function<AsyncKimberliteClient, CompletableFuture<T>> start) {
        if (!async) {
            return call.apply(client);
        }
        return joined(start.apply(client.async()));
    }

    static <T> T joined(CompletableFuture<T> future) {
        try {
            return future.join();
        } catch (CompletionException e) {
            throw e.getCause() instanceof KimberliteException error ? error : e;
        }
    }

    private static <T> T named(Map<String, T> all, String name, String what) {
        T one = all.get(name);
        if (one == null) {
            throw new ScenarioException("there is no " + what + " " + name);
        }
        return one;
    }

    KimberliteClient client(ScenarioArguments arguments) {
        KimberliteClient client = named(clients, arguments.text("client", "main"), "client");
        Object timeout = arguments.take("timeout_ms", null);
        if (timeout == null) {
            return client;
        }
        long timeoutMs = ScenarioArguments.number(timeout, "timeout_ms");
        return client.withTimeout(Duration.ofMillis(timeoutMs));
    }

    /** Returns a stream's id, given its name in this scenario or its number. */
    StreamId stream(Object value) {
        return value instanceof String name
                ? named(streams, name, "stream")
                : new StreamId(ScenarioArguments.number(value, "stream"));
    }

    private Map<String, Object> connect(ScenarioArguments arguments) {
        String name = arguments.text("client");
        KimberliteClient.Builder builder =
                KimberliteClient.builder()
                        .addresses(
                                arguments.list("addresses").stream()
                                        .map(String::valueOf)
                                        .toArray(String[]::new))
                        .tenantId(arguments.number("tenant"));
        String token = arguments.text("token");
        if (!token.isEmpty()) {
            builder.authToken(token);
        }
        arguments
                .map("options")
                .forEach(
                        (option, value) ->
                                builder.option(
                                        option,
                                        value instanceof BigInteger
                                                ? ScenarioArguments.number(value, option)
                                                : value));
        arguments.done();
        clients.put(name, async ? joined(builder.connectAsync()) : builder.connect());
        return Map.of();
    }

    private Map<String, Object> close(ScenarioArguments arguments) {
        String subscription = arguments.text("subscription", null);
        String client = arguments.text("client", "main");
        arguments.done();
        if (subscription == null) {
            named(clients, client, "client").close();
        } else {
            named(subscriptions, subscription, "subscription").close();
        }
        return Map.of();
    }

    private Map<String, Object> createStream(ScenarioArguments arguments) {
        KimberliteClient client = client(arguments);
        String name = arguments.text("name");
        Object value = arguments.any("data_class");
        CreateStreamOptions options =
                CreateStreamOptions.DEFAULT.withExactName(arguments.flag("exact_name"));
        arguments.done();
        StreamId stream;
        if (value instanceof String className) {
            DataClass dataClass = named(CLASSES, className, "data class");
            stream =
                    of(
                            client,
                            c -> c.createStream(name, dataClass, options),
                            c -> c.createStream(name, dataClass, options));
        } else {
            // The enum has no such class, so this calls the method below it.
            int number = (int) ScenarioArguments.number(value, "data_class");
            stream = Waiting.run(client.operations().createStream(name, number));
        }
        streams.put(name, stream);
        return Map.of("stream_id", unsigned(stream.value()));
    }

    private Map<String, Object> append(ScenarioArguments arguments) {
        KimberliteClient client = client(arguments);
        Object stream = arguments.any("stream");
        boolean creates = arguments.has("create_stream");
        List<NewEvent> events = arguments.withAttributes(arguments.events());
        RepeatReport report = new RepeatReport();
        AppendOptions options = arguments.appendOptions(this::stream).withRepeatReport(report);
        arguments.done();
        AppendResult result =
                creates && stream instanceof String name
                        ? of(
                                client,
                                c -> c.append(name, events, options),
                                c -> c.append(name, events, options))
                        : of(
                                client,
                                c -> c.append(stream(stream), events, options),
                                c -> c.append(stream(stream), events, options));
        return Map.of(
                "repeated", report.repeated(),
                "first_offset", unsigned(result.firstOffset()),
                "count", BigInteger.valueOf(result.count()),
                "timestamp_ns", unsigned(result.timestampNs()),
                "position", unsigned(result.position()));
    }

    private static Map<String, Object> events(List<Event> events) {
        Map<String, Object> fields = newEvents(events.stream().map(Event::toNewEvent).toList());
        fields.put("offsets", events.stream().map(event -> unsigned(event.offset())).toList());
        fields.put(
                "timestamps", events.stream().map(event -> unsigned(event.timestampNs())).toList());
        if (events.stream().allMatch(Event::hasOrigin)) {
            fields.put("streams", events.stream().map(Event::stream).toList());
            fields.put(
                    "positions", events.stream().map(event -> unsigned(event.position())).toList());
            fields.put("written_by", column(events, Event::writtenBy));
            fields.put("acting_for", column(events, Event::actingFor));
            fields.put("purposes", column(events, Event::purpose));
        }
        return fields;
    }

    private static Map<String, Object> newEvents(List<NewEvent> events) {
        Map<String, Object> fields = new HashMap<>();
        fields.put("count", BigInteger.valueOf(events.size()));
        fields.put("events", events.stream().map(event -> bytes(event.data())).toList());
        fields.put("types", column(events, NewEvent::type));
        fields.put("subjects", column(events, NewEvent::subject));
        fields.put("event_ids", column(events, NewEvent::eventId));
        fields.put(
                "times",
                column(
                        events,
                        event -> event.timeNs().stream().mapToObj(BigInteger::valueOf).findAny()));
        fields.put("metadata", column(events, NewEvent::metadata));
        return fields;
    }

    private static <E> List<?> column(List<E> events, Function<E, Optional<?>> value) {
        return events.stream().map(event -> value.apply(event).orElse(null)).toList();
    }

    private static Map<String, Object> fromCloudEvents(ScenarioArguments arguments) {
        String json = arguments.text("json");
        arguments.done();
        List<NewEvent> events = NewEvent.fromCloudEvents(json);
        Map<String, Object> fields = newEvents(events);
        fields.put(
                "offsets",
                LongStream.range(0, events.size()).mapToObj(BigInteger::valueOf).toList());
        return fields;
    }

    private Map<String, Object> toCloudEvents(ScenarioArguments arguments) {
        KimberliteClient client = client(arguments);
        StreamId stream = stream(arguments.any("stream"));
        String source = arguments.text("source");
        arguments.done();
        Page page = of(client, c -> c.read(stream), c -> c.read(stream, ReadOptions.DEFAULT));
        return Map.of("lines", page.stream().map(event -> event.toCloudEvent(source)).toList());
    }

    private Map<String, Object> read(ScenarioArguments arguments, boolean filtered) {
        long minPosition = arguments.number("min_position", 0);
        KimberliteClient client = client(arguments).withMinPosition(minPosition);
        StreamId stream = stream(arguments.any("stream"));
        ReadOptions options = arguments.readOptions("max_events", filtered);
        arguments.done();
        Page page = of(client, c -> c.read(stream, options), c -> c.read(stream, options));
        Map<String, Object> fields = events(page);
        fields.put("next_offset", unsigned(page.nextOffset()));
        fields.put("resume_offset", unsigned(page.resumeOffset()));
        fields.put("stream_end_offset", unsigned(page.streamEndOffset()));
        return fields;
    }

    private Map<String, Object> readAll(ScenarioArguments arguments) {
        KimberliteClient client = client(arguments);
        StreamId stream = stream(arguments.any("stream"));
        ReadOptions options = arguments.readOptions("page_events", false);
        arguments.done();
        return events(
                async
                        ? Collector.all(client.async().events(stream, options))
                        : client.events(stream, options).toList());
    }

    private Map<String, Object> subscribe(ScenarioArguments arguments) {
        KimberliteClient client = client(arguments);
        StreamId stream = stream(arguments.any("stream"));
        long from = arguments.number("from_offset", 0);
        String name = arguments.text("subscription", "sub");
        EventFilter filter = arguments.filter();
        SubscribeOptions plain = arguments.subscribeOptions().withFromOffset(from);
        arguments.done();
        SubscribeOptions options =
                filter.equals(EventFilter.ALL) ? plain : plain.withFilter(filter);
        subscriptions.put(
                name,
                of(
                        client,
                        c -> ScenarioSubscription.of(c.subscribe(stream, options)),
                        c -> c.subscribe(stream, options).thenApply(ScenarioSubscription::of)));
        return Map.of();
    }

    private ScenarioSubscription subscription(ScenarioArguments arguments) {
        return named(subscriptions, arguments.text("subscription", "sub"), "subscription");
    }

    private Map<String, Object> next(ScenarioArguments arguments) {
        ScenarioSubscription subscription = subscription(arguments);
        long wanted = arguments.number("wanted", 1);
        Duration timeout = Duration.ofMillis(arguments.number("timeout_ms", 10_000));
        arguments.done();
        Map<String, Object> fields = events(subscription.next(wanted, timeout));
        fields.put("state", subscription.state());
        return fields;
    }

    private Map<String, Object> take(ScenarioArguments arguments) {
        ScenarioSubscription subscription = subscription(arguments);
        long wanted = arguments.number("wanted", 1);
        arguments.done();
        Map<String, Object> fields = events(subscription.take(wanted));
        fields.put("transaction_ends", subscription.transactionEnds());
        fields.put("state", subscription.state());
        return fields;
    }

    private Map<String, Object> actingFor(ScenarioArguments arguments) {
        KimberliteClient client = client(arguments);
        String user = arguments.text("user");
        String purpose = arguments.text("purpose", null);
        String name = arguments.text("as");
        arguments.done();
        clients.put(name, client.actingFor(user, purpose));
        return Map.of();
    }

    private List<StreamAppend> appends(ScenarioArguments arguments) {
        List<NewEvent> events = arguments.withAttributes(arguments.events());
        List<?> counts = arguments.list("counts");
        List<?> offsets = arguments.list("offsets", List.of());
        List<StreamAppend> appends = new ArrayList<>();
        int start = 0;
        for (Object stream : arguments.list("streams")) {
            int i = appends.size();
            int end = start + (int) ScenarioArguments.number(counts.get(i), "counts");
            StreamAppend append = StreamAppend.ofEvents(stream(stream), events.subList(start, end));
            Object at = i < offsets.size() ? offsets.get(i) : null;
            appends.add(at == null ? append : append.at(ScenarioArguments.number(at, "offsets")));
            start = end;
        }
        return appends;
    }

    private Map<String, Object> transact(ScenarioArguments arguments) {
        KimberliteClient client = client(arguments);
        List<StreamAppend> appends = appends(arguments);
        List<?> offsets = arguments.list("unchanged_offsets", List.of());
        List<StreamOffset> unchanged = new ArrayList<>();
        for (Object stream : arguments.list("unchanged_streams", List.of())) {
            long offset = ScenarioArguments.number(offsets.get(unchanged.size()), "the offset");
            unchanged.add(new StreamOffset(stream(stream), offset));
        }
        RepeatReport report = new RepeatReport();
        AppendOptions options = arguments.appendOptions(this::stream).withRepeatReport(report);
        arguments.done();
        TransactResult result =
                of(
                        client,
                        c -> c.transact(appends, unchanged, options),
                        c -> c.transact(appends, unchanged, options));
        return Map.of(
                "repeated", report.repeated(),
                "first_offsets",
                        result.firstOffsets().stream().map(ScenarioValues::unsigned).toList(),
                "timestamp_ns", unsigned(result.timestampNs()),
                "position", unsigned(result.position()));
    }

    private static EventFilter streamFilter(ScenarioArguments arguments) {
        EventFilter filter = arguments.filter().withPrefix(arguments.text("prefix", ""));
        List<?> classes = arguments.list("data_classes", null);
        return classes == null
                ? filter
                : filter.withDataClasses(
                        classes.stream()
                                .map(name -> named(CLASSES, (String) name, "data class"))
                                .toList());
    }

    private Map<String, Object> follow(String operation, ScenarioArguments arguments) {
        KimberliteClient client = client(arguments);
        String name = arguments.text("subscription", "sub");
        SubscribeOptions options = arguments.subscribeOptions().withFilter(streamFilter(arguments));
        Place start = Place.before(arguments.number("from_position", 0));
        boolean now = arguments.flag("from_now");
        Place from = now ? Place.NOW : start;
        ScenarioSubscription opened;
        if (operation.equals("reader")) {
            String reader = arguments.text("name");
            arguments.done();
            opened =
                    of(
                            client,
                            c -> ScenarioSubscription.of(c.reader(reader, options.withFrom(from))),
                            c ->
                                    c.reader(reader, options.withFrom(from))
                                            .thenApply(ScenarioSubscription::of));
        } else {
            StreamId stream = stream(arguments.take("from_stream", BigInteger.ZERO));
            Place place = new Place(from.position(), stream, arguments.number("from_offset", 0));
            arguments.done();
            opened =
                    of(
                            client,
                            c -> ScenarioSubscription.of(c.follow(options.withFrom(place))),
                            c ->
                                    c.follow(options.withFrom(place))
                                            .thenApply(ScenarioSubscription::of));
        }
        subscriptions.put(name, opened);
        return Map.of();
    }

    private Map<String, Object> place(ScenarioArguments arguments) {
        ScenarioSubscription subscription = subscription(arguments);
        arguments.done();
        Place place = subscription.place();
        return Map.of(
                "position", unsigned(place.position()),
                "stream_id", unsigned(place.streamId().value()),
                "next_offset", unsigned(place.offset()));
    }

    private Map<String, Object> commit(ScenarioArguments arguments) {
        ScenarioSubscription subscription = subscription(arguments);
        long event = arguments.number("event");
        arguments.done();
        subscription.commit((int) event);
        return Map.of();
    }

    private Map<String, Object> query(ScenarioArguments arguments) {
        long minPosition = arguments.number("min_position", 0);
        KimberliteClient client = client(arguments).withMinPosition(minPosition);
        String sql = arguments.text("sql");
        List<Object> params = new ArrayList<>();
        arguments.list("params", List.of()).forEach(value -> params.add(param(value)));
        List<?> times = arguments.list("times", List.of());
        for (Object time : times) {
            params.add(Times.instant(ScenarioArguments.number(time, "times")));
        }
        Object position = arguments.take("at_position", null);
        Object time = arguments.take("at_timestamp_ns", null);
        arguments.done();
        QueryResult<Row> result;
        if (position == null && time == null) {
            result = of(client, c -> c.query(sql, params), c -> c.query(sql, params));
        } else {
            At at =
                    position != null
                            ? At.position(ScenarioArguments.number(position, "at_position"))
                            : At.timestampNs(ScenarioArguments.number(time, "at_timestamp_ns"));
            result = of(client, c -> c.queryAt(at, sql, params), c -> c.queryAt(at, sql, params));
        }
        Map<String, Object> fields = new HashMap<>();
        fields.put("rows", BigInteger.valueOf(result.size()));
        fields.put("values", result.stream().map(ScenarioOperations::cells).toList());
        fields.put("columns", result.columns().stream().map(Column::name).toList());
        fields.put("position", unsigned(result.position()));
        if (!times.isEmpty()) {
            fields.put("times", result.stream().map(ScenarioOperations::time).toList());
        }
        return fields;
    }

    /** Returns a row's first value as a time, in nanoseconds. */
    private static List<Object> time(Row row) {
        return List.of(unsigned(Times.ns(row.getInstant(0))));
    }

    private static Object param(Object value) {
        if (value instanceof BigInteger number) {
            return number.longValueExact();
        }
        return value instanceof ByteBuffer data ? ScenarioValues.data(data) : value;
    }

    private static List<Object> cells(Row row) {
        List<Object> cells = new ArrayList<>();
        for (int i = 0; i < row.columns().size(); i++) {
            cells.add(ScenarioValues.cell(row.get(i)));
        }
        return cells;
    }

    private Map<String, Object> streamInfo(ScenarioArguments arguments) {
        KimberliteClient client = client(arguments);
        String name = arguments.text("name", null);
        StreamId stream = name == null ? stream(arguments.any("stream")) : null;
        arguments.done();
        StreamInfo info =
                name == null
                        ? of(client, c -> c.stream(stream), c -> c.stream(stream))
                        : of(client, c -> c.stream(name), c -> c.stream(name));
        String dataClass =
                CLASSES.entrySet().stream()
                        .filter(entry -> entry.getValue() == info.dataClass())
                        .findFirst()
                        .orElseThrow()
                        .getKey();
        return Map.of(
                "stream_id", unsigned(info.id().value()),
                "name", info.name(),
                "data_class", dataClass,
                "next_offset", unsigned(info.nextOffset()),
                "data_bytes", unsigned(info.dataBytes()),
                "created_ns", unsigned(info.createdNs()),
                "last_timestamp_ns", unsigned(info.lastTimestampNs()),
                "head", bytes(info.head()));
    }

    @Override
    public void close() {
        subscriptions.values().forEach(ScenarioSubscription::close);
        clients.values().forEach(KimberliteClient::close);
    }
}
