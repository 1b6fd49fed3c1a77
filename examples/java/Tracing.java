import com.kimberlite.DataClass;
import com.kimberlite.Event;
import com.kimberlite.KimberliteClient;
import com.kimberlite.KimberliteTelemetry;
import com.kimberlite.NewEvent;
import com.kimberlite.StreamId;

import io.opentelemetry.api.trace.Span;
import io.opentelemetry.api.trace.Tracer;
import io.opentelemetry.context.Context;
import io.opentelemetry.context.Scope;
import io.opentelemetry.sdk.OpenTelemetrySdk;

/** Continues a writer's OpenTelemetry trace in a consumer. */
public class Tracing {
    @SuppressWarnings("try")
    public static void main(String[] arguments) {
        try (OpenTelemetrySdk openTelemetry = OpenTelemetrySdk.builder().build();
                KimberliteClient client = KimberliteClient.connect("memory:")) {
            Tracer tracer = openTelemetry.getTracer("clinic");
            StreamId visits = client.createStream("visits", DataClass.PHI);
            // cut-begin
            KimberliteTelemetry.instrument(client, openTelemetry, /* propagate= */ true);

            Span admit = tracer.spanBuilder("admit").startSpan();
            try (Scope scope = admit.makeCurrent()) {
                client.append(visits, NewEvent.of("admitted"));
            } finally {
                admit.end();
            }

            for (Event event : client.read(visits)) {
                Context writer = KimberliteTelemetry.writerContext(event);
                Span bill = tracer.spanBuilder("bill").setParent(writer).startSpan();
                String id = bill.getSpanContext().getTraceId();
                System.out.println("same trace: " + id.equals(admit.getSpanContext().getTraceId()));
                bill.end();
            }
            // cut-end
        }
    }
}
