package kimberlite_test

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

// totals is a mutable state, so that a missing copy shows.
type totals = map[string]int64

type account struct {
	kimberlite.Aggregate[totals, any]
	*testing.T
	client  *kimberlite.Client
	stream  kimberlite.StreamID
	id      kimberlite.AggregateID
	evolved atomic.Int64
}

// forAccounts runs a test for a whole stream, and for one subject.
func forAccounts(t *testing.T, test func(*account)) {
	for _, scope := range []string{"stream", "subject"} {
		t.Run(scope, func(t *testing.T) {
			a := &account{T: t, client: kimberlitetest.Open(t)}
			a.stream = stream(t, a.client)
			if a.id = kimberlite.OfStream(a.stream); scope == "subject" {
				a.id = kimberlite.OfSubject(a.stream, "account/7")
			}
			a.Codec, a.Copy, a.Initial = accountCodec, maps.Clone, func() totals { return totals{} }
			a.Evolve = func(state totals, event any) totals {
				a.evolved.Add(1)
				state["balance"] += event.(deposited).Amount
				return state
			}
			test(a)
		})
	}
}

func deposits(count int) func(totals) ([]any, error) {
	events := slices.Repeat([]any{deposited{Amount: 1}}, count)
	return func(totals) ([]any, error) { return events, nil }
}

func (a *account) execute(decide func(totals) ([]any, error)) (kimberlite.Snapshot[totals], error) {
	return a.Execute(background, a.client, a.id, nil, decide)
}

func (a *account) expectBalance(saved *kimberlite.Snapshot[totals], balance, evolved int64) {
	a.Helper()
	a.evolved.Store(0)
	loaded := must(a.Load(background, a.client, a.id, saved))
	if loaded.State["balance"] != balance || a.evolved.Load() != evolved {
		a.Errorf("got %+v after %d events", loaded, a.evolved.Load())
	}
}

func (a *account) expectError(want error) func(kimberlite.Snapshot[totals], error) {
	return func(_ kimberlite.Snapshot[totals], err error) {
		a.Helper()
		if !errors.Is(err, want) {
			a.Errorf("got %v, want %v", err, want)
		}
	}
}

// A load reads every page. From a saved snapshot, it applies only the new events, to a copy.
func TestAggregatesPageAndResume(t *testing.T) {
	forAccounts(t, func(a *account) {
		must(a.execute(deposits(0)))
		var saved kimberlite.Snapshot[totals]
		must(0, json.Unmarshal(must(json.Marshal(must(a.execute(deposits(2100))))), &saved))
		must(a.Execute(background, a.client, a.id, &saved, deposits(2)))
		a.expectBalance(&saved, 2102, 2)
		a.expectBalance(nil, 2102, 2102)
	})
}

// Concurrent withdrawals never overdraw the account.
func TestAggregatesSerializeCommands(t *testing.T) {
	forAccounts(t, func(a *account) {
		must(a.execute(deposits(5)))
		var done, loaded sync.WaitGroup
		done.Add(8)
		loaded.Add(8)
		for range 8 {
			go func() {
				defer done.Done()
				arrive := sync.OnceFunc(loaded.Done)
				a.expectError(nil)(a.execute(func(state totals) ([]any, error) {
					arrive()
					if loaded.Wait(); state["balance"] == 0 {
						return nil, nil
					}
					return []any{deposited{Amount: -1}}, nil
				}))
			}()
		}
		done.Wait()
		a.expectBalance(nil, 0, 10)
	})
}

// Only the append's conflicts are retried, and other subjects cause none.
func TestAggregatesBoundTheirRetries(t *testing.T) {
	forAccounts(t, func(a *account) {
		ctx, cancel := context.WithCancel(background)
		defer cancel()
		expect := func(id kimberlite.AggregateID, want error, attempts int, during func() error) {
			a.expectError(want)(a.Execute(ctx, a.client, id, nil, func(totals) ([]any, error) {
				attempts--
				return []any{deposited{Amount: 1}}, during()
			}))
			if attempts != 0 {
				a.Errorf("%v: %d attempts too few", want, attempts)
			}
		}
		compete := func() error { must(a.execute(deposits(1))); return nil }
		a.MaxAttempts = 5
		expect(a.id, kimberlite.ErrOffsetMismatch, 5, compete)
		expect(kimberlite.OfSubject(a.stream, "account/8"), nil, 1, compete)
		reject := func() error { return kimberlite.ErrOffsetMismatch }
		expect(a.id, kimberlite.ErrOffsetMismatch, 1, reject)
		expect(a.id, kimberlite.ErrCancelled, 1, func() error { cancel(); return nil })
	})
}

// Invalid arguments append nothing, and an undecodable event is reported with its stream.
func TestAggregatesRejectMistakes(t *testing.T) {
	forAccounts(t, func(a *account) {
		saved, invalid := must(a.execute(deposits(1))), a.expectError(kimberlite.ErrInvalidArgument)
		invalid(a.execute(nil))
		invalid(a.execute(func(totals) ([]any, error) { return []any{deposited{}, 1}, nil }))
		invalid(a.Load(background, a.client, kimberlite.OfSubject(a.stream, ""), nil))
		invalid(a.Load(background, a.client, kimberlite.OfSubject(a.stream, "other"), &saved))
		invalid(kimberlite.Aggregate[totals, any]{}.Load(background, a.client, a.id, nil))
		a.Copy = nil
		invalid(a.Load(background, a.client, a.id, &saved))
		must(a.client.AppendEvents(background, a.stream, []kimberlite.NewEvent{{Subject: "account/7"}}))
		var failure *kimberlite.EventDecodeError
		_, err := a.execute(deposits(1))
		if !errors.As(err, &failure) || failure.Stream != a.stream || failure.Offset != 1 {
			a.Error(err)
		}
	})
}

