package kimberlite_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

var parkAtOnce = kimberlite.ConsumeParams{MaxAttempts: 1, UnorderedStreams: true}

func accept(context.Context, kimberlite.Event) error { return nil }

// consumeOne stops during the group's next event, whose handler then returns the outcome.
func consumeOne(t *testing.T, client *kimberlite.Client, want kimberlite.Offset, outcome error) {
	t.Helper()
	ctx, stop := context.WithCancel(background)
	defer stop()
	var seen []kimberlite.Offset
	err := client.Consume(ctx, "g", func(_ context.Context, event kimberlite.Event) error {
		seen = append(seen, event.Offset)
		stop()
		return outcome
	}, parkAtOnce)
	workers := must(client.GroupStatus(background, "g")).Workers
	if err != nil || workers != 0 || !slices.Equal(seen, []kimberlite.Offset{want}) {
		t.Fatalf("got %v, %v and %d workers; want offset %d", seen, err, workers, want)
	}
}

// After a stop, a handler's success is committed, and its failure does not count.
func TestConsumeStopsDuringAHandler(t *testing.T) {
	client := kimberlitetest.Open(t)
	stream(t, client, "a", "b", "c")
	consumeOne(t, client, 0, io.EOF)
	consumeOne(t, client, 0, nil)
	consumeOne(t, client, 1, nil)
}

// In a backlog, pages have previews. A failure and a stop apply to the delivered event, and each
// event is handled once, in order per subject.
func TestConsumeHandlesPreviews(t *testing.T) {
	const total, subjects, failing = 300, 7, 150
	client := kimberlitetest.Open(t)
	stream(t, client)
	var events []kimberlite.NewEvent
	want, handled := map[string][]kimberlite.Offset{}, map[string][]kimberlite.Offset{}
	for offset := range kimberlite.Offset(total) {
		subject := fmt.Sprint("patient/", offset%subjects)
		events = append(events, kimberlite.NewEvent{Data: []byte("x"), Subject: subject})
		want[subject] = append(want[subject], offset)
	}
	must(client.AppendNamed(background, "events", events))
	var failed []kimberlite.Offset
	params := kimberlite.ConsumeParams{Backoff: time.Millisecond}
	params.OnError = func(_ error, event kimberlite.Event) error {
		failed = append(failed, event.Offset)
		return nil
	}
	count := 0
	for _, limit := range []int{200, total} {
		ctx, stop := context.WithTimeout(background, time.Minute)
		must(0, client.Consume(ctx, "g", func(_ context.Context, event kimberlite.Event) error {
			if event.Offset == failing && failed == nil {
				return io.EOF
			}
			handled[event.Subject()] = append(handled[event.Subject()], event.Offset)
			if count++; count == limit {
				stop()
			}
			return nil
		}, params))
		stop()
		if count != limit {
			t.Fatalf("handled %d events; want %d", count, limit)
		}
	}
	if !maps.EqualFunc(handled, want, slices.Equal) {
		t.Error("handled", handled)
	}
	if !slices.Equal(failed, []kimberlite.Offset{failing}) {
		t.Error("OnError received", failed)
	}
}

// An idle worker ends normally with its context, and fails when its client closes.
func TestConsumeEndsWhileIdle(t *testing.T) {
	client := kimberlitetest.Open(t)
	ctx, stop := context.WithCancel(background)
	defer stop()
	params := kimberlite.ConsumeParams{OnState: func(kimberlite.SubscriptionState) { go stop() }}
	for range 2 {
		must(0, client.Consume(ctx, "g", accept, params))
	}
	params.OnState = func(kimberlite.SubscriptionState) { go client.Close() }
	if err := client.Consume(background, "g", accept, params); !errors.Is(err, kimberlite.ErrClosed) {
		t.Fatal(err)
	}
}

