// Package otelkimberlite traces Kimberlite clients with OpenTelemetry. It is a separate module, so
// that the client does not depend on OpenTelemetry.
package otelkimberlite

import (
	"context"
	"fmt"
	"regexp"
	"strconv"

	kimberlite "github.com/kimberlitedb/kimberlite-go"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
)

// Options are the options of [Instrument].
type Options struct {
	_ struct{}
	// TracerProvider defaults to the global one.
	TracerProvider trace.TracerProvider
	// Propagate makes sampled writes add a traceparent to the metadata of their events. A retry
	// with the key of an error must then come from the same process.
	Propagate bool
}

// Instrument records a span for each call of a client and of its views. Calling it again replaces
// the options.
func Instrument(client *kimberlite.Client, options Options) {
	provider := options.TracerProvider
	if provider == nil {
		provider = otel.GetTracerProvider()
	}
	// A connected client has already loaded the library.
	version, _ := kimberlite.LibraryVersion()
	spans := provider.Tracer("kimberlite", trace.WithInstrumentationVersion(version))
	client.SetTracer(tracer{spans, options.Propagate})
}

// WriterContext returns ctx with the span that wrote an event, for use as a parent or link. If the
// event has no valid traceparent, ctx is unchanged.
func WriterContext(ctx context.Context, event kimberlite.Event) context.Context {
	metadata, err := event.MetadataMap()
	if err != nil {
		return ctx
	}
	traceparent, _ := metadata["traceparent"].(string)
	// The propagator rejects flags that it does not know, which W3C Trace Context says to ignore.
	if found := traceFlags.FindStringSubmatch(traceparent); found != nil {
		flags, _ := strconv.ParseUint(found[2], 16, 8)
		traceparent = found[1] + (trace.TraceFlags(flags) & trace.FlagsSampled).String()
	}
	carrier := propagation.MapCarrier{"traceparent": traceparent}
	return propagation.TraceContext{}.Extract(ctx, carrier)
}

type tracer struct {
	spans     trace.Tracer
	propagate bool
}

func (t tracer) StartCall(
	ctx context.Context, call kimberlite.TracedCall,
) (traceparent string, end func(kimberlite.CallOutcome)) {
	_, span := t.spans.Start(ctx, call.Operation,
		trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(attributesOf(call)...))
	if ids := span.SpanContext(); t.propagate && call.Events > 0 && ids.IsSampled() {
		traceparent = fmt.Sprintf("00-%s-%s-%s", ids.TraceID(), ids.SpanID(), ids.TraceFlags())
	}
	return traceparent, func(outcome kimberlite.CallOutcome) {
		if outcome.SQL != "" {
			span.SetAttributes(attribute.String("db.query.text", outcome.MaskedSQL()))
		}
		if err := outcome.Err; err != nil {
			// The message is omitted, because it can quote SQL.
			span.SetStatus(codes.Error, "")
			span.SetAttributes(attribute.String("error.type", err.Code.Name()),
				attribute.String("db.response.status_code", err.Code.Name()))
		}
		span.End()
	}
}

var (
	traceFlags = regexp.MustCompile(`^(00-.{49}-)([0-9a-f]{2})$`)
	server     = regexp.MustCompile(`^embedded:|^memory:|^(?:\w+://)?\[?([^\]/]+)\]?:(\d{1,5})$`)
)

func attributesOf(call kimberlite.TracedCall) []attribute.KeyValue {
	all := []attribute.KeyValue{
		attribute.String("db.system.name", "kimberlite"),
		attribute.String("db.namespace", strconv.FormatUint(call.TenantID, 10)),
		attribute.String("db.operation.name", call.Operation),
	}
	if found := server.FindStringSubmatch(call.Address); found != nil {
		if port, err := strconv.Atoi(found[2]); err == nil {
			all = append(all,
				attribute.String("server.address", found[1]), attribute.Int("server.port", port))
		}
	}
	if call.Stream != 0 {
		all = append(all, attribute.Int64("kimberlite.stream.id", int64(call.Stream)))
	}
	if call.Events > 1 {
		all = append(all, attribute.Int("db.operation.batch.size", call.Events))
	}
	return all
}
