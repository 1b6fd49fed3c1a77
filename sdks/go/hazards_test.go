package kimberlite_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

// status reads a number of this process from the kernel, such as Threads or VmRSS in kilobytes.
func status(t *testing.T, name string) int {
	t.Helper()
	text, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Skip("only Linux provides it")
	}
	for _, line := range strings.Split(string(text), "\n") {
		if rest, ok := strings.CutPrefix(line, name+":"); ok {
			number, err := strconv.Atoi(strings.Fields(rest)[0])
			if err != nil {
				t.Fatal(err)
			}
			return number
		}
	}
	t.Fatalf("there is no %s", name)
	return 0
}

// watched is a context that reports when a call begins to wait for it.
type watched struct {
	context.Context
	waits func()
}

func (w watched) Done() <-chan struct{} {
	w.waits()
	return w.Context.Done()
}

// Ten thousand pending calls need no threads or goroutines besides their callers', and one
// cancellation ends them all.
func TestCallsInFlightTakeNoThreads(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client, "a")
	const calls = 10_000
	ctx, cancel := context.WithTimeout(background, 5*time.Minute)
	defer cancel()
	ended := make(chan error, calls)
	threads, goroutines := status(t, "Threads"), runtime.NumGoroutine()
	// They start one after the other: if many submit at once while the holder of a lock in the
	// library is paused, Go starts a thread for each of them.
	for range calls {
		waits := make(chan struct{})
		own := watched{ctx, sync.OnceFunc(func() { close(waits) })}
		go func() {
			_, err := client.Read(own, id, kimberlite.ReadOptions{MinPosition: 1 << 40})
			ended <- err
		}()
		select {
		case <-waits:
		case err := <-ended:
			t.Fatalf("a call did not wait, but returned %v", err)
		}
	}
	// Appends that succeed meanwhile show that the pending calls do not block others.
	for range 100 {
		if _, err := client.Append(background, id, batch("b")); err != nil {
			t.Fatal(err)
		}
	}
	if now := runtime.NumGoroutine() - goroutines; now > calls {
		t.Errorf("%d goroutines for %d calls", now, calls)
	}
	// Go starts some threads when calls of the library are slow on busy processors; it reuses them.
	if now := status(t, "Threads") - threads; now > calls/10 {
		t.Errorf("%d threads for %d calls", now, calls)
	}
	cancel()
	for range calls {
		if err := <-ended; !errors.Is(err, kimberlite.ErrCancelled) {
			t.Fatalf("a cancelled call returned %v", err)
		}
	}
}

// A call that is alone waits inside the library, and the next one on the poller. Both end with
// their context or their client, and neither blocks other calls.
func TestEveryWayOfWaitingEnds(t *testing.T) {
	for _, want := range []error{kimberlite.ErrCancelled, kimberlite.ErrClosed} {
		client := kimberlitetest.Open(t)
		id := stream(t, client, "a")
		ctx, cancel := context.WithCancel(background)
		defer cancel()
		ended := make(chan error, 2)
		for range cap(ended) {
			waits := make(chan struct{})
			own := watched{ctx, sync.OnceFunc(func() { close(waits) })}
			go func() {
				_, err := client.Read(own, id, kimberlite.ReadOptions{MinPosition: 1 << 40})
				ended <- err
			}()
			<-waits
		}
		if err := useEverything(client, id, "b"); err != nil {
			t.Fatal(err)
		}
		if want == kimberlite.ErrCancelled {
			cancel()
		} else if err := client.Close(); err != nil {
			t.Fatal(err)
		}
		for range cap(ended) {
			if err := <-ended; !errors.Is(err, want) {
				t.Errorf("got %v instead of %v", err, want)
			}
		}
	}
}

// Many goroutines use one client for everything at once; run this with -race.
func TestGoroutinesShareAClient(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client)
	subscription, err := client.Subscribe(background, id, 0)
	if err != nil {
		t.Fatal(err)
	}
	const workers, rounds = 16, 50
	var group sync.WaitGroup
	failures := make(chan error, workers)
	for worker := range workers {
		group.Add(1)
		go func() {
			defer group.Done()
			for round := range rounds {
				if err := useEverything(client, id, fmt.Sprint(worker, round)); err != nil {
					failures <- err
					return
				}
			}
		}()
	}
	seen := 0
	for event, err := range subscription.Events(background) {
		if err != nil || event.Offset != kimberlite.Offset(seen) {
			t.Fatalf("event %d: %v %v", seen, event.Offset, err)
		}
		if seen++; seen == workers*rounds {
			break
		}
	}
	group.Wait()
	close(failures)
	for err := range failures {
		t.Error(err)
	}
}