// A panic or an error from OnError reaches the caller. Only the panic counts as an attempt.
func TestConsumeEndsWithAFatalError(t *testing.T) {
	for parked, fail := range []func() error{func() error { return io.EOF }, func() error { panic(1) }} {
		client := kimberlitetest.Open(t)
		stream(t, client, "a", "b", "c")
		params := parkAtOnce
		params.OnError = func(err error, _ kimberlite.Event) error { return err }
		func() {
			var err error
			defer func() {
				if (recover() == 1) == (err == io.EOF) {
					t.Error("Consume returned", err)
				}
			}()
			err = client.Consume(background, "g", func(_ context.Context, e kimberlite.Event) error {
				if e.Offset == 0 {
					return nil
				}
				return fail()
			}, params)
		}()
		consumeOne(t, client, kimberlite.Offset(1+parked), nil)
	}
}

// Failures of the handler and the codec are parked with their type; ignored events are skipped.
func TestConsumeParksFailures(t *testing.T) {
	type paid struct{}
	client := kimberlitetest.Open(t)
	stream(t, client)
	for _, name := range []string{"paid", "unknown", "noise", "paid"} {
		events := []kimberlite.NewEvent{{Data: []byte("{}"), Type: name}}
		must(client.AppendNamed(background, "events", events))
	}
	codec := must(kimberlite.NewEventCodec(kimberlite.EventTypes[paid]{
		Types: map[string]paid{"paid": {}}, Ignore: []string{"noise"},
	}))
	ctx, stop := context.WithCancel(background)
	defer stop()
	handler := codec.Handler(func(_ context.Context, _ paid, event kimberlite.Event) error {
		if event.Offset == 3 {
			stop()
		}
		return fmt.Errorf("personal data: %w", &fs.PathError{Err: io.EOF})
	})
	must(0, client.Consume(ctx, "g", handler, parkAtOnce))
	parked := must(client.GroupStatus(background, "g")).Parked
	if len(parked) != 2 || parked[0].ErrorType != "fs.PathError" ||
		parked[1].ErrorType != "kimberlite.EventDecodeError" {
		t.Fatalf("%+v", parked)
	}
}

// Invalid arguments are errors.
func TestConsumeRejectsInvalidArguments(t *testing.T) {
	client := kimberlitetest.Open(t)
	for i, err := range []error{
		client.Consume(background, "g", nil, parkAtOnce),
		client.ConsumeBatches(background, "g", nil, parkAtOnce),
		client.Consume(background, "g", accept, kimberlite.ConsumeParams{BatchSize: 1}),
		client.Consume(background, "", accept, parkAtOnce),
		client.Consume(background, "g", accept, kimberlite.ConsumeParams{Backoff: -1}),
	} {
		if !errors.Is(err, kimberlite.ErrInvalidArgument) {
			t.Error(i, err)
		}
	}
}

// The handler's context has the caller's values, and outlives a stop.
func TestStoppingLetsTheHandlerFinish(t *testing.T) {
	type key struct{}
	client := kimberlitetest.Open(t)
	id := stream(t, client, "a", "b")
	ctx, stop := context.WithCancel(context.WithValue(background, key{}, 7))
	defer stop()
	must(0, client.Consume(ctx, "g", func(ctx context.Context, _ kimberlite.Event) error {
		if stop(); ctx.Value(key{}) != 7 {
			t.Error("the value is missing")
		}
		_, err := client.StreamInfo(ctx, id)
		return err
	}, parkAtOnce))
	consumeOne(t, client, 1, nil)
}

// consumeScript makes one handler call for each step. It returns the offsets of the calls, and the
// parked events' offsets, attempts and error types.
func consumeScript(
	t *testing.T, params kimberlite.ConsumeParams, steps ...func(context.Context) error,
) string {
	client := kimberlitetest.Open(t)
	stream(t, client, "a", "b", "c", "d")
	ctx, stop := context.WithCancel(background)
	defer stop()
	var seen []any
	params.Backoff = 1
	must(0, client.Consume(ctx, "g", func(ctx context.Context, event kimberlite.Event) error {
		if seen = append(seen, event.Offset); len(seen) == len(steps) {
			stop()
		}
		return steps[len(seen)-1](ctx)
	}, params))
	for _, p := range must(client.GroupStatus(background, "g")).Parked {
		seen = append(seen, fmt.Sprintf("%d:%d:%s", p.Offset, p.Attempts, p.ErrorType))
	}
	return fmt.Sprint(seen)
}

