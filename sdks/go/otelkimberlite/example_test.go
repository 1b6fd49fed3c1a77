package otelkimberlite_test

import (
	"context"
	"fmt"
	"log"

	kimberlite "github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/otelkimberlite"
	"go.opentelemetry.io/otel"
	sdk "go.opentelemetry.io/otel/sdk/trace"
)

// A consumer continues the writer's trace.
func Example() {
	otel.SetTracerProvider(sdk.NewTracerProvider())
	ctx, tracer := context.Background(), otel.Tracer("clinic")
	client, err := kimberlite.Connect(kimberlite.Config{Addresses: []string{"memory:"}})
	if err != nil {
		log.Fatal(err)
	}
	defer client.Close()
	visits, err := client.CreateStream(ctx, "visits", kimberlite.DataClassPHI)
	if err != nil {
		log.Fatal(err)
	}
	// cut-begin
	otelkimberlite.Instrument(client, otelkimberlite.Options{Propagate: true})

	request, admit := tracer.Start(ctx, "admit")
	if _, err := client.Append(request, visits, [][]byte{[]byte("admitted")}); err != nil {
		log.Fatal(err)
	}
	admit.End()

	for event, err := range client.EventsWith(ctx, visits, kimberlite.ReadParams{}) {
		if err != nil {
			log.Fatal(err)
		}
		_, bill := tracer.Start(otelkimberlite.WriterContext(ctx, event), "bill")
		fmt.Println("same trace:", bill.SpanContext().TraceID() == admit.SpanContext().TraceID())
		bill.End()
	}
	// cut-end

	// Output: same trace: true
}