func useEverything(client *kimberlite.Client, id kimberlite.StreamID, text string) error {
	offset, err := client.Append(background, id, batch(text))
	if err != nil {
		return err
	}
	events, err := client.Read(background, id,
		kimberlite.ReadOptions{FromOffset: offset, MaxEvents: 1})
	if err != nil {
		return err
	}
	if len(events) != 1 || string(events[0].Data) != text {
		return fmt.Errorf("%v was read instead of %q", events, text)
	}
	found, err := kimberlite.QueryAs[string](background, client,
		"SELECT data FROM events WHERE id = ?", offset)
	if err == nil && (len(found) != 1 || found[0] != text) {
		err = fmt.Errorf("%q was found instead of %q", found, text)
	}
	return err
}

// A client can be closed at any moment: every call ends, with its result or with CLOSED.
func TestCloseDuringCalls(t *testing.T) {
	for range 30 {
		client := kimberlitetest.Open(t)
		id := stream(t, client)
		var group sync.WaitGroup
		for range 8 {
			group.Add(1)
			go func() {
				defer group.Done()
				for {
					if err := useEverything(client, id, "x"); err != nil {
						if !errors.Is(err, kimberlite.ErrClosed) {
							t.Error(err)
						}
						return
					}
				}
			}()
		}
		runtime.Gosched()
		if err := client.Close(); err != nil {
			t.Error(err)
		}
		group.Wait()
	}
}

// If closing interrupts an append whose outcome is unknown, its error has the key that settles it:
// without a key, the events were not appended.
func TestCloseReportsUnknownOutcomes(t *testing.T) {
	name := fmt.Sprintf("memory:%s-%d", t.Name(), time.Now().UnixNano())
	connect := func() *kimberlite.Client {
		client, err := kimberlite.Connect(kimberlite.Config{Addresses: []string{name}})
		if err != nil {
			t.Fatal(err)
		}
		return client
	}
	// This client keeps the database open.
	witness := connect()
	defer witness.Close()
	id := stream(t, witness)
	for round := range 20 {
		client := connect()
		var group sync.WaitGroup
		refused := make(chan string, 200)
		for i := range 200 {
			group.Add(1)
			go func() {
				defer group.Done()
				text := fmt.Sprintf("%d-%d", round, i)
				_, err := client.Append(background, id, batch(text))
				var failure *kimberlite.Error
				if errors.As(err, &failure) && failure.AppendKey == nil {
					refused <- text
				}
			}()
		}
		runtime.Gosched()
		if err := client.Close(); err != nil {
			t.Error(err)
		}
		group.Wait()
		close(refused)
		for text := range refused {
			found, err := kimberlite.QueryAs[int](background, witness,
				"SELECT COUNT(*) FROM events WHERE text = ?", text)
			if err != nil || found[0] != 0 {
				t.Fatalf("%s was appended %v times, but its error had no key: %v", text, found, err)
			}
		}
	}
}

// A closed client leaves no goroutine behind, and the garbage collector closes one that is no
// longer used.
func TestClientsLeaveNoGoroutines(t *testing.T) {
	kimberlitetest.Open(t)
	before := runtime.NumGoroutine()
	for range 10 {
		client, err := kimberlite.Connect(kimberlite.Config{Addresses: []string{"memory:"}})
		if err != nil {
			t.Fatal(err)
		}
		if err := client.Close(); err != nil {
			t.Fatal(err)
		}
	}
	awaitGoroutines(t, before, "closing clients", runtime.Gosched)
	for range 10 {
		forget(t)
	}
	awaitGoroutines(t, before, "collecting clients", runtime.GC)
}

// awaitGoroutines repeats a step until at most this many goroutines are left. One that has
// announced its end is still counted until it has returned.
func awaitGoroutines(t *testing.T, most int, after string, step func()) {
	t.Helper()
	waitUntil(t, "goroutines exit after "+after, func() bool {
		step()
		return runtime.NumGoroutine() <= most
	})
}

// waitUntil polls until the condition holds. Its deadline only turns a hang into a failure.
func waitUntil(t *testing.T, what string, condition func() bool) {
	t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); !condition(); {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting until %s", what)
		}
		time.Sleep(5 * time.Millisecond)
	}
}