func returns(err error) func(context.Context) error {
	return func(context.Context) error { return err }
}

// Signals classify a failure, also when wrapped or during a stop. A cancellation is a failure.
func TestHandlersClassifyFailures(t *testing.T) {
	outage, reported := kimberlite.RetryLater(io.EOF), 0
	params := kimberlite.ConsumeParams{MaxAttempts: 2, UnorderedStreams: true}
	params.OnError = func(error, kimberlite.Event) error { reported++; return nil }
	got := consumeScript(t, params,
		returns(outage), returns(errors.Join(io.EOF, outage)), returns(kimberlite.RetryLater(nil)),
		returns(fmt.Errorf("wrapped: %w", kimberlite.ParkEvent(&fs.PathError{Err: io.EOF}))),
		returns(context.Canceled), returns(context.Canceled), returns(kimberlite.ParkEvent(nil)))
	want := "[0 0 0 0 1 1 2 0:1:fs.PathError 1:2:errors.errorString 2:1:kimberlite.ParkEvent]"
	if got != want || reported != 7 || !errors.Is(outage, io.EOF) {
		t.Error(got, reported)
	}
}

// A signal from OnError classifies the failure, and the worker continues.
func TestOnErrorClassifiesFailures(t *testing.T) {
	params := kimberlite.ConsumeParams{MaxAttempts: 2, UnorderedStreams: true}
	params.OnError = func(err error, _ kimberlite.Event) error {
		if err == io.EOF {
			return kimberlite.RetryLater(err)
		}
		return kimberlite.ParkEvent(err)
	}
	got := consumeScript(t, params,
		returns(io.EOF), returns(io.EOF), returns(&fs.PathError{}), returns(nil))
	if got != "[0 0 0 1 0:1:fs.PathError]" {
		t.Error(got)
	}
}

// The deadline cancels one call, and neither stops the worker nor discards a late success.
func TestHandlerTimeoutCancelsOneCall(t *testing.T) {
	params := parkAtOnce
	params.HandlerTimeout = 20100 * time.Microsecond
	var first time.Time
	got := consumeScript(t, params, func(ctx context.Context) error {
		first, _ = ctx.Deadline()
		<-ctx.Done()
		return ctx.Err()
	}, func(ctx context.Context) error {
		if deadline, _ := ctx.Deadline(); !deadline.After(first) {
			t.Error("the second call has the first one's deadline")
		}
		<-ctx.Done()
		return nil
	}, returns(nil))
	if got != "[0 1 2 0:1:HandlerTimeout]" {
		t.Error(got)
	}
}

// Typed batches omit ignored events. An undecodable event fails its batch, and is parked alone.
func TestTypedBatches(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client)
	var events []kimberlite.NewEvent
	for i, name := range []string{
		"deposited", "viewed", "unknown", "viewed", "viewed", "viewed",
		"deposited", "viewed", "deposited",
	} {
		data := fmt.Sprintf(`{"amount":%d}`, 10*i)
		events = append(events, kimberlite.NewEvent{Type: name, Data: []byte(data)})
	}
	must(client.AppendEvents(background, id, events))
	ctx, stop := context.WithCancel(background)
	defer stop()
	var calls []string
	params := kimberlite.ConsumeParams{MaxAttempts: 1, BatchSize: 3, UnorderedStreams: true}
	params.OnError = func(_ error, event kimberlite.Event) error {
		calls = append(calls, fmt.Sprint("failed ", event.Offset))
		return nil
	}
	handle := func(_ context.Context, batch []kimberlite.Decoded[any]) error {
		call := ""
		for _, item := range batch {
			call += fmt.Sprintf("%d=%d;", item.Event.Offset, item.Value.(deposited).Amount)
			if item.Event.Offset == 8 {
				stop()
			}
		}
		calls = append(calls, call)
		return nil
	}
	must(0, client.ConsumeBatches(ctx, "g", accountCodec.BatchHandler(handle), params))
	if !slices.Equal(calls, []string{"failed 0", "0=0;", "failed 2", "6=60;8=80;"}) {
		t.Errorf("%q", calls)
	}
}

