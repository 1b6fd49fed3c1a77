package com.kimberlite;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.google.gson.Gson;
import com.google.gson.JsonParser;

import io.opentelemetry.api.common.Attributes;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.context.Context;
import io.opentelemetry.sdk.OpenTelemetrySdk;
import io.opentelemetry.sdk.testing.exporter.InMemorySpanExporter;
import io.opentelemetry.sdk.trace.SdkTracerProvider;
import io.opentelemetry.sdk.trace.data.SpanData;
import io.opentelemetry.sdk.trace.data.StatusData;
import io.opentelemetry.sdk.trace.export.SimpleSpanProcessor;
import io.opentelemetry.sdk.trace.samplers.Sampler;

import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.condition.DisabledOnOs;
import org.junit.jupiter.api.condition.OS;
import org.junit.jupiter.api.io.TempDir;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;

/** Tracing with the OpenTelemetry SDK, against the cases that all SDKs share. */
class TelemetryTest {
    private final InMemorySpanExporter exporter = InMemorySpanExporter.create();
    private final OpenTelemetrySdk sdk = sdk(Sampler.alwaysOn());
    private final KimberliteClient client =
            KimberliteClient.builder()
                    .addresses("memory:?allow_removal=lazy")
                    .tenantId(7)
                    .connect();
    private final StreamId stream = client.createStream("secret", DataClass.NON_PHI);

    private OpenTelemetrySdk sdk(Sampler sampler) {
        var provider = SdkTracerProvider.builder().setSampler(sampler);
        provider.addSpanProcessor(SimpleSpanProcessor.create(exporter));
        return OpenTelemetrySdk.builder().setTracerProvider(provider.build()).build();
    }

    @BeforeEach
    void instrument() {
        KimberliteTelemetry.instrument(client, sdk, true);
    }

    @AfterEach
    void close() {
        client.close();
    }

    private static <T> List<T> cases(String name, Class<T[]> type) throws IOException {
        String text = Files.readString(Path.of("../../test-fixtures/tracing.json"));
        var list = JsonParser.parseString(text).getAsJsonObject().get(name);
        return new ArrayList<>(List.of(new Gson().fromJson(list, type)));
    }

    private static Map<String, String> strings(Attributes attributes) {
        Map<String, String> all = new TreeMap<>();
        attributes.forEach((key, value) -> all.put(key.getKey(), value.toString()));
        return all;
    }

    private SpanData last() {
        List<SpanData> spans = exporter.getFinishedSpanItems();
        return spans.get(spans.size() - 1);
    }

    private String lastTraceparent() {
        // The flags say that the trace is sampled and that its id is random.
        return "00-" + last().getTraceId() + "-" + last().getSpanId() + "-03";
    }

    private void tour() {
        KimberliteClient view = client.actingFor("secret").withStaleReads();
        NewEvent event = NewEvent.of("secret");
        view.createStream("secret", DataClass.NON_PHI);
        view.append(stream, event, event);
        long position = view.async().transact(StreamAppend.of(stream, event)).join().position();
        view.read(stream);
        try (var events = view.events(stream, ReadOptions.DEFAULT)) {
            assertEquals(3, events.filter(one -> one.metadata().isPresent()).count());
        }
        view.queryAt(At.position(position), "SELECT 'secret', ?", List.of("secret"));
        view.queryCursor("SELECT 1", List.of()).close();
        assertThrows(QuerySyntaxException.class, () -> view.query("SELECT FROM 'a' 'b' 'secret'"));
        view.subscribe(stream, SubscribeOptions.DEFAULT).close();
        view.follow(SubscribeOptions.DEFAULT).close();
        try (NamedReader reader = view.reader("secret", SubscribeOptions.DEFAULT)) {
            reader.commit(reader.place());
        }
        view.readers();
        view.deleteReader("secret");
        view.streams();
        view.stream(stream);
        view.stream("secret");
        view.openProducer();
        view.verify(stream);
        view.verifyLocally(stream);
        view.createTenant(8);
        view.tenants();
        view.deleteTenant(8);
        var hold = PlaceHoldOptions.DEFAULT.withSubject("secret").withInAdvance(true);
        view.placeHold("secret", hold);
    }

    /** A view's calls are children of the current span, and record only the shared attributes. */
    @Test
    void everyCallHasItsSpan() throws IOException {
        Span request = sdk.getTracer("test").spanBuilder("request").startSpan();
        Runnable calls = this::tour;
        Context.root().with(request).wrap(calls).run();
        List<String> lines = new ArrayList<>();
        for (SpanData span : exporter.getFinishedSpanItems()) {
            Map<String, String> own = strings(span.getAttributes());
            assertEquals("kimberlite", own.remove("db.system.name"));
            assertEquals("7", own.remove("db.namespace"));
            assertEquals(span.getName(), own.remove("db.operation.name"));
            assertEquals(SpanKind.CLIENT, span.getKind());
            assertEquals(request.getSpanContext(), span.getParentSpanContext());
            boolean failed = own.containsKey("error.type");
            assertEquals(failed ? StatusData.error() : StatusData.unset(), span.getStatus());
            assertEquals(List.of(), span.getEvents());
            StringBuilder line = new StringBuilder(span.getName());
            own.forEach((key, value) -> line.append(" " + key + "=" + value));
            lines.add(line.toString());
        }
        assertEquals(cases("spans", String[].class), lines);
    }

