package kimberlite_test

import (
	"errors"
	"runtime"
	"slices"
	"testing"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

// must returns the value of a call that has no reason to fail.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// Each kind of write keeps its person, and each kind of read is audited under its own.
func TestEveryCallNamesThePerson(t *testing.T) {
	client, ctx := kimberlitetest.Open(t), background
	as := func(user string) *kimberlite.Client { return must(client.ActingFor(user, "care")) }
	id := must(client.CreateStream(ctx, "visits", kimberlite.DataClassPHI))
	producer, events := must(client.OpenProducer(ctx)), []kimberlite.NewEvent{{Type: "t"}}
	key := func(n uint64) kimberlite.AppendKey {
		return kimberlite.AppendKey{ProducerID: producer, Sequence: n}
	}
	must(as("ann").Append(ctx, id, batch("a")))
	must(as("ann").AppendEvents(ctx, id, newEvents("a"), kimberlite.Key(key(1))))
	must(as("ann").AppendEvents(ctx, id, events))
	must(as("ann").Transact(ctx, kimberlite.AppendTo(id, batch("a"))))
	steps := []kimberlite.Step{kimberlite.AppendEventsTo(id, events)}
	must(as("ann").TransactWith(ctx, steps, kimberlite.Key(key(2))))

	all, options := kimberlite.Filter{}, kimberlite.SubscribeParams{}
	page := must(as("filter").ReadWith(ctx, id, kimberlite.ReadParams{Filter: &all}))
	for i := range 5 {
		if event := page.Event(i); event.ActingFor() != "ann" || event.Purpose() != "care" {
			t.Errorf("event %d: %+v", i, event.Attributes.Source)
		}
	}
	must(as("read").Read(ctx, id, kimberlite.ReadOptions{}))
	for event, err := range as("events").EventsWith(ctx, id, kimberlite.ReadParams{}) {
		must(event, err)
	}
	for page, err := range as("pages").PagesWith(ctx, id, kimberlite.ReadParams{Filter: &all}) {
		must(page, err)
	}
	must(must(as("subscribe").Subscribe(ctx, id, 0)).Next(ctx))
	must(must(as("some").SubscribeWith(ctx, id, kimberlite.SubscribeParams{Filter: &all})).Next(ctx))
	must(must(as("follow").FollowWith(ctx, options)).Next(ctx))
	must(must(as("reader").ReaderWith(ctx, "r", options)).Next(ctx))
	must(kimberlite.QueryAs[[]byte](ctx, as("query"), "SELECT data FROM visits"))
	batches := kimberlite.QueryOptions{Batches: true}
	must(kimberlite.CollectRows[[]byte](
		must(as("cursor").QueryWith(ctx, batches, "SELECT data FROM visits"))))
	must(as("verify").VerifyLocally(ctx, id))
	audited := must(kimberlite.QueryAs[string](ctx, client,
		"SELECT DISTINCT coalesce(text ->> 'acting_for', '') FROM _audit"))
	for _, user := range []string{
		"filter", "read", "events", "pages", "subscribe", "some", "follow", "reader", "query",
		"cursor", "verify",
	} {
		if !slices.Contains(audited, user) {
			t.Errorf("%s is not among %q", user, audited)
		}
	}
}

// Closing it ends only its own further calls; closing the connected client ends those of all.
func TestActingClientsHaveTheirOwnEnd(t *testing.T) {
	client := must(kimberlite.Connect(kimberlite.Config{Addresses: []string{"memory:"}}))
	id := stream(t, client, "a")
	ann := must(client.ActingFor("ann", ""))
	bob := must(ann.ActingFor("bob", ""))
	subscription := must(ann.Subscribe(background, id, 1))
	must(0, ann.Close())
	runtime.GC()
	if _, err := ann.Streams(background); !errors.Is(err, kimberlite.ErrClosed) {
		t.Error(err)
	}
	must(bob.Append(background, id, batch("b")))
	if got := texts(must(subscription.Next(background))); got != "1:b" {
		t.Error(got)
	}
	must(0, client.Close())
	if _, err := bob.Streams(background); !errors.Is(err, kimberlite.ErrClosed) {
		t.Error(err)
	}
}