// A batch has 100 events by default, and its success is committed.
func TestBatchesHaveADefaultSize(t *testing.T) {
	client := kimberlitetest.Open(t)
	stream(t, client, slices.Repeat([]string{"a"}, 101)...)
	ctx, stop := context.WithCancel(background)
	defer stop()
	must(0, client.ConsumeBatches(ctx, "g", func(context.Context, []kimberlite.Event) error {
		stop()
		return nil
	}, parkAtOnce))
	consumeOne(t, client, 100, nil)
}

// Identities and generated CloudEvents ids contain the commit time, which reads can also check.
func TestCommitTimesIdentifyEvents(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client, "a", "b")
	params := kimberlite.ReadParams{FromOffset: 1, Filter: &kimberlite.Filter{}}
	page := must(client.ReadWith(background, id, params))
	event := page.Event(0)
	place := fmt.Sprint("1-", event.Timestamp.UnixNano())
	var cloudEvent struct{ ID string }
	must(0, json.Unmarshal(must(kimberlite.ToCloudEvent(event, "/s")), &cloudEvent))
	if event.Identity() != fmt.Sprint(id, "-", place) || cloudEvent.ID != place ||
		(kimberlite.Event{}).Identity() != "" {
		t.Error(event.Identity(), cloudEvent.ID)
	}
	for shift, want := range []error{nil, kimberlite.ErrOffsetOutOfRange} {
		params.LastTimestamp = event.Timestamp.Add(time.Duration(shift) * time.Microsecond)
		var got error
		for _, got = range client.EventsWith(background, id, params) {
		}
		if !errors.Is(got, want) {
			t.Error(shift, got)
		}
	}
}

// A filter by type also selects the old types that convert to it, and no others.
func TestConsumeFilterIncludesUpcastTypes(t *testing.T) {
	type billed struct{}
	type paid struct{}
	client := kimberlitetest.Open(t)
	stream(t, client)
	for _, name := range []string{"v1", "settled", "paid", "billed"} {
		events := []kimberlite.NewEvent{{Data: []byte("{}"), Type: name}}
		must(client.AppendNamed(background, "events", events))
	}
	to := func(value any) kimberlite.Upcaster[any] {
		return kimberlite.Upcast(func(struct{}) (any, error) { return value, nil })
	}
	codec := must(kimberlite.NewEventCodec(kimberlite.EventTypes[any]{
		Types:     map[string]any{"billed": billed{}, "paid": paid{}},
		Upcasters: map[string]kimberlite.Upcaster[any]{"v1": to(billed{}), "settled": to(paid{})},
	}))
	params := kimberlite.ConsumeParams{Filter: &kimberlite.Filter{Types: kimberlite.Only("billed")}}
	for _, group := range []string{"single", "batches"} {
		ctx, stop := context.WithCancel(background)
		var seen []string
		handle := func(_ context.Context, _ any, event kimberlite.Event) error {
			if seen = append(seen, event.Type()); event.Type() == "billed" {
				stop()
			}
			return nil
		}
		handleBatch := func(ctx context.Context, batch []kimberlite.Decoded[any]) error {
			for _, one := range batch {
				must(0, handle(ctx, one.Value, one.Event))
			}
			return nil
		}
		if group == "single" {
			must(0, client.Consume(ctx, group, codec.Handler(handle), params))
		} else {
			must(0, client.ConsumeBatches(ctx, group, codec.BatchHandler(handleBatch), params))
		}
		stop()
		if !slices.Equal(seen, []string{"v1", "billed"}) {
			t.Errorf("%s got %v", group, seen)
		}
	}
}
