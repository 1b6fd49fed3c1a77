package kimberlite_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

// A name selects the same stream as its id, with the same options. Other names select none.
func TestNamesSelectStreams(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := must(client.CreateStream(background, "café", kimberlite.DataClassNonPHI))
	must(client.Append(background, id, batch("a", "b")))
	third, expected := []kimberlite.NewEvent{{Data: []byte("c")}}, kimberlite.ExpectedOffset(2)
	must(client.AppendNamed(background, "café", third, expected))
	two, all := kimberlite.ReadParams{MaxEvents: 2, Backwards: true}, ""
	for event, err := range client.EventsNamed(background, "café", two) {
		all += string(must(event, err).Data)
	}
	if page := must(client.ReadNamed(background, "café", two)); page.Len() != 2 || all != "cba" {
		t.Error(page.Len(), all)
	}
	live := must(client.SubscribeNamed(background, "café", kimberlite.SubscribeParams{FromOffset: 2}))
	defer live.Close()
	if len(must(live.Next(background))) != 1 || live.Place().StreamID != id {
		t.Error(live.Place())
	}
	for name, want := range map[string]error{
		"café":                   kimberlite.ErrOffsetMismatch,
		"missing":                kimberlite.ErrStreamNotFound,
		"":                       kimberlite.ErrInvalidArgument,
		"\xff":                   kimberlite.ErrInvalidUTF8,
		strings.Repeat("x", 256): kimberlite.ErrLimitExceeded,
	} {
		if _, err := client.AppendNamed(background, name, third, expected); !errors.Is(err, want) {
			t.Errorf("%q: got %v, want %v", name, err, want)
		}
	}
}
