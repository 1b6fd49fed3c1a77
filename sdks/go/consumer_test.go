package kimberlite_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

var everything kimberlite.SubscribeParams

// Buffered events are not delivered after any kind of stop, and the place stays before them.
func TestNothingIsDeliveredAfterAStop(t *testing.T) {
	for how, want := range map[string]error{
		"cancel": kimberlite.ErrCancelled, "close": kimberlite.ErrClosed,
		"close the client": kimberlite.ErrClosed, "lose the lease": kimberlite.ErrReaderTaken,
	} {
		client := kimberlitetest.Open(t)
		stream(t, client, "a", "b", "c")
		reader := must(client.ReaderWith(background, "r", everything))
		ctx, cancel := context.WithCancel(background)
		var last error
		for event, err := range reader.Events(ctx) {
			switch last = err; {
			case err != nil:
			case event.Offset > 0:
				t.Fatalf("%s: event %d was delivered", how, event.Offset)
			case how == "cancel":
				cancel()
			case how == "close":
				reader.Close()
			case how == "close the client":
				client.Close()
			default:
				must(0, client.DeleteReader(ctx, "r"))
				if err := reader.Commit(ctx, event); !errors.Is(err, want) {
					t.Errorf("the commit returned %v", err)
				}
			}
		}
		if _, again := reader.Next(ctx); !errors.Is(last, want) || !errors.Is(again, want) {
			t.Errorf("%s: %v, then %v", how, last, again)
		}
		closed := reader.State() == kimberlite.SubscriptionStateClosed
		if reader.Place().Offset != 1 || reader.AtTransactionEnd() || closed == (how == "cancel") {
			t.Errorf("%s: %+v, %s", how, reader.Place(), reader.State())
		}
		cancel()
	}
}

// Waiting loops share one page, so none is stranded while it has events.
func TestWaitersShareAPage(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client)
	subscription := must(client.Subscribe(background, id, 0))
	var waiting sync.WaitGroup
	handled := make(chan kimberlite.Offset)
	for range 3 {
		waiting.Add(1)
		go func() {
			ctx := watched{background, sync.OnceFunc(waiting.Done)}
			for event, err := range subscription.Events(ctx) {
				handled <- must(event, err).Offset
				break
			}
		}()
	}
	waiting.Wait()
	must(client.Append(background, id, batch("a", "b", "c", "d")))
	expectOffsets(t, 3, []kimberlite.Offset{<-handled, <-handled, <-handled})
}

func expectOffsets(t *testing.T, count int, seen []kimberlite.Offset) {
	t.Helper()
	slices.Sort(seen)
	for i := range max(count, len(seen)) {
		if len(seen) != count || seen[i] != kimberlite.Offset(i) {
			t.Fatalf("expected each of %d offsets once, got %v", count, seen)
		}
	}
}

// The callback reports catching up after the backlog, and may use the subscription.
func TestStatesAreReported(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client, "a", "b")
	must(client.Append(background, id, batch("c")))
	var subscription *kimberlite.Subscription
	subscription = must(client.SubscribeWith(background, id, kimberlite.SubscribeParams{
		OnState: func(state kimberlite.SubscriptionState) {
			if state == kimberlite.SubscriptionStateCaughtUp {
				subscription.Close()
			}
		},
	}))
	var ends []bool
	for _, err := range subscription.Events(background) {
		if err == nil {
			ends = append(ends, subscription.AtTransactionEnd())
		}
	}
	if !slices.Equal(ends, []bool{false, true, true}) {
		t.Error(ends)
	}
}