// forget drops a client, a subscription and rows without closing them.
func forget(t *testing.T) {
	client, err := kimberlite.Connect(kimberlite.Config{Addresses: []string{"memory:"}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := client.Subscribe(background, stream(t, client, "a"), 0); err != nil {
		t.Fatal(err)
	}
	rows, err := client.QueryWith(background, kimberlite.QueryOptions{Batches: true},
		"SELECT id FROM events")
	if err != nil || !rows.Next() {
		t.Fatal(err)
	}
}

// Memory use does not grow over many calls of each kind, and a hundredth as many connects. With
// KIMBERLITE_LEAKS=full in the environment, there are 100,000 calls.
func TestNothingLeaks(t *testing.T) {
	calls := 5_000
	if os.Getenv("KIMBERLITE_LEAKS") == "full" {
		calls = 100_000
	}
	// The database is in a folder, because one in memory grows with its events.
	config := kimberlite.Config{Addresses: []string{"embedded:" + t.TempDir()}}
	client := kimberlitetest.Connect(t, config)
	id := stream(t, client, "a")
	work := func(count int) {
		for i := range count {
			if err := leakless(client, id, i); err != nil {
				t.Fatal(err)
			}
		}
		runtime.GC()
	}
	work(calls / 2)
	before := status(t, "VmRSS")
	work(calls)
	if grown := status(t, "VmRSS") - before; grown > 8_000 {
		t.Errorf("%d calls leaked %d kB", calls, grown)
	}
}

// leakless makes one round of calls: some succeed, some fail, and rare ones are made occasionally.
func leakless(client *kimberlite.Client, id kimberlite.StreamID, round int) error {
	if _, err := client.Read(background, id, kimberlite.ReadOptions{}); err != nil {
		return err
	}
	sql := "SELECT data FROM events WHERE id = ?"
	if _, err := kimberlite.QueryAs[string](background, client, sql, 0); err != nil {
		return err
	}
	_, err := client.StreamByName(background, "nothing")
	if !errors.Is(err, kimberlite.ErrStreamNotFound) {
		return fmt.Errorf("a stream that does not exist returned %w", err)
	}
	if round%100 > 0 {
		return nil
	}
	if _, err := client.Append(background, id, batch("a")); err != nil {
		return err
	}
	other, err := kimberlite.Connect(kimberlite.Config{Addresses: []string{"memory:"}})
	if err != nil {
		return err
	}
	_, err = other.CreateStream(background, "events", kimberlite.DataClassNonPHI)
	return errors.Join(err, other.Close())
}

// lines is a log that goroutines share.
type lines struct {
	mutex sync.Mutex
	text  bytes.Buffer
}

func (l *lines) Write(line []byte) (int, error) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.text.Write(line)
}

func (l *lines) String() string {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	return l.text.String()
}

// panicking is a handler that always panics.
type panicking struct{ slog.Handler }

func (panicking) Handle(context.Context, slog.Record) error { panic("a handler's defect") }

// hangingUp returns the address of a listener that closes every connection at once.
func hangingUp(t *testing.T) string {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			connection, err := listener.Accept()
			if err != nil {
				return
			}
			connection.Close()
		}
	}()
	return listener.Addr().String()
}

// The library's messages reach slog with their levels, and a handler that panics does no harm.
func TestTheLogReachesSlog(t *testing.T) {
	var log lines
	options := &slog.HandlerOptions{Level: slog.LevelDebug - 4}
	handler := slog.NewTextHandler(&log, options)
	defer func() {
		if err := kimberlite.SetLogger(nil); err != nil {
			t.Error(err)
		}
	}()
	for _, handler := range []slog.Handler{panicking{handler}, handler} {
		if err := kimberlite.SetLogger(slog.New(handler)); err != nil {
			t.Fatal(err)
		}
		// The lost connection ends the call and is logged; a deadline that came first would not be.
		config := kimberlite.Config{
			Addresses: []string{hangingUp(t)}, ConnectTimeout: time.Minute, AuthToken: "secret",
		}
		if _, err := kimberlite.Connect(config); !errors.Is(err, kimberlite.ErrConnectionFailed) {
			t.Fatal(err)
		}
	}
	waitUntil(t, "a message arrives", func() bool {
		return strings.Contains(log.String(), "target=kimberlite")
	})
	if strings.Contains(log.String(), "secret") {
		t.Error("the log contains the token")
	}
}
