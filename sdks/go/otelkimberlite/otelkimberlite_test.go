package otelkimberlite

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	kimberlite "github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/internal/built"
	"github.com/kimberlitedb/kimberlite-go/kimberlitesql"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"
)

func TestMain(m *testing.M) {
	built.Use()
	m.Run()
}

var background = context.Background()

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func equal[T any](t *testing.T, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %v\nwant %v", got, want)
	}
}

// fixture is an instrumented client with a stream, and the cases that all SDKs share.
type fixture struct {
	client   *kimberlite.Client
	stream   kimberlite.StreamID
	exporter *tracetest.InMemoryExporter
	provider *sdk.TracerProvider

	Spans                           []string
	Statements, Metadata, Addresses [][2]string
	TraceIDs                        [][2]string `json:"trace_ids"`
}

func setUp(t *testing.T) *fixture {
	if _, err := os.Stat("../../../test-fixtures"); err != nil {
		t.Skip("the shared cases are only in the repository")
	}
	f := &fixture{exporter: tracetest.NewInMemoryExporter()}
	check(json.Unmarshal(must(os.ReadFile("../../../test-fixtures/tracing.json")), f))
	config := kimberlite.Config{Addresses: []string{"memory:?allow_removal=lazy"}, TenantID: 7}
	f.client = must(kimberlite.Connect(config))
	t.Cleanup(func() { check(f.client.Close()) })
	f.stream = must(f.client.CreateStream(background, "secret", kimberlite.DataClassNonPHI))
	f.provider = sdk.NewTracerProvider(sdk.WithSyncer(f.exporter))
	Instrument(f.client, Options{TracerProvider: f.provider, Propagate: true})
	return f
}

func (f *fixture) lastTraceparent() string {
	spans := f.exporter.GetSpans()
	ids := spans[len(spans)-1].SpanContext
	return fmt.Sprintf("00-%s-%s-01", ids.TraceID(), ids.SpanID())
}

// takeSpan removes the only finished span, and returns its attributes.
func (f *fixture) takeSpan(t *testing.T) map[string]string {
	t.Helper()
	spans, found := f.exporter.GetSpans(), map[string]string{}
	f.exporter.Reset()
	equal(t, len(spans), 1)
	for _, pair := range spans[0].Attributes {
		found[string(pair.Key)] = pair.Value.String()
	}
	return found
}

func (f *fixture) read(from kimberlite.Offset) []kimberlite.Event {
	return must(f.client.Read(background, f.stream, kimberlite.ReadOptions{FromOffset: from}))
}

func tour(ctx context.Context, t *testing.T, client *kimberlite.Client) {
	events := [][]byte{[]byte("secret"), []byte("secret")}
	stream := must(client.CreateStream(ctx, "secret", kimberlite.DataClassNonPHI))
	must(client.Append(ctx, stream, events))
	position := must(client.Transact(ctx, kimberlite.AppendTo(stream, events[:1]))).Position
	must(client.Read(ctx, stream, kimberlite.ReadOptions{}))
	for event, err := range client.EventsWith(ctx, stream, kimberlite.ReadParams{}) {
		equal(t, must(event, err).Metadata() != "", true)
	}
	must(client.QueryAt(ctx, kimberlite.AtPosition(position), "SELECT 'secret', ?", "secret"))
	must(client.QueryWith(ctx, kimberlite.QueryOptions{Batches: true}, "SELECT 1")).Close()
	_, err := client.Query(ctx, "SELECT FROM 'a' 'b' 'secret'")
	equal(t, errors.Is(err, kimberlite.ErrQuerySyntax), true)
	check(must(client.Subscribe(ctx, stream, 0)).Close())
	check(must(client.FollowWith(ctx, kimberlite.SubscribeParams{})).Close())
	reader := must(client.ReaderWith(ctx, "secret", kimberlite.SubscribeParams{}))
	check(reader.CommitPlace(ctx, reader.Place()))
	check(reader.Close())
	must(client.ListReaders(ctx))
	check(client.DeleteReader(ctx, "secret"))
	must(client.Streams(ctx))
	must(client.StreamInfo(ctx, stream))
	must(client.StreamByName(ctx, "secret"))
	must(client.OpenProducer(ctx))
	must(client.Verify(ctx, stream))
	must(client.VerifyLocally(ctx, stream))
	must(client.CreateTenant(ctx, 8))
	must(client.Tenants(ctx))
	check(client.DeleteTenant(ctx, 8))
	hold := kimberlite.PlaceHoldOptions{Subject: kimberlite.Ptr("s"), InAdvance: true}
	must(client.PlaceHold(ctx, "secret", hold))
}

