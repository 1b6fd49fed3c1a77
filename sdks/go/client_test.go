package kimberlite_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

var background = context.Background()

// Everything that can be closed implements io.Closer.
var _ = []io.Closer{
	(*kimberlite.Client)(nil), (*kimberlite.Subscription)(nil), (*kimberlite.Rows)(nil),
}

// stream creates a stream with events for a test.
func stream(t testing.TB, client *kimberlite.Client, events ...string) kimberlite.StreamID {
	t.Helper()
	id, err := client.CreateStream(background, "events", kimberlite.DataClassNonPHI)
	if err != nil {
		t.Fatal(err)
	}
	if len(events) > 0 {
		if _, err := client.Append(background, id, batch(events...)); err != nil {
			t.Fatal(err)
		}
	}
	return id
}

func newEvents(events ...string) []kimberlite.NewEvent {
	all := make([]kimberlite.NewEvent, len(events))
	for i, event := range events {
		all[i].Data = []byte(event)
	}
	return all
}

func batch(events ...string) [][]byte {
	all := make([][]byte, len(events))
	for i, event := range events {
		all[i] = []byte(event)
	}
	return all
}

func texts(events []kimberlite.Event) string {
	all := make([]string, len(events))
	for i, event := range events {
		all[i] = fmt.Sprintf("%d:%s", event.Offset, event.Data)
	}
	return strings.Join(all, " ")
}

// Appended events can be read, also page by page, with their times, and a page has the stream's
// end.
func TestReadsWhatWasAppended(t *testing.T) {
	client := kimberlitetest.Open(t)
	before := time.Now().Add(-time.Second)
	id := stream(t, client, "a", "", "ccc")
	page, err := client.ReadWith(background, id, kimberlite.ReadParams{MaxEvents: 2})
	if err != nil || texts(page.Events()) != "0:a 1:" || page.Len() != 2 {
		t.Fatalf("%v %v", page, err)
	}
	if page.ResumeOffset != 2 || page.StreamEndOffset != 3 || page.Position == 0 {
		t.Errorf("%+v", page)
	}
	if at := page.Event(0).Timestamp; at.Before(before) || at.After(time.Now().Add(time.Second)) {
		t.Errorf("committed at %s", at)
	}
	var all []kimberlite.Event
	for event, err := range client.EventsWith(background, id, kimberlite.ReadParams{MaxEvents: 1}) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, event)
	}
	if texts(all) != "0:a 1: 2:ccc" {
		t.Error(texts(all))
	}
}

// A borrowed page is valid while the loop's body runs, even if the client is closed there.
func TestPagesAreBorrowed(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client, "a", "bb", "ccc", "d")
	options := kimberlite.ReadParams{MaxEvents: 3, Borrow: true}
	var all []string
	for page, err := range client.PagesWith(background, id, options) {
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, texts(page.Events()))
	}
	if !slices.Equal(all, []string{"0:a 1:bb 2:ccc", "3:d"}) {
		t.Error(all)
	}
	all = nil
	for event, err := range client.EventsWith(background, id, options) {
		if errors.Is(err, kimberlite.ErrClosed) {
			break
		}
		client.Close()
		all = append(all, string(event.Data))
	}
	if !slices.Equal(all, []string{"a", "bb", "ccc"}) {
		t.Error(all)
	}
}

// Appending to the data of one event does not change the next one, although they share memory.
func TestEventsDoNotOverlap(t *testing.T) {
	client := kimberlitetest.Open(t)
	events, err := client.Read(background, stream(t, client, "aa", "bb"), kimberlite.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	_ = append(events[0].Data, "xx"...)
	if texts(events) != "0:aa 1:bb" {
		t.Error(texts(events))
	}
}

// An error matches its code, and has the library's details.
func TestErrorsAreFound(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client, "a", "b")
	_, err := client.Append(background, id, batch("c"), kimberlite.ExpectedOffset(0))
	wrapped := fmt.Errorf("saving: %w", err)
	var failure *kimberlite.Error
	if !errors.Is(wrapped, kimberlite.ErrOffsetMismatch) || !errors.As(wrapped, &failure) {
		t.Fatal(err)
	}
	if errors.Is(err, kimberlite.ErrStreamNotFound) || failure.Value != 2 || failure.Retryable ||
		failure.Detail == "" {
		t.Errorf("%+v", failure)
	}
	if !strings.HasSuffix(failure.HelpURL(), ".github.io/kimberlite/errors/OFFSET_MISMATCH.html") {
		t.Error(failure.HelpURL())
	}
	if text := err.Error(); !strings.Contains(text, "OFFSET_MISMATCH (16)") ||
		!strings.Contains(text, failure.Detail) {
		t.Error(text)
	}
	if name := kimberlite.ErrorCode(4_000).Name(); name != "UNKNOWN" {
		t.Errorf("the name of an unknown code is %s", name)
	}
}