    /** Literals are masked, also where a statement is truncated; only servers have an address. */
    @Test
    void statementsAndAddresses() throws IOException {
        List<String[]> pairs = cases("statements", String[][].class);
        pairs.add(new String[] {"SELECT '" + "''s".repeat(9000) + "', 1", "SELECT ?"});
        for (String[] pair : pairs) {
            client.async().query(pair[0]).exceptionally(error -> null).join();
            Map<String, String> found = strings(last().getAttributes());
            assertEquals(pair[1], found.getOrDefault("db.query.text", ""));
        }
        for (String[] pair : cases("addresses", String[][].class)) {
            var found = strings(KimberliteTelemetry.clientAttributes(1, List.of(pair[0])));
            found.keySet().removeIf(key -> key.startsWith("db."));
            assertEquals(pair[1], String.join(" ", found.values()));
        }
    }

    /** The context is added only where it fits. */
    @Test
    void metadataKeepsItsBytes() throws IOException {
        String head = "{\"a\":\"é" + "x".repeat(Limits.METADATA_BYTES - 82);
        List<String[]> pairs = cases("metadata", String[][].class);
        pairs.add(new String[] {head + "\"}", head + "\",\"traceparent\":\"@\"}"});
        pairs.add(new String[] {head + "x\"}", head + "x\"}"});
        NewEvent event = NewEvent.of("d").withSubject("s");
        List<NewEvent> given = new ArrayList<>(List.of(event.withEventId("1")));
        List<NewEvent> stored = new ArrayList<>(given);
        pairs.forEach(pair -> given.add(event.withMetadata(pair[0])));
        client.append(stream, given, AppendOptions.DEFAULT);
        stored.set(0, given.get(0).withMetadata("{\"traceparent\":\"" + lastTraceparent() + "\"}"));
        for (String[] pair : pairs) {
            stored.add(event.withMetadata(pair[1].replace("@", lastTraceparent())));
        }
        assertEquals(stored, client.read(stream).stream().map(Event::toNewEvent).toList());
        byte[] half = new byte[Limits.EVENT_BYTES];
        assertEquals(2, client.append(stream, half, half).count());
    }

    /** Only a valid top-level traceparent counts. */
    @Test
    void theWritersContext() throws IOException {
        KimberliteTelemetry.instrument(client, sdk);
        for (String[] pair : cases("trace_ids", String[][].class)) {
            long offset =
                    client.append(stream, NewEvent.of("").withMetadata(pair[0])).firstOffset();
            Event event = client.read(stream).get((int) offset);
            SpanContext writer =
                    Span.fromContext(KimberliteTelemetry.writerContext(event)).getSpanContext();
            assertEquals(pair[1], writer.isValid() ? writer.getTraceId() : "");
        }
    }

    /** Idempotent writes have a context, unlike keyed and unsampled ones. */
    @Test
    void writesWithoutContext() {
        AppendOptions keyed =
                AppendOptions.DEFAULT.withKey(new AppendKey(client.openProducer(), 1));
        AppendOptions idempotent = AppendOptions.DEFAULT.withIdempotent(true);
        for (int attempt = 0; attempt < 2; attempt++) {
            client.append(stream, List.of(NewEvent.of("").withEventId("1")), idempotent);
            client.append(stream, List.of(NewEvent.of("keyed")), keyed);
        }
        KimberliteTelemetry.instrument(client, sdk(Sampler.alwaysOff()), true);
        assertEquals(2, client.append(stream, NewEvent.of("unsampled")).firstOffset());
        var traced = client.read(stream).stream().map(event -> event.metadata().isPresent());
        assertEquals(List.of(true, false, false), traced.toList());
    }

    /** The span of a cancelled future ends with the outcome of its call. */
    @Test
    void anAbandonedCallEndsItsSpan() throws InterruptedException {
        BlockingQueue<Runnable> tasks = new LinkedBlockingQueue<>();
        try (var own =
                KimberliteClient.builder().addresses("memory:").executor(tasks::add).connect()) {
            KimberliteTelemetry.instrument(own, sdk);
            var call = own.async().stream("missing");
            Runnable finish = tasks.take();
            call.cancel(true);
            finish.run();
            assertEquals("STREAM_NOT_FOUND", strings(last().getAttributes()).get("error.type"));
        }
    }

    /** A server accepts the key of an append that timed out only with identical events. */
    @Test
    @DisabledOnOs(OS.WINDOWS)
    void aRetryRepeatsTheFirstContext(@TempDir Path directory) throws Exception {
        try (TestServer server = new TestServer(directory);
                KimberliteClient remote = server.connect()) {
            KimberliteTelemetry.instrument(remote, sdk, true);
            StreamId id = remote.createStream("s", DataClass.NON_PHI);
            NewEvent event = NewEvent.of("once");
            remote.append(id, event);
            assertEquals("127.0.0.1", strings(last().getAttributes()).get("server.address"));
            server.signal("STOP");
            // The signal takes effect asynchronously.
            KimberliteClient hurried = remote.withTimeout(Duration.ofMillis(100));
            assertThrows(
                    TimedOutException.class,
                    () -> {
                        while (true) {
                            hurried.streams();
                        }
                    });
            var error = assertThrows(TimedOutException.class, () -> hurried.append(id, event));
            String first = "{\"traceparent\":\"" + lastTraceparent() + "\"}";
            server.signal("CONT");
            AppendOptions retry = AppendOptions.DEFAULT.withKey(error.appendKey().orElseThrow());
            assertEquals(1, remote.append(id, List.of(event), retry).firstOffset());
            assertEquals(first, remote.read(id).get(1).metadata().orElseThrow());
        }
    }
}
