package kimberlite_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

type (
	deposited struct {
		Amount int64  `json:"amount"`
		Note   string `json:"note,omitempty"`
	}
	depositedV1 struct {
		Euros int64 `json:"euros"`
	}
	depositedV2 struct {
		Cents int64 `json:"cents"`
	}
	opened struct {
		ID    string      `json:"id"`
		At    time.Time   `json:"at"`
		Limit json.Number `json:"limit,string"`
		Tier  string      `json:"tier"`
		Owner struct {
			Name string   `json:"name"`
			Tags []string `json:"tags"`
		} `json:"owner"`
		Active bool `json:"active"`
	}
	nested struct {
		deposited
		Pair  [2]float64
		Items []depositedV1
		Named map[string]depositedV1
		Bytes []byte
		Next  *nested
		Any   any
	}
)

func (o *opened) Validate() error {
	if len(o.ID) != 36 || o.Tier != "basic" && o.Tier != "gold" {
		return fmt.Errorf("invalid: %v", *o)
	}
	return nil
}

func fromV1(old depositedV1) (any, error) { return fromV2(depositedV2{100 * old.Euros}) }
func fromV2(old depositedV2) (any, error) { return deposited{Amount: old.Cents}, nil }

var accountCodec = must(kimberlite.NewEventCodec(kimberlite.EventTypes[any]{
	Types: map[string]any{
		"opened": opened{}, "deposited": deposited{}, "closed": struct{}{}, "nested": &nested{},
	},
	Upcasters: map[string]kimberlite.Upcaster[any]{
		"deposited.v1": kimberlite.Upcast(fromV1),
		"deposited.v2": kimberlite.Upcast(fromV2),
		"failing":      kimberlite.Upcast(func(any) (any, error) { return nil, errors.New("SECRET") }),
	},
	Ignore: []string{"viewed"},
}))

func recorded(eventType, data string) kimberlite.Event {
	return kimberlitetest.RecordedEvent(kimberlite.NewEvent{Type: eventType, Data: []byte(data)}, 7)
}

var reasons = map[string]kimberlite.ErrorReason{
	"unknown_type": kimberlite.ErrorReasonUnknownType,
	"invalid_data": kimberlite.ErrorReasonInvalidData,
}

func expectUndecodable(t *testing.T, event kimberlite.Event, reason kimberlite.ErrorReason) {
	t.Helper()
	_, _, err := accountCodec.Decode(event)
	var failure *kimberlite.EventDecodeError
	if !errors.As(err, &failure) || !errors.Is(err, kimberlite.ErrInvalidArgument) ||
		failure.Reason != reason || failure.Offset != 7 || failure.EventType != event.Type() ||
		strings.Contains(fmt.Sprintf("%#v", err), "SECRET") {
		t.Errorf("%s: got %v, want %s", event.Data, err, reason)
	}
}

// The codec gives the results that all SDKs share.
func TestCodecPassesTheSharedCases(t *testing.T) {
	if _, err := os.Stat("../../test-fixtures"); err != nil {
		t.Skip("the cases are only in the repository")
	}
	var fixture struct {
		Cases []struct {
			Name, Type, Data string
			Error            string
			Decoded          *struct{ Type, Data any }
		}
	}
	must(0, json.Unmarshal(must(os.ReadFile("../../test-fixtures/typed-events.json")), &fixture))
	for _, test := range fixture.Cases {
		if test.Error != "" {
			expectUndecodable(t, recorded(test.Type, test.Data), reasons[test.Error])
			continue
		}
		value, ok, err := accountCodec.Decode(recorded(test.Type, test.Data))
		if err != nil || ok != (test.Decoded != nil) {
			t.Fatal(test.Name, ok, err)
		}
		if account, isOpened := value.(opened); isOpened {
			account.At = account.At.UTC()
			value = account
		}
		if ok {
			var data any
			event := must(accountCodec.Encode(value))
			must(0, json.Unmarshal(event.Data, &data))
			if event.Type != test.Decoded.Type || !reflect.DeepEqual(data, test.Decoded.Data) {
				t.Error(test.Name, event.Type, data)
			}
		}
	}
}

// Nothing that encoding/json would turn into a zero value decodes, at any depth.
func TestCodecChecksNestedValues(t *testing.T) {
	const valid = `{"Any":9007199254740993,"Bytes":"","Items":[],"Named":{},"Next":null,` +
		`"Pair":[0,0],"amount":0}`
	if data := must(accountCodec.Encode(&nested{Any: int64(1<<53 + 1)})).Data; string(data) != valid {
		t.Fatal(string(data))
	}
	for _, change := range [][2]string{
		{`[]`, `[{}]`}, {`[]`, `[null]`}, {`[]`, `null`}, {`null`, `{}`}, {`[0,0]`, `[0]`},
		{`{}`, `{"SECRET":{}}`}, {`{}`, `{"SECRET":{"euros":""}}`}, {`,"amount":0`, ``},
		{`:0}`, `:0,"AMOUNT":1}`}, {`:0}`, `:9223372036854775808}`}, {`Any`, "\xff"},
	} {
		data := strings.Replace(valid, change[0], change[1], 1)
		expectUndecodable(t, recorded("nested", data), kimberlite.ErrorReasonInvalidData)
	}
	expectUndecodable(t, recorded("failing", "{}"), kimberlite.ErrorReasonInvalidData)
}

// Values and definitions that would lose data are rejected.
func TestCodecRejectsMistakes(t *testing.T) {
	for i, value := range []any{
		nil, (*nested)(nil), depositedV1{}, &deposited{}, opened{Tier: "SECRET"},
		deposited{Note: "\xff"}, &nested{Any: []any{"\xff"}}, &nested{Any: math.NaN()},
	} {
		_, err := accountCodec.Encode(value)
		if !errors.Is(err, kimberlite.ErrInvalidArgument) || strings.Contains(err.Error(), "SECRET") {
			t.Error(i, err)
		}
	}
	for i, types := range []kimberlite.EventTypes[any]{
		{Types: map[string]any{"a": nil}},
		{Types: map[string]any{"": deposited{}}},
		{Types: map[string]any{"a": struct{ hidden int }{1}}},
		{Types: map[string]any{"a": deposited{}, "b": deposited{}}},
		{Types: map[string]any{"a": deposited{}}, Ignore: []string{"a"}},
		{Upcasters: map[string]kimberlite.Upcaster[any]{"a": {}}},
	} {
		if _, err := kimberlite.NewEventCodec(types); !errors.Is(err, kimberlite.ErrInvalidArgument) {
			t.Error(i, err)
		}
	}
}

// IgnoreUnknown turns an unknown type into no value.
func TestCodecCanIgnoreUnknownTypes(t *testing.T) {
	codec := must(kimberlite.NewEventCodec(kimberlite.EventTypes[any]{IgnoreUnknown: true}))
	if _, ok, err := codec.Decode(recorded("renamed", "")); ok || err != nil {
		t.Error(ok, err)
	}
}

// A constructed event equals a stored one, apart from its commit time.
func TestRecordedEventsMatchStoredOnes(t *testing.T) {
	for _, event := range []kimberlite.NewEvent{created, {Data: []byte("plain")}} {
		got, want := kimberlitetest.RecordedEvent(event, 0), stored(t, event)[0]
		if got.Timestamp = want.Timestamp; !reflect.DeepEqual(got, want) {
			t.Errorf("got %+v, want %+v", got, want)
		}
	}
}
