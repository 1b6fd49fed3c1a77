package kimberlite_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"testing"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

var parkAtOnce = kimberlite.ConsumeParams{MaxAttempts: 1}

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

// A panic or an error from OnError reaches the caller, and only earlier events are committed.
func TestConsumeEndsWithAFatalError(t *testing.T) {
	for _, fail := range []func() error{func() error { return io.EOF }, func() error { panic(1) }} {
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
		consumeOne(t, client, 1, nil)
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
		client.Consume(background, "", accept, parkAtOnce),
		client.Consume(background, "g", accept, kimberlite.ConsumeParams{Backoff: -1}),
	} {
		if !errors.Is(err, kimberlite.ErrInvalidArgument) {
			t.Error(i, err)
		}
	}
}
