package main

import (
	"context"

	kimberlite "github.com/kimberlitedb/kimberlite-go"
)

type added struct {
	Amount uint64 `json:"amount"`
}

type closed struct {
	Amount uint64 `json:"amount"`
}

var errRejected = &kimberlite.Error{Code: kimberlite.ErrInvalidArgument, Detail: "rejected"}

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
	types := kimberlite.EventTypes[any]{Types: map[string]any{"added": added{}, "closed": closed{}}}
	sum := kimberlite.Aggregate[uint64, any]{
		Codec: must(kimberlite.NewEventCodec(types)), Evolve: evolve,
		MaxAttempts: a.count("max_attempts"), SkipRemoved: a["skip_removed"] == true,
	}
	if a["without_copy"] != true {
		sum.Copy = func(total uint64) uint64 { return total }
	}
	if a["summaries"] == true {
		sum.SummaryType = "closed"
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

func (a arguments) snapshot() *kimberlite.Snapshot[uint64] {
	n := listOf(a, "snapshot", number[uint64])
	if n == nil {
		return nil
	}
	return &kimberlite.Snapshot[uint64]{
		State: n[0], Stream: a.stream("stream"), Subject: a.text("subject"),
		ResumeOffset: kimberlite.Offset(n[1]), Position: kimberlite.Position(n[2]),
		EventCount: n[3], LastOffset: kimberlite.Offset(n[4]), LastTimestampNS: int64(n[5]),
	}
}

func aggregate(ctx context.Context, c *kimberlite.Client, a arguments) (_ any, err error) {
	defer func() {
		if value := recover(); value == any(errRejected) {
			err = errRejected
		} else if value != nil {
			panic(value)
		}
	}()
	sum, id, nested := a.sum(), a.aggregateID(""), listOf(a, "during_decide", record)
	var decidedOn list
	decide := func(total uint64) (events []any, err error) {
		if len(nested) > 0 {
			_, err = call(ctx, nested[0].text("op"), record(nested[0]["args"]))
			nested = nested[1:]
		}
		if decidedOn = append(decidedOn, total); a["close"] == true {
			events = []any{closed{total}}
		}
		return append(events, a.added("add")...), err
	}
	params := kimberlite.CommandParams{
		RequestID: a.text("request_id"), Metadata: a.text("command_metadata"),
	}
	if a.has("if_version_at") {
		past := must(sum.LoadAsOf(ctx, c, id, kimberlite.Position(a.number("if_version_at"))))
		params.ExpectedVersion = kimberlite.Ptr(past.Version())
	}
	var done kimberlite.Executed[uint64]
	switch {
	case a.has("other_stream"):
		other, own := sum.Part(a.aggregateID("other_"), nil), sum.Part(id, a.snapshot())
		var all kimberlite.ExecutedAll
		all, err = kimberlite.ExecuteAll(ctx, c, []kimberlite.AnyPart{other, own}, params, func() error {
			decidedOn = append(decidedOn, other.State())
			events, err := decide(own.State())
			own.Emit(events...)
			other.Emit(a.added("other_add")...)
			return err
		})
		done.Snapshot, _ = own.Snapshot()
		done.CommitPosition, done.Repeated = all.CommitPosition, all.Repeated
	case a.has("add"):
		done, err = sum.ExecuteWith(ctx, c, id, a.snapshot(), params, decide)
	case a.has("as_of"):
		done.Snapshot, err = sum.LoadAsOf(ctx, c, id, kimberlite.Position(a.number("as_of")))
	default:
		done.Snapshot, err = sum.Load(ctx, c, id, a.snapshot())
	}
	s := done.Snapshot
	fields := list{s.State, s.ResumeOffset, s.Position, s.EventCount, s.LastOffset, s.LastTimestampNS}
	return list{fields, decidedOn, done.CommitPosition, done.Repeated}, err
}