// A view's calls are children of the context's span, and record only the shared attributes.
func TestEveryCallHasItsSpan(t *testing.T) {
	f := setUp(t)
	ctx, request := f.provider.Tracer("test").Start(background, "request")
	tour(ctx, t, must(f.client.ActingFor("secret", "")))
	var lines []string
	for _, span := range f.exporter.GetSpans() {
		var pairs []string
		for _, pair := range span.Attributes {
			pairs = append(pairs, string(pair.Key)+"="+pair.Value.String())
		}
		equal(t, strings.Join(pairs[:3], " "),
			"db.system.name=kimberlite db.namespace=7 db.operation.name="+span.Name)
		slices.Sort(pairs[3:])
		line := strings.Join(append([]string{span.Name}, pairs[3:]...), " ")
		equal(t, span.SpanKind, trace.SpanKindClient)
		equal(t, span.Parent.SpanID(), request.SpanContext().SpanID())
		equal(t, span.Status.Code == codes.Error, strings.Contains(line, "error.type"))
		equal(t, len(span.Status.Description)+len(span.Events), 0)
		lines = append(lines, line)
	}
	equal(t, lines, f.Spans)
}

// Literals are masked, also where a statement is truncated; only servers have an address.
func TestStatementsAndAddresses(t *testing.T) {
	f := setUp(t)
	own := func(call kimberlite.TracedCall) string {
		var values []string
		for _, pair := range attributesOf(call)[3:] {
			values = append(values, pair.Value.String())
		}
		return strings.Join(values, " ")
	}
	truncated := [2]string{"SELECT '" + strings.Repeat("''s", 9000) + "', 1", "SELECT ?"}
	for _, pair := range append(f.Statements, truncated) {
		_, _ = f.client.Query(background, pair[0])
		equal(t, f.takeSpan(t)["db.query.text"], pair[1])
	}
	for _, pair := range f.Addresses {
		equal(t, own(kimberlite.TracedCall{Address: pair[0]}), pair[1])
	}
}

// The context is added only where it fits, and never to the caller's memory.
func TestMetadataKeepsItsBytes(t *testing.T) {
	f := setUp(t)
	head := `{"a":"` + strings.Repeat("x", kimberlite.LimitMetadataBytes-80)
	pairs := append(f.Metadata, [2]string{head + `"}`, head + `","traceparent":"@"}`},
		[2]string{head + `x"}`, head + `x"}`})
	events := []kimberlite.NewEvent{{Data: []byte("d"), Subject: "s", EventID: "1"}}
	for _, pair := range pairs {
		events = append(events, kimberlite.NewEvent{Data: []byte("d"), Metadata: pair[0]})
	}
	must(f.client.AppendEvents(background, f.stream, events))
	for i, pair := range pairs {
		events[i+1].Metadata = strings.Replace(pair[1], "@", f.lastTraceparent(), 1)
	}
	events[0].Metadata = `{"traceparent":"` + f.lastTraceparent() + `"}`
	stored := f.read(0)
	for i, event := range events {
		equal(t, stored[i].ToNewEvent(), event)
	}
	half := make([]byte, kimberlite.LimitEventBytes)
	must(f.client.Append(background, f.stream, [][]byte{half, half}))
	must(f.client.Append(background, f.stream, [][]byte{half[:1]}))
	equal(t, half[1], 0)
}

