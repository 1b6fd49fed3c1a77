package com.kimberlite;

import static java.nio.charset.StandardCharsets.UTF_8;

import io.opentelemetry.api.OpenTelemetry;
import io.opentelemetry.api.common.Attributes;
import io.opentelemetry.api.common.AttributesBuilder;
import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.SpanBuilder;
import io.opentelemetry.api.trace.SpanContext;
import io.opentelemetry.api.trace.SpanKind;
import io.opentelemetry.api.trace.StatusCode;
import io.opentelemetry.api.trace.Tracer;
import io.opentelemetry.api.trace.propagation.W3CTraceContextPropagator;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.propagation.TextMapGetter;

import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** OpenTelemetry tracing. It requires {@code io.opentelemetry:opentelemetry-api}. */
// A transitive requirement would make every modular program need OpenTelemetry to compile.
@SuppressWarnings("exports")
public final class KimberliteTelemetry {
    private static final Pattern MEMBER = Pattern.compile("\"traceparent\"\\s*:\\s*\"([^\"]*)\"");

    private static final Pattern SERVER =
            Pattern.compile("(?!embedded:|memory:)(?:\\w+://)?\\[?([^\\]/]+)\\]?:(\\d{1,5})");

    private final Tracer tracer;
    private final Attributes common;
    private final boolean propagate;

    private KimberliteTelemetry(Tracer tracer, Attributes common, boolean propagate) {
        this.tracer = tracer;
        this.common = common;
        this.propagate = propagate;
    }

    /**
     * Records a span for each call of a client and of its views, without changing any event.
     *
     * @param client the client
     * @param openTelemetry provides the tracer
     */
    public static void instrument(KimberliteClient client, OpenTelemetry openTelemetry) {
        instrument(client, openTelemetry, false);
    }

    /**
     * Records a span for each call of a client and of its views. Calling it again replaces the
     * settings.
     *
     * @param client the client
     * @param openTelemetry provides the tracer
     * @param propagate whether sampled writes add a {@code traceparent} to the metadata of their
     *     events. A retry with the key of an error must then come from the same process.
     */
    public static void instrument(
            KimberliteClient client, OpenTelemetry openTelemetry, boolean propagate) {
        Connection connection = client.operations().connection();
        Tracer tracer = openTelemetry.getTracer("kimberlite", KimberliteClient.libraryVersion());
        Attributes common = clientAttributes(connection.tenantId, connection.addresses);
        connection.setTracing(new KimberliteTelemetry(tracer, common, propagate)::start);
    }

    /**
     * Returns the current context with the span that wrote an event, for use as a parent or link.
     *
     * @param event an event that was read
     * @return the context, which is unchanged if the event has no valid {@code traceparent}
     */
    public static Context writerContext(Event event) {
        var carrier = Map.of("traceparent", Metadata.find(event.metadata().orElse(""), MEMBER));
        return W3CTraceContextPropagator.getInstance()
                .extract(Context.current(), carrier, new MapGetter());
    }

    private static final class MapGetter implements TextMapGetter<Map<String, String>> {
        // The program chooses its version of OpenTelemetry, and earlier ones require this method.
        @Override
        @SuppressWarnings("deprecation")
        public Iterable<String> keys(Map<String, String> carrier) {
            return carrier.keySet();
        }

        @Override
        public String get(Map<String, String> carrier, String key) {
            return carrier.get(key);
        }
    }

    static Attributes clientAttributes(long tenantId, List<String> addresses) {
        AttributesBuilder all = Attributes.builder().put("db.system.name", "kimberlite");
        all.put("db.namespace", Long.toUnsignedString(tenantId));
        Matcher server = SERVER.matcher(addresses.size() == 1 ? addresses.get(0) : "");
        if (server.matches()) {
            all.put("server.address", server.group(1));
            all.put("server.port", Long.parseLong(server.group(2)));
        }
        return all.build();
    }

    private Tracing.Started start(String operation, long stream, String sql, int events) {
        SpanBuilder builder = tracer.spanBuilder(operation).setSpanKind(SpanKind.CLIENT);
        builder.setAllAttributes(common).setAttribute("db.operation.name", operation);
        if (stream != 0) {
            builder.setAttribute("kimberlite.stream.id", stream);
        }
        if (events > 1) {
            builder.setAttribute("db.operation.batch.size", events);
        }
        Span span = builder.startSpan();
        String traceparent = events == 0 ? null : traceparent(span.getSpanContext());
        return new Tracing.Started(traceparent, error -> end(span, sql, error));
    }

    private String traceparent(SpanContext ids) {
        if (!propagate || !ids.isSampled()) {
            return null;
        }
        return "00-" + ids.getTraceId() + "-" + ids.getSpanId() + "-" + ids.getTraceFlags().asHex();
    }

    private static void end(Span span, String sql, KimberliteException error) {
        if (error != null) {
            // The message is omitted, because it can quote SQL.
            span.setStatus(StatusCode.ERROR).setAttribute("error.type", error.errorName());
            span.setAttribute("db.response.status_code", error.errorName());
        } else if (sql != null) {
            // Masking is reliable only for valid SQL.
            byte[] text = sql.getBytes(UTF_8);
            int length = (int) Failure.check(Native.maskSql(text));
            span.setAttribute("db.query.text", new String(text, 0, length, UTF_8));
        }
        span.end();
    }
}
