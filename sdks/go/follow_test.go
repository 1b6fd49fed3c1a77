package kimberlite_test

import (
	"context"
	"errors"
	"math"
	"strings"
	"testing"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

var yes = kimberlite.Filter{Types: kimberlite.Only("yes")}

// mixed creates a stream whose events at the offsets 1, 3 and 4 of 6 have the type "yes".
func mixed(t *testing.T, client *kimberlite.Client) kimberlite.StreamID {
	id := stream(t, client)
	var events []kimberlite.NewEvent
	for _, kind := range strings.Fields("no yes no yes yes no") {
		events = append(events, kimberlite.NewEvent{Data: []byte(kind[:1]), Type: kind})
	}
	must(client.AppendEvents(background, id, events))
	return id
}

// A page with gaps has its offsets in every form, and its sources outlive a borrowed page.
func TestFilteredPagesKeepTheirOffsets(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := mixed(t, client)
	page := must(client.ReadWith(background, id, kimberlite.ReadParams{Filter: &yes}))
	if got := texts(page.Events()); got != "1:y 3:y 4:y" || page.ResumeOffset != 6 {
		t.Errorf("%s, then %d", got, page.ResumeOffset)
	}
	var kept []kimberlite.Event
	borrow := kimberlite.ReadParams{Borrow: true, MaxEvents: 2, Filter: &yes}
	for event, err := range client.EventsWith(background, id, borrow) {
		event.Data = nil
		kept = append(kept, must(event, err))
	}
	if got := texts(kept); got != "1: 3: 4:" || kept[0].Stream() != "events" {
		t.Errorf("%s of %s", got, kept[0].Stream())
	}
	if line := must(kimberlite.ToCloudEvent(kept[1], "/")); !strings.Contains(string(line), `"3-`) {
		t.Error(string(line))
	}
}

// The place is after what was delivered: within a loop, after one that was left or has panicked,
// after a wait that ended while events were undelivered, and after a close.
func TestThePlaceIsAfterWhatWasDelivered(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := mixed(t, client)
	follower := must(client.FollowWith(background, kimberlite.SubscribeParams{Filter: &yes}))
	ended, cancel := context.WithCancel(background)
	cancel()
	expect := func(s *kimberlite.Subscription, offset kimberlite.Offset) {
		t.Helper()
		if place := s.Place(); place.Offset != offset || place.StreamID != id {
			t.Errorf("%+v, not offset %d", place, offset)
		}
	}
	for event, err := range follower.Events(background) {
		if _, err := follower.Next(ended); !errors.Is(err, kimberlite.ErrCancelled) {
			t.Error(err)
		}
		if follower.Place() != must(event, err).NextPlace() {
			t.Errorf("%+v", follower.Place())
		}
		break
	}
	expect(follower, 2)
	func() {
		defer func() { _ = recover() }()
		for range follower.Events(background) {
			panic("a handler's defect")
		}
	}()
	expect(follower, 4)
	if got := texts(must(follower.Next(background))); got != "4:y" {
		t.Error(got)
	}
	expect(follower, 5)
	if _, err := follower.Next(ended); err == nil || follower.Place().Offset == 5 {
		t.Errorf("%v: %+v is not past the event that did not pass", err, follower.Place())
	}
	plain := must(client.Subscribe(background, id, 2))
	expect(plain, 2)
	for range plain.Events(background) {
		break
	}
	must(0, plain.Close())
	expect(plain, 3)
}

// Bad input is refused with its name, and appends nothing.
func TestBadFiltersAndTransactions(t *testing.T) {
	client, ctx := kimberlitetest.Open(t), background
	id := stream(t, client, "a")
	second := func(_ any, err error) error { return err }
	follow := func(o kimberlite.SubscribeParams) error { return second(client.FollowWith(ctx, o)) }
	var panels map[string][]string
	none := kimberlite.Filter{Types: kimberlite.Only[string]()}
	nobody := kimberlite.Filter{Subjects: kimberlite.Only(panels["doctor"]...)}
	step := kimberlite.AppendTo(id, batch("b"))
	var iterated error
	for _, err := range client.EventsWith(ctx, id, kimberlite.ReadParams{Filter: &none}) {
		iterated = err
	}
	reader := must(client.ReaderWith(ctx, "r", kimberlite.SubscribeParams{}))
	noTypes := kimberlite.SubscribeParams{Filter: &none}
	noSubjects := kimberlite.SubscribeParams{Filter: &nobody}
	noKey := kimberlite.Key(kimberlite.AppendKey{})
	within := kimberlite.SubscribeParams{From: kimberlite.Place{Offset: 1}}
	last := kimberlite.AppendTo(id, batch("b"), kimberlite.ExpectedOffset(math.MaxUint64))
	classes := func(list ...kimberlite.DataClass) kimberlite.SubscribeParams {
		return kimberlite.SubscribeParams{DataClasses: kimberlite.Only(list...)}
	}
	for code, cases := range map[kimberlite.ErrorCode]map[string]error{
		kimberlite.ErrInvalidArgument: {
			"Types":           second(client.ReadWith(ctx, id, kimberlite.ReadParams{Filter: &none})),
			"Types is":        second(client.SubscribeWith(ctx, id, noTypes)),
			"Types is empty":  iterated,
			"Subjects":        follow(noSubjects),
			"Prefix is empty": follow(kimberlite.SubscribeParams{Prefix: kimberlite.StartingWith("")}),
			"DataClasses":     follow(classes()),
			"From":            second(client.ReaderWith(ctx, "other", within)),
			"source":          reader.Commit(ctx, kimberlite.Event{}),
			"key.ProducerID":  second(client.TransactWith(ctx, []kimberlite.Step{step}, noKey)),
			"expected offset": second(client.Transact(ctx, last)),
			"":                second(client.Transact(ctx, step, kimberlite.Step{})),
		},
		kimberlite.ErrInvalidDataClass: {
			"data_classes": follow(classes(9)), "DataClasses[0]": follow(classes(200)),
		},
		kimberlite.ErrInvalidUTF8: {
			"filter": follow(kimberlite.SubscribeParams{Prefix: "\xff"}),
			"user":   second(client.ActingFor("\xff", "")),
		},
		kimberlite.ErrClosed: {
			"Reader":  new(kimberlite.NamedReader).CommitPlace(ctx, kimberlite.Place{}),
			"Connect": second(new(kimberlite.Client).ActingFor("ann", "")),
		},
	} {
		for text, err := range cases {
			if !errors.Is(err, code) || !strings.Contains(err.Error(), text) {
				t.Errorf("%s about %q: %v", code.Name(), text, err)
			}
		}
	}
	if info := must(client.StreamInfo(ctx, id)); info.NextOffset != 1 {
		t.Errorf("%+v", info)
	}
}
