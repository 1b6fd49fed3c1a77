package kimberlite_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

// Append options are comparable.
var _ = map[kimberlite.AppendOption]bool{}

// An option that does not apply is rejected rather than ignored.
func TestMisplacedOptionsAreRejected(t *testing.T) {
	client, ctx := kimberlitetest.Open(t), background
	id := stream(t, client)
	second := func(_ any, err error) error { return err }
	steps := []kimberlite.Step{kimberlite.AppendTo(id, batch("a"))}
	idempotent := kimberlite.AppendTo(id, batch("a"), kimberlite.Idempotent())
	empty := kimberlite.Conditions(kimberlite.SubjectCondition{})
	before := kimberlite.ReadParams{BeforeOffset: new(kimberlite.Offset)}
	for text, err := range map[string]error{
		"TransactWith": second(client.Transact(ctx, idempotent)),
		"offset":       second(client.TransactWith(ctx, steps, kimberlite.ExpectedOffset(0))),
		"subject":      second(client.Append(ctx, id, batch("a"), empty)),
		"backwards":    second(client.ReadWith(ctx, id, before)),
		"FromOffset":   second(client.FollowWith(ctx, kimberlite.SubscribeParams{FromOffset: 1})),
		"name":         second(client.ReaderWith(ctx, "", everything)),
		"Prefix": second(
			client.SubscribeWith(ctx, id, kimberlite.SubscribeParams{Prefix: "e"})),
	} {
		if !errors.Is(err, kimberlite.ErrInvalidArgument) || !strings.Contains(err.Error(), text) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// Whenever a context ends an append, a retry with its key or its event id stores it exactly once.
func TestCancelledAppendsAreRetriedOnce(t *testing.T) {
	config := kimberlite.Config{Addresses: []string{"embedded:" + t.TempDir()}}
	client := kimberlitetest.Connect(t, config)
	id := stream(t, client)
	for i := range kimberlite.Offset(20) {
		var options []kimberlite.AppendOption
		if i%2 == 0 {
			options = append(options, kimberlite.Idempotent())
		}
		events := []kimberlite.NewEvent{{EventID: fmt.Sprint(i)}}
		ctx, cancel := context.WithCancel(background)
		result, err := client.AppendEvents(watched{ctx, cancel}, id, events, options...)
		var failure *kimberlite.Error
		if errors.As(err, &failure) {
			if options == nil && failure.AppendKey != nil {
				options = append(options, kimberlite.Key(*failure.AppendKey))
			}
			result = must(client.AppendEvents(background, id, events, options...))
		}
		if result.FirstOffset != i {
			t.Fatalf("append %d is at offset %d after %v", i, result.FirstOffset, err)
		}
	}
}

// Places, ids and keys are unchanged after a round trip through JSON.
func TestValuesSurviveJSON(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client)
	for _, value := range []any{
		id, kimberlite.FromNow(), kimberlite.Place{1 << 60, id, 3},
		kimberlite.AppendKey{math.MaxUint64, 2},
		kimberlite.SubjectCondition{Subject: "s", SinceOffset: 1, Stream: id},
		kimberlite.AtPosition(0), kimberlite.AtPosition(7), kimberlite.Moment{},
		kimberlite.AtTime(must(client.StreamInfo(background, id)).Created),
		must(client.AppendEvents(background, id, []kimberlite.NewEvent{{}})),
		must(client.Transact(background, kimberlite.AppendTo(id, batch("a")))),
		must(client.StreamInfo(background, id)),
	} {
		back := reflect.New(reflect.TypeOf(value))
		must(0, json.Unmarshal(must(json.Marshal(value)), back.Interface()))
		if !reflect.DeepEqual(back.Elem().Interface(), value) {
			t.Errorf("%+v became %+v", value, back.Elem())
		}
	}
}
