package kimberlite_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

var created = kimberlite.NewEvent{
	Data: []byte(`{"room": 7}`), Type: "visit.created", Subject: "Zoë", EventID: "e-1",
	Time: time.Unix(-1, 1).UTC(), Metadata: `{"by": 9007199254740993}`,
}

// stored appends events to a new stream and reads them.
func stored(t *testing.T, events ...kimberlite.NewEvent) []kimberlite.Event {
	t.Helper()
	client := kimberlitetest.Open(t)
	id := stream(t, client)
	if _, err := client.AppendEvents(background, id, events); err != nil {
		t.Fatal(err)
	}
	read, err := client.Read(background, id, kimberlite.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return read
}

// An event's attributes survive JSON, and an event without any has no trace of them.
func TestAttributesInJSON(t *testing.T) {
	events := stored(t, created, kimberlite.NewEvent{Data: []byte("plain")})
	if got := events[0].ToNewEvent(); !reflect.DeepEqual(got, created) {
		t.Errorf("read %v", got)
	}
	if plain := events[1]; plain.Attributes != nil || plain.Type() != "" || !plain.Time().IsZero() {
		t.Errorf("read %v", plain)
	}
	text, err := json.Marshal(events)
	if err != nil || strings.Count(string(text), "Attributes") != 1 {
		t.Fatalf("%s: %v", text, err)
	}
	var back []kimberlite.Event
	if err := json.Unmarshal(text, &back); err != nil || !reflect.DeepEqual(back, events) {
		t.Errorf("%s returned %v: %v", text, back, err)
	}
}

// A query into Event needs no column for the attributes.
func TestEventAsRow(t *testing.T) {
	client := kimberlitetest.Open(t)
	stream(t, client, "a")
	events, err := kimberlite.QueryAs[kimberlite.Event](background, client,
		`SELECT id AS "offset", timestamp, data FROM events`)
	if err != nil || texts(events) != "0:a" {
		t.Errorf("%v: %v", events, err)
	}
}

// A time in any zone is the same moment in UTC. Times that do not fit and text that is not UTF-8
// are refused, and nothing of their batch is appended.
func TestAttributesThatDoNotFit(t *testing.T) {
	local := time.Date(1969, 12, 31, 23, 0, 0, 5, time.FixedZone("", -3600))
	if got := stored(t, kimberlite.NewEvent{Time: local})[0].Time(); got != time.Unix(0, 5).UTC() {
		t.Errorf("read %v", got)
	}
	client := kimberlitetest.Open(t)
	id := stream(t, client)
	for _, bad := range []struct {
		event kimberlite.NewEvent
		code  error
	}{
		{kimberlite.NewEvent{Time: time.Unix(0, math.MaxInt64).Add(1)}, kimberlite.ErrInvalidArgument},
		{kimberlite.NewEvent{Time: time.Unix(0, math.MinInt64).Add(-1)}, kimberlite.ErrInvalidArgument},
		{kimberlite.NewEvent{Time: time.Unix(math.MaxInt64, 0)}, kimberlite.ErrInvalidArgument},
		{kimberlite.NewEvent{Subject: "\xff"}, kimberlite.ErrInvalidUTF8},
		{kimberlite.NewEvent{Metadata: "{\"a\": \"\xff\"}"}, kimberlite.ErrInvalidUTF8},
	} {
		_, err := client.AppendEvents(background, id, []kimberlite.NewEvent{created, bad.event})
		if !errors.Is(err, bad.code) || !strings.Contains(err.Error(), "event 1's") {
			t.Errorf("%v returned %v", bad.event, err)
		}
	}
	if _, err := client.AppendEvents(background, id, nil); !errors.Is(err, kimberlite.ErrInvalidArgument) {
		t.Errorf("no events returned %v", err)
	}
	if first, err := client.Append(background, id, batch("a")); err != nil || first != 0 {
		t.Errorf("the next append is at %d: %v", first, err)
	}
}

// Metadata goes from a map to a map with all digits; a map that JSON cannot hold is refused.
func TestMetadataAsMap(t *testing.T) {
	var event kimberlite.NewEvent
	if err := event.SetMetadata(map[string]any{"by": 1<<53 + 1}); err != nil {
		t.Fatal(err)
	}
	events := stored(t, event, kimberlite.NewEvent{})
	if got, err := events[0].MetadataMap(); err != nil || got["by"] != json.Number("9007199254740993") {
		t.Errorf("read %v: %v", got, err)
	}
	if got, err := events[1].MetadataMap(); err != nil || got != nil {
		t.Errorf("read %v: %v", got, err)
	}
	loop := map[string]any{}
	loop["self"] = loop
	for i, bad := range []map[string]any{{"a": math.NaN()}, loop} {
		if err := event.SetMetadata(bad); !errors.Is(err, kimberlite.ErrInvalidArgument) {
			t.Errorf("map %d returned %v", i, err)
		}
	}
	if err := event.SetMetadata(map[string]any{"a": []any{"\xff"}}); !errors.Is(err, kimberlite.ErrInvalidUTF8) {
		t.Errorf("invalid text returned %v", err)
	}
}

// The attributes of a borrowed page stay valid when later pages reuse its memory.
func TestAttributesOutliveABorrowedPage(t *testing.T) {
	client := kimberlitetest.Open(t)
	id, events := stream(t, client), make([]kimberlite.NewEvent, 1000)
	for i := range events {
		events[i].Subject = fmt.Sprint("patient/", i)
	}
	if _, err := client.AppendEvents(background, id, events); err != nil {
		t.Fatal(err)
	}
	var subjects []string
	borrow := kimberlite.ReadParams{MaxEvents: 10, Borrow: true}
	for event, err := range client.EventsWith(background, id, borrow) {
		if err != nil {
			t.Fatal(err)
		}
		subjects = append(subjects, event.Subject())
	}
	for i, event := range events {
		if subjects[i] != event.Subject {
			t.Fatalf("event %d has the subject %q", i, subjects[i])
		}
	}
}

// The functions for CloudEvents take zero values, and refuse text that is not UTF-8.
func TestCloudEventsOfBadInput(t *testing.T) {
	if _, err := kimberlite.FromCloudEvents(nil); !errors.Is(err, kimberlite.ErrInvalidArgument) {
		t.Errorf("nil returned %v", err)
	}
	if _, err := kimberlite.FromCloudEvents([]byte("\xff")); !errors.Is(err, kimberlite.ErrInvalidUTF8) {
		t.Errorf("invalid JSON returned %v", err)
	}
	if _, err := kimberlite.ToCloudEvent(kimberlite.Event{}, "\xff"); !errors.Is(err, kimberlite.ErrInvalidUTF8) {
		t.Errorf("an invalid source returned %v", err)
	}
	const want = `{"specversion":"1.0","id":"0","source":"/s","type":"kimberlite.event"}`
	if line, err := kimberlite.ToCloudEvent(kimberlite.Event{}, "/s"); err != nil || string(line) != want {
		t.Errorf("%s: %v", line, err)
	}
}

// A large batch, which is packed into the library's memory, keeps its data and attributes.
func TestLargeBatch(t *testing.T) {
	events := make([]kimberlite.NewEvent, 900)
	for i := range events {
		events[i] = created
		events[i].Data, events[i].EventID = fmt.Appendf(nil, "event %d", i), fmt.Sprint(i)
	}
	read := stored(t, events...)
	for i, event := range events {
		if got := read[i].ToNewEvent(); !reflect.DeepEqual(got, event) {
			t.Fatalf("event %d is %v", i, got)
		}
	}
}