// Reads and cursors stop within a page when their context ends, and report it.
func TestIteratorsStopWithTheirContext(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client, "a", "b", "c")
	ctx, cancel := context.WithCancel(background)
	defer cancel()
	batches := kimberlite.QueryOptions{Batches: true}
	rows := must(client.QueryWith(ctx, batches, "SELECT id FROM events"))
	rows.Next()
	var errs []error
	for _, err := range client.EventsWith(ctx, id, kimberlite.ReadParams{}) {
		errs = append(errs, err)
		cancel()
	}
	if len(errs) != 2 || !errors.Is(errs[1], context.Canceled) {
		t.Error(errs)
	}
	if rows.Next() || !errors.Is(rows.Err(), context.Canceled) {
		t.Error(rows.Err())
	}
}

// Under random cancellation, timeouts, early exits, commits and closing, each owner of a reader
// gets the events after the last commit once and in order, and no lease remains.
func TestConsumerStress(t *testing.T) {
	client := kimberlitetest.Open(t)
	id, random := stream(t, client), rand.New(rand.NewPCG(7, 7))
	var committed, end kimberlite.Offset
	for range 40 {
		reader := must(client.ReaderWith(background, "r", everything))
		results := make(chan consumed)
		for range 3 {
			own := rand.New(rand.NewPCG(random.Uint64(), 0))
			go func() { results <- consume(t, reader, own) }()
		}
		for range 5 {
			events := make([][]byte, 1+random.IntN(20))
			end = must(client.Append(background, id, events)) + kimberlite.Offset(len(events))
		}
		goal := end - kimberlite.Offset(random.IntN(5))
		if random.IntN(2) == 0 {
			waitUntil(t, "the consumers advance", func() bool {
				place := reader.Place()
				return place.Offset >= goal || place.StreamID == 0
			})
		}
		must(0, reader.Close())
		place, start := reader.Place(), committed
		var seen []kimberlite.Offset
		for range 3 {
			result := <-results
			if !slices.IsSorted(result.offsets) {
				t.Fatalf("out of order: %v", result.offsets)
			}
			for _, offset := range result.offsets {
				seen = append(seen, offset-start)
			}
			committed = max(committed, result.committed)
		}
		expectOffsets(t, len(seen), seen)
		if reader.Place() != place {
			t.Fatal("an event was delivered after the close")
		}
		ctx, cancel := context.WithCancel(background)
		opened, _ := client.ReaderWith(watched{ctx, cancel}, "r", everything)
		opened.Close()
	}
	waitUntil(t, "the lease ends", func() bool {
		return !must(client.ListReaders(background))[0].Active
	})
	lag := must(client.ListReaders(background))[0].LagEvents
	if committed == 0 || lag != uint64(end-committed) {
		t.Errorf("%d of %d events were committed, but %d remain", committed, end, lag)
	}
}

type consumed struct {
	offsets   []kimberlite.Offset
	committed kimberlite.Offset
}

// consume takes events in random ways until the reader is closed.
func consume(t *testing.T, reader *kimberlite.NamedReader, random *rand.Rand) (result consumed) {
	for {
		err := result.step(reader, random)
		if err == nil || errors.Is(err, context.Canceled) || errors.Is(err, kimberlite.ErrTimeout) {
			continue
		}
		if !errors.Is(err, kimberlite.ErrClosed) {
			t.Error(err)
		}
		return result
	}
}

func (c *consumed) step(reader *kimberlite.NamedReader, random *rand.Rand) error {
	ctx, cancel := context.WithTimeout(background, time.Duration(random.IntN(2e6)))
	defer cancel()
	if random.IntN(4) == 0 {
		events, err := reader.Next(ctx)
		for _, event := range events {
			c.offsets = append(c.offsets, event.Offset)
		}
		return err
	}
	for event, err := range reader.Events(ctx) {
		if err != nil {
			return err
		}
		c.offsets = append(c.offsets, event.Offset)
		switch random.IntN(8) {
		case 0:
			return nil
		case 1:
			cancel()
		case 2:
			if err := reader.Commit(background, event); err != nil {
				return err
			}
			c.committed = event.Offset + 1
		}
	}
	return errors.New("the loop ended without an error")
}