// With a data class, loading a missing name creates nothing, and the first command creates it.
func TestFirstCommandCreatesStream(t *testing.T) {
	forAccounts(t, func(a *account) {
		if a.id == kimberlite.OfStream(a.stream) {
			a.id = kimberlite.OfStream("new")
		} else {
			a.id = kimberlite.OfSubject("new", "account/7")
		}
		plain := a.Aggregate
		a.CreateStream = kimberlite.Ptr(kimberlite.DataClassPHI)
		empty := must(a.Load(background, a.client, a.id, nil))
		a.expectBalance(&empty, 0, 0)
		a.expectError(kimberlite.ErrStreamNotFound)(plain.Load(background, a.client, a.id, nil))
		saved := must(a.execute(deposits(2)))
		must(a.execute(deposits(1)))
		a.expectBalance(&saved, 3, 1)
	})
}

// A command with a request id is stored once, with its metadata, and reports its first position.
func TestCommandsAreSafeToRepeat(t *testing.T) {
	forAccounts(t, func(a *account) {
		params := kimberlite.CommandParams{RequestID: "r", Metadata: `{"user":"ann"}`}
		first := must(a.ExecuteWith(background, a.client, a.id, nil, params, deposits(2)))
		all := kimberlite.ReadParams{Filter: &kimberlite.Filter{}}
		for event, err := range a.client.EventsWith(background, a.stream, all) {
			if must(must(event, err).MetadataMap())["user"] != "ann" ||
				event.Position() != first.CommitPosition {
				a.Errorf("%+v", event.Attributes)
			}
		}
		later := must(a.execute(deposits(1)))
		again := must(a.ExecuteWith(background, a.client, a.id, &later, params,
			func(totals) ([]any, error) { return nil, errors.New("a repeat must not fail") }))
		if first.Repeated || !again.Repeated || again.CommitPosition != first.CommitPosition ||
			again.Snapshot.State["balance"] != 3 {
			a.Errorf("%+v, then %+v", first, again)
		}
		params = kimberlite.CommandParams{Metadata: "[]"}
		_, err := a.ExecuteWith(background, a.client, a.id, nil, params, deposits(1))
		a.expectError(kimberlite.ErrInvalidArgument)(later, err)
	})
}

// A decision on a stale snapshot leaves no trace, in the result or in the caller's snapshot.
func TestStaleSnapshotsStayIntact(t *testing.T) {
	forAccounts(t, func(a *account) {
		saved := must(a.execute(deposits(5)))
		must(a.execute(deposits(1)))
		a.evolved.Store(0)
		done := must(a.Execute(background, a.client, a.id, &saved, deposits(2)))
		// Both decisions are applied, and between them only the event that the snapshot lacks.
		if saved.State["balance"] != 5 || done.State["balance"] != 8 || a.evolved.Load() != 5 {
			a.Errorf("%v became %v after %d events", saved.State, done.State, a.evolved.Load())
		}
	})
}

// A snapshot that release 0.1.1 saved has no version, and is loaded again.
func TestSnapshotsWithoutVersionReload(t *testing.T) {
	forAccounts(t, func(a *account) {
		var fields map[string]json.RawMessage
		must(0, json.Unmarshal(must(json.Marshal(must(a.execute(deposits(3))))), &fields))
		delete(fields, "HistoryVersion")
		delete(fields, "Whole")
		var saved kimberlite.Snapshot[totals]
		must(0, json.Unmarshal(must(json.Marshal(fields)), &saved))
		a.expectBalance(&saved, 3, 3)
	})
}

// The zero values of a position and a time never select the present.
func TestZeroAsOfIsTheEmptyPast(t *testing.T) {
	forAccounts(t, func(a *account) {
		must(a.execute(deposits(3)))
		byPosition := must(a.LoadAsOf(background, a.client, a.id, 0))
		byTime := must(a.LoadAsOfTime(background, a.client, a.id, time.Time{}))
		if len(byPosition.State) != 0 || len(byTime.State) != 0 {
			a.Error(byPosition.State, byTime.State)
		}
	})
}

// Events for a part whose command has ended are not dropped silently.
func TestEmitRequiresARunningCommand(t *testing.T) {
	forAccounts(t, func(a *account) {
		run := func(listed kimberlite.AnyPart, decide func() error) error {
			parts := []kimberlite.AnyPart{listed}
			_, err := kimberlite.ExecuteAll(background, a.client, parts, kimberlite.CommandParams{}, decide)
			return err
		}
		used := a.Part(a.id, nil)
		emit := func() error { used.Emit(deposited{Amount: 1}); return nil }
		must(0, run(used, emit))
		for _, listed := range []kimberlite.AnyPart{used, a.Part(a.id, nil), a.AppendOnly(a.id)} {
			if err := run(listed, emit); !errors.Is(err, kimberlite.ErrInvalidArgument) {
				a.Error(err)
			}
		}
		a.expectBalance(nil, 1, 1)
	})
}
