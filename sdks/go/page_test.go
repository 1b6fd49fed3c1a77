package kimberlite_test

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

// Decoding singly, in chunks or all at once gives each event its own attributes.
func TestPagesDecodeAnyRange(t *testing.T) {
	client := kimberlitetest.Open(t)
	id, written := stream(t, client), make([]kimberlite.NewEvent, 300)
	for i := range written {
		written[i].Data = fmt.Append(nil, i)
		if i%3 > 0 {
			written[i].Type, written[i].EventID = fmt.Sprint("t", i), fmt.Sprint("id", i)
		}
	}
	must(client.AppendEvents(background, id, written[:200]))
	must(client.AppendEvents(background, id, written[200:]))
	for _, params := range []kimberlite.ReadParams{{}, {Borrow: true}, {Backwards: true}} {
		page := must(client.ReadWith(background, id, params))
		all, i := page.Events(), 0
		for event, err := range client.EventsWith(background, id, params) {
			if !reflect.DeepEqual(must(event, err).ToNewEvent(), written[event.Offset]) ||
				!reflect.DeepEqual(event, all[i]) || !reflect.DeepEqual(event, page.Event(i)) {
				t.Fatalf("%+v: event %d is %+v", params, i, event)
			}
			i++
		}
		if i != len(written) {
			t.Errorf("%+v: %d events", params, i)
		}
	}
}

// A retained page outlives its loop and its client, and panics after its last release.
func TestRetainedPages(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client, "a", "b")
	var kept kimberlite.Page
	var first, second func()
	for page, err := range client.PagesWith(background, id, kimberlite.ReadParams{Borrow: true}) {
		kept, first, second = must(page, err), page.Retain(), page.Retain()
	}
	client.Close()
	first()
	first()
	if got := texts(kept.Events()); got != "0:a 1:b" {
		t.Error(got)
	}
	second()
	defer func() {
		if recover() == nil {
			t.Error("a released page was read")
		}
	}()
	kept.Event(0)
}
