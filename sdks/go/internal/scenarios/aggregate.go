package main

import (
	"context"
	"time"

	kimberlite "github.com/kimberlitedb/kimberlite-go"
)

type added struct {
	Amount uint64 `json:"amount"`
}

type closed struct {
	Amount uint64 `json:"amount"`
}

type ended struct {
	Total uint64 `json:"total"`
}

var (
	errRejected     = &kimberlite.Error{Code: kimberlite.ErrInvalidArgument, Detail: "rejected"}
	errInsufficient = &kimberlite.Error{Code: kimberlite.ErrInvalidArgument, Detail: "insufficient"}
)

func evolve(total uint64, event any) uint64 {
	switch event := event.(type) {
	case closed:
		return event.Amount
	case added:
		if event.Amount == 13 {
			panic(errRejected)
		}
		total += event.Amount
	}
	return total
}

func (a arguments) sum() kimberlite.Aggregate[uint64, any] {
	types := kimberlite.EventTypes[any]{
		Types: map[string]any{"added": added{}, "closed": closed{}},
		Upcasters: map[string]kimberlite.Upcaster[any]{
			"ended": kimberlite.Upcast(func(old ended) (any, error) { return closed{old.Total}, nil }),
		},
	}
	sum := kimberlite.Aggregate[uint64, any]{
		Codec: must(kimberlite.NewEventCodec(types)), Evolve: evolve,
		MaxAttempts: a.count("max_attempts"), SkipRemoved: a["skip_removed"] == true,
	}
	if a["without_copy"] != true {
		sum.Copy = func(total uint64) uint64 { return total }
	}
	if a["summaries"] == true {
		sum.SummaryType = "closed"
		sum.OldSummaryTypes = []string{"ended"}
	}
	return sum
}

func (a arguments) aggregateID(prefix string) kimberlite.AggregateID {
	if a.has(prefix + "subject") {
		return kimberlite.OfSubject(a.stream(prefix+"stream"), a.text(prefix+"subject"))
	}
	return kimberlite.OfStream(a.stream(prefix + "stream"))
}

func (a arguments) added(key string) []any {
	return listOf(a, key, func(amount any) any { return added{number[uint64](amount)} })
}

func (a arguments) snapshot(prefix string) *kimberlite.Snapshot[uint64] {
	n := listOf(a, prefix+"snapshot", number[uint64])
	if n == nil {
		return nil
	}
	return &kimberlite.Snapshot[uint64]{
		State: n[0], Stream: a.stream(prefix + "stream"), Subject: a.text(prefix + "subject"),
		ResumeOffset: kimberlite.Offset(n[1]), Position: kimberlite.Position(n[2]),
		EventCount: n[3], LastOffset: kimberlite.Offset(n[4]), LastTimestampNS: int64(n[5]),
		HistoryVersion: n[6], Whole: n[7] != 0,
	}
}

func (a arguments) commandParams() kimberlite.CommandParams {
	params := kimberlite.CommandParams{
		RequestID: a.text("request_id"), Metadata: a.text("command_metadata"),
	}
	if a.has("fingerprint") {
		params.Fingerprint = []byte(a.text("fingerprint"))
	}
	return params
}

// emitter is a part of either kind.
type emitter interface {
	kimberlite.AnyPart
	Emit(...any)
}

type loadedPart = *kimberlite.AggregatePart[uint64, any]

func (a arguments) part(prefix string) emitter {
	if a[prefix+"append_only"] == true {
		return a.sum().AppendOnly(a.aggregateID(prefix))
	}
	part := a.sum().Part(a.aggregateID(prefix), a.snapshot(prefix))
	if a.has(prefix + "if_version") {
		part.ExpectedVersion(a.number(prefix + "if_version"))
	}
	return part
}

// decider makes the decisions of one call, and records their totals.
type decider struct {
	a         arguments
	nested    []arguments
	decidedOn list
}