// A deadline and a cancellation end the call in the library; the errors also match those of the
// context.
func TestContextsEndCalls(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client)
	never := kimberlite.ReadOptions{MinPosition: 1 << 40}

	short, cancel := context.WithTimeout(background, 20*time.Millisecond)
	defer cancel()
	_, err := client.Read(short, id, never)
	var timeout interface{ Timeout() bool }
	if !errors.Is(err, kimberlite.ErrTimeout) || !errors.Is(err, context.DeadlineExceeded) ||
		!errors.As(err, &timeout) || !timeout.Timeout() {
		t.Errorf("a deadline returned %v", err)
	}

	cause := errors.New("the user went home")
	cancelled, stop := context.WithCancelCause(background)
	_, err = client.Read(watched{cancelled, func() { stop(cause) }}, id, never)
	if !errors.Is(err, kimberlite.ErrCancelled) || !errors.Is(err, context.Canceled) ||
		!errors.Is(err, cause) {
		t.Errorf("a cancellation returned %v", err)
	}
	if _, err = client.Read(cancelled, id, never); !errors.Is(err, kimberlite.ErrCancelled) {
		t.Errorf("an ended context returned %v", err)
	}
	_, err = kimberlite.ConnectContext(cancelled, kimberlite.Config{Addresses: []string{"memory:"}})
	if !errors.Is(err, context.Canceled) {
		t.Errorf("connecting returned %v", err)
	}
}

// Connecting ends with its context, even if no server responds.
func TestConnectingIsCancelled(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	ctx, cancel := context.WithTimeout(background, 50*time.Millisecond)
	defer cancel()
	config := kimberlite.Config{Addresses: []string{silent.Addr().String()}}
	_, err = kimberlite.ConnectContext(ctx, config)
	if !errors.Is(err, kimberlite.ErrTimeout) {
		t.Error(err)
	}
}

// Closing ends pending calls with CLOSED; closing twice is harmless, and so are later calls.
func TestCloseEndsCalls(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client)
	subscription, err := client.Subscribe(background, id, 0)
	if err != nil {
		t.Fatal(err)
	}
	waiting := make(chan error, 20)
	var pending sync.WaitGroup
	pending.Add(cap(waiting))
	counted := func() context.Context { return watched{background, sync.OnceFunc(pending.Done)} }
	for range cap(waiting) / 2 {
		go func() {
			_, err := client.Read(counted(), id, kimberlite.ReadOptions{MinPosition: 1 << 40})
			waiting <- err
		}()
		go func() {
			_, err := subscription.Next(counted())
			waiting <- err
		}()
	}
	pending.Wait()
	if err := client.Close(); err != nil {
		t.Error(err)
	}
	for range cap(waiting) {
		if err := <-waiting; !errors.Is(err, kimberlite.ErrClosed) {
			t.Errorf("a call in flight ended with %v", err)
		}
	}
	if _, err := client.Streams(background); !errors.Is(err, kimberlite.ErrClosed) {
		t.Errorf("a call after the close returned %v", err)
	}
	if err := errors.Join(client.Close(), subscription.Close(), subscription.Close()); err != nil {
		t.Error(err)
	}
}

// A subscription delivers existing and new events, and a loop continues where the last one stopped.
func TestSubscriptionsContinue(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client, "a", "b", "c", "d")
	subscription, err := client.Subscribe(background, id, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer subscription.Close()
	var seen []kimberlite.Event
	for range 2 {
		for event, err := range subscription.Events(background) {
			if err != nil {
				t.Fatal(err)
			}
			seen = append(seen, event)
			break
		}
	}
	rest, err := subscription.Next(background)
	if err != nil || texts(append(seen, rest...)) != "1:b 2:c 3:d" {
		t.Errorf("%s %v", texts(append(seen, rest...)), err)
	}
	short, cancel := context.WithTimeout(background, 10*time.Millisecond)
	defer cancel()
	if _, err := subscription.Next(short); !errors.Is(err, kimberlite.ErrTimeout) {
		t.Errorf("without an event it returned %v", err)
	}
	if _, err := client.Append(background, id, batch("e")); err != nil {
		t.Fatal(err)
	}
	if live, err := subscription.Next(background); err != nil || texts(live) != "4:e" {
		t.Errorf("%s %v", texts(live), err)
	}
}