// Only a valid top-level traceparent counts.
func TestWriterContext(t *testing.T) {
	f := setUp(t)
	f.client.SetTracer(nil)
	for _, pair := range f.TraceIDs {
		events := []kimberlite.NewEvent{{Metadata: pair[0]}}
		event := f.read(must(f.client.AppendEvents(background, f.stream, events)).FirstOffset)[0]
		writer := trace.SpanContextFromContext(WriterContext(background, event))
		equal(t, writer.TraceID().String(), fmt.Sprintf("%032s", pair[1]))
		equal(t, writer.IsSampled(), pair[1] != "")
	}
}

// Idempotent writes have a context; keyed, unsampled and unpropagated ones do not.
func TestWritesWithoutContext(t *testing.T) {
	f := setUp(t)
	key := kimberlite.AppendKey{ProducerID: must(f.client.OpenProducer(background)), Sequence: 1}
	plain, identified := [][]byte{{1}}, []kimberlite.NewEvent{{EventID: "1"}}
	for range 2 {
		must(f.client.AppendEvents(background, f.stream, identified, kimberlite.Idempotent()))
		must(f.client.Append(background, f.stream, plain, kimberlite.Key(key)))
	}
	Instrument(f.client, Options{TracerProvider: f.provider})
	must(f.client.Append(background, f.stream, plain))
	never := sdk.NewTracerProvider(sdk.WithSampler(sdk.NeverSample()))
	Instrument(f.client, Options{TracerProvider: never, Propagate: true})
	equal(t, must(f.client.Append(background, f.stream, plain)), 3)
	for i, event := range f.read(0) {
		equal(t, event.Metadata() != "", i == 0)
	}
}

// canceller cancels a call when its span starts, which is too late to prevent its submission.
type canceller struct {
	tracetest.SpanRecorder
	cancel context.CancelFunc
}

func (c *canceller) OnStart(context.Context, sdk.ReadWriteSpan) { c.cancel() }

// The database accepts the key of a cancelled append only with identical events.
func TestARetryRepeatsTheFirstContext(t *testing.T) {
	f, stop, events := setUp(t), &canceller{}, [][]byte{make([]byte, 1<<20)}
	f.provider.RegisterSpanProcessor(stop)
	// An append can finish before its cancellation.
	for range 200 {
		ctx, cancel := context.WithCancel(background)
		stop.cancel = cancel
		_, err := f.client.Append(ctx, f.stream, events)
		if failure := new(kimberlite.Error); errors.As(err, &failure) && failure.AppendKey != nil {
			first, key := f.lastTraceparent(), kimberlite.Key(*failure.AppendKey)
			offset := must(f.client.Append(background, f.stream, events, key))
			equal(t, f.read(offset)[0].Metadata(), `{"traceparent":"`+first+`"}`)
			return
		}
	}
	t.Fatal("no append had an unknown outcome")
}

// A driver's query has one span, which ends with its rows and reports their error.
func TestDriverQueries(t *testing.T) {
	const numbers = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) "
	f := setUp(t)
	db := kimberlitesql.OpenDB(f.client)
	defer db.Close()
	ctx, cancel := context.WithCancel(kimberlitesql.ActingFor(background, "lee", ""))
	defer cancel()
	for _, test := range []struct {
		sql, failure string
		hasText      bool
	}{
		{"SELECT 1", "", true},
		{"SELECT 'O'SECRET'", "QUERY_SYNTAX", false},
		{"SELECT ?", "INVALID_ARGUMENT", false},
		{numbers + "SELECT json(iif(i < 20000, 1, '{')) FROM n", "QUERY_EXECUTION", true},
	} {
		if rows, err := db.QueryContext(ctx, test.sql); err == nil {
			equal(t, len(f.exporter.GetSpans()), 0)
			for rows.Next() {
			}
		}
		span := f.takeSpan(t)
		equal(t, span["error.type"], test.failure)
		equal(t, span["db.query.text"] != "", test.hasText)
	}
	check(db.QueryRowContext(ctx, numbers+"SELECT i FROM n").Scan(new(int)))
	equal(t, f.takeSpan(t)["error.type"], "")
	rows := must(db.QueryContext(ctx, numbers+"SELECT i FROM n"))
	cancel()
	check(rows.Close())
	equal(t, f.takeSpan(t)["error.type"], "CANCELLED")
}
