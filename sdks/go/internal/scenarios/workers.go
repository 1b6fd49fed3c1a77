package main

import (
	"context"
	"errors"
	"slices"
	"time"

	kimberlite "github.com/kimberlitedb/kimberlite-go"
)

const consumeKeys = "name! prefix wanted fail_offsets removals " +
	"partitions max_attempts backoff_ms max_backoff_ms"

func consume(_ *run, ctx context.Context, c *kimberlite.Client, args arguments) (result, error) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	left, failing := args.number("wanted", 1), slices.Clone(args.list("fail_offsets"))
	offsets, removed := []any{}, []any{}
	count := func() {
		if left--; left == 0 {
			stop()
		}
	}
	params := kimberlite.ConsumeParams{
		Prefix:      args.text("prefix", ""),
		Partitions:  args.number("partitions", 0),
		MaxAttempts: args.number("max_attempts", 0),
		Backoff:     time.Duration(args.number("backoff_ms", 0)) * time.Millisecond,
		MaxBackoff:  time.Duration(args.number("max_backoff_ms", 0)) * time.Millisecond,
	}
	if args["removals"] == true {
		params.OnRemoval = func(_ context.Context, notice kimberlite.RemovalNotice) error {
			count()
			for _, one := range notice.Ranges {
				for offset := one.FirstOffset; offset < one.EndOffset; offset++ {
					removed = append(removed, number(offset))
				}
			}
			return nil
		}
	}
	err := c.Consume(ctx, args.text("name", ""), func(_ context.Context, e kimberlite.Event) error {
		count()
		offsets = append(offsets, number(e.Offset))
		if i := slices.Index(failing, any(number(e.Offset))); i >= 0 {
			failing = slices.Delete(failing, i, i+1)
			return errors.New("the scenario fails this call")
		}
		return nil
	}, params)
	return result{"offsets": offsets, "removed_offsets": removed}, err
}