// Zero values do not crash the program: every method returns an error.
func TestZeroValuesAreRefused(t *testing.T) {
	ctx := background
	for _, client := range []*kimberlite.Client{nil, {}} {
		_, created := client.CreateStream(ctx, "x", kimberlite.DataClassPHI)
		_, appended := client.Append(ctx, 1, nil)
		_, read := client.Read(ctx, 1, kimberlite.ReadOptions{})
		_, queried := client.Query(ctx, "SELECT 1")
		_, typed := kimberlite.QueryAs[int](ctx, client, "SELECT 1")
		_, subscribed := client.Subscribe(ctx, 1, 0)
		_, verified := client.VerifyLocally(ctx, 1)
		_, tenants := client.Tenants(ctx)
		errs := []error{created, appended, read, queried, typed, subscribed, verified, tenants}
		for _, err := range client.EventsWith(ctx, 1, kimberlite.ReadParams{}) {
			errs = append(errs, err)
		}
		for i, err := range errs {
			if !errors.Is(err, kimberlite.ErrClosed) {
				t.Errorf("call %d returned %v", i, err)
			}
		}
		if err := client.Close(); err != nil {
			t.Error(err)
		}
	}
	for _, subscription := range []*kimberlite.Subscription{nil, {}} {
		_, err := subscription.Next(ctx)
		if !errors.Is(err, kimberlite.ErrClosed) || subscription.Close() != nil {
			t.Error(err)
		}
	}
	for _, rows := range []*kimberlite.Rows{nil, {}} {
		if rows.Next() || rows.Scan() == nil || rows.Values() != nil ||
			len(rows.Columns()) != 0 || rows.Close() != nil {
			t.Error("rows that were not created by a query have values")
		}
	}
	client := kimberlitetest.Open(t)
	var none context.Context
	if _, err := client.Streams(none); !errors.Is(err, kimberlite.ErrNullPointer) {
		t.Errorf("no context returned %v", err)
	}
	_, err := client.Append(ctx, stream(t, client), nil)
	if !errors.Is(err, kimberlite.ErrInvalidArgument) {
		t.Errorf("no events returned %v", err)
	}
	// The offset before 0 is the number that means any offset.
	id := stream(t, client, "a")
	var first kimberlite.Offset
	_, err = client.Append(ctx, id, batch("b"), kimberlite.ExpectedOffset(first-1))
	if !errors.Is(err, kimberlite.ErrInvalidArgument) {
		t.Errorf("an expected offset of -1 returned %v", err)
	}
	// Times that do not fit into 64 bits of nanoseconds are not confused with others.
	for _, year := range []int{2300, 2611, 9999} {
		at := kimberlite.AtTime(time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC))
		_, err := client.QueryAt(ctx, at, "SELECT 1")
		if !errors.Is(err, kimberlite.ErrInvalidArgument) {
			t.Errorf("the year %d returned %v", year, err)
		}
	}
}

// Options are passed to the library, which names the invalid one.
func TestOptionsAreChecked(t *testing.T) {
	for name, config := range map[string]kimberlite.Config{
		"timeout_ms":       {Timeout: time.Microsecond},
		"pool_connections": {PoolConnections: -1},
		"keepalive_ms":     {Keepalive: time.Millisecond},
		"embedded":         {Addresses: []string{"embedded:"}},
	} {
		if config.Addresses == nil {
			config.Addresses = []string{"memory:"}
		}
		_, err := kimberlite.Connect(config)
		if !errors.Is(err, kimberlite.ErrInvalidArgument) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: %v", name, err)
		}
	}
	_, err := kimberlite.Connect(kimberlite.Config{})
	if !errors.Is(err, kimberlite.ErrInvalidArgument) {
		t.Errorf("without an address: %v", err)
	}
}

// Streams and tenants can be listed, and verification agrees with a stream's information.
func TestStreamsAreDescribed(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client, "abc")
	info, err := client.StreamByName(background, "events")
	if err != nil || info.ID != id || info.Name != "events" ||
		info.NextOffset != 1 || info.DataBytes != 3 {
		t.Errorf("%+v %v", info, err)
	}
	if info.DataClass.String() != "NonPHI" || info.Created.IsZero() ||
		info.LastAppend.Before(info.Created) {
		t.Errorf("%+v", info)
	}
	all, err := client.Streams(background)
	if err != nil || !slices.Equal(all, []kimberlite.StreamInfo{info}) {
		t.Errorf("%+v %v", all, err)
	}
	type way func(context.Context, kimberlite.StreamID) (kimberlite.Verification, error)
	for _, verify := range []way{client.Verify, client.VerifyLocally} {
		found, err := verify(background, id)
		if err != nil || !found.Valid || found.Count != 1 || found.Head != info.Head {
			t.Errorf("%+v %v", found, err)
		}
	}
	if created, err := client.CreateTenant(background, 7); err != nil || !created {
		t.Errorf("%t %v", created, err)
	}
	tenants, err := client.Tenants(background)
	if err != nil || !slices.Equal(tenants, []uint64{1, 7}) {
		t.Errorf("%v %v", tenants, err)
	}
}

// An append can be repeated with its key without happening twice.
func TestKeysSettleAppends(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client)
	producer, err := client.OpenProducer(background)
	if err != nil {
		t.Fatal(err)
	}
	key := kimberlite.AppendKey{ProducerID: producer, Sequence: 1}
	first, err := client.AppendEvents(background, id, newEvents("a"), kimberlite.Key(key))
	if err != nil {
		t.Fatal(err)
	}
	again, err := client.AppendEvents(background, id, newEvents("a"), kimberlite.Key(key))
	if err != nil || again != first {
		t.Errorf("%+v and %+v, %v", first, again, err)
	}
	_, err = client.AppendEvents(background, id, newEvents("b"), kimberlite.Key(key))
	if !errors.Is(err, kimberlite.ErrInvalidArgument) {
		t.Errorf("other events under the same key returned %v", err)
	}
}