// decide returns the events of the step's own part, and false if no part gets any.
func (d *decider) decide(ctx context.Context, total uint64) ([]any, bool, error) {
	if len(d.nested) > 0 {
		next := d.nested[0]
		d.nested = d.nested[1:]
		if _, err := call(ctx, next.text("op"), record(next["args"])); err != nil {
			return nil, false, err
		}
	}
	switch {
	case d.a.has("reject_below") && total < d.a.number("reject_below"):
		return nil, false, errInsufficient
	case d.a.has("skip_below") && total < d.a.number("skip_below"):
		return nil, false, nil
	case d.a["close"] == true:
		return append([]any{closed{total}}, d.a.added("add")...), true, nil
	}
	return d.a.added("add"), true, nil
}

// totalOf returns 0 for an append-only part.
func (d *decider) totalOf(part emitter) uint64 {
	loaded, ok := part.(loadedPart)
	if !ok {
		return 0
	}
	d.decidedOn = append(d.decidedOn, loaded.State())
	return loaded.State()
}

func (d *decider) executeAll(
	ctx context.Context, c *kimberlite.Client,
) (kimberlite.Executed[uint64], error) {
	other := d.a.part("other_")
	own := d.a.part("")
	parts := []kimberlite.AnyPart{other, own}
	all, err := kimberlite.ExecuteAll(ctx, c, parts, d.a.commandParams(), func() error {
		d.totalOf(other)
		events, emits, err := d.decide(ctx, d.totalOf(own))
		if !emits {
			return err
		}
		own.Emit(events...)
		other.Emit(d.a.added("other_add")...)
		if d.a["stray"] == true {
			d.a.part("").Emit(added{1})
		}
		return nil
	})
	done := kimberlite.Executed[uint64]{CommitPosition: all.CommitPosition, Repeated: all.Repeated}
	if loaded, ok := own.(loadedPart); ok {
		done.Snapshot, _ = loaded.Snapshot()
	}
	return done, err
}

func (d *decider) execute(
	ctx context.Context, c *kimberlite.Client,
) (kimberlite.Executed[uint64], error) {
	params := d.a.commandParams()
	if d.a.has("if_version") {
		params.ExpectedVersion = kimberlite.Ptr(d.a.number("if_version"))
	}
	return d.a.sum().ExecuteWith(ctx, c, d.a.aggregateID(""), d.a.snapshot(""), params,
		func(total uint64) ([]any, error) {
			d.decidedOn = append(d.decidedOn, total)
			events, _, err := d.decide(ctx, total)
			return events, err
		})
}

func aggregate(ctx context.Context, c *kimberlite.Client, a arguments) (_ any, err error) {
	defer func() {
		if value := recover(); value == any(errRejected) {
			err = errRejected
		} else if value != nil {
			panic(value)
		}
	}()
	id := a.aggregateID("")
	d := decider{a: a, nested: listOf(a, "during_decide", record)}
	var done kimberlite.Executed[uint64]
	switch {
	case a.has("other_stream"):
		done, err = d.executeAll(ctx, c)
	case a.has("add"):
		done, err = d.execute(ctx, c)
	case a.has("as_of"):
		done.Snapshot, err = a.sum().LoadAsOf(ctx, c, id, kimberlite.Position(a.number("as_of")))
	case a.has("as_of_time_ns"):
		asOf := time.Unix(0, int64(a.number("as_of_time_ns")))
		done.Snapshot, err = a.sum().LoadAsOfTime(ctx, c, id, asOf)
	default:
		done.Snapshot, err = a.sum().Load(ctx, c, id, a.snapshot(""))
	}
	s := done.Snapshot
	whole := 0
	if s.Whole {
		whole = 1
	}
	fields := list{
		s.State, s.ResumeOffset, s.Position, s.EventCount, s.LastOffset, s.LastTimestampNS,
		s.Version(), whole,
	}
	return list{fields, d.decidedOn, done.CommitPosition, done.Repeated}, err
}
