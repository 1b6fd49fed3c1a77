package kimberlite_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"math/rand/v2"
	"net/netip"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
)

type (
	holder[T any] struct{ Item T }
	redacted      string
	calendarDate  time.Time
	// consent is granted unless its JSON says otherwise.
	consent struct {
		Granted bool `json:",omitempty"`
	}
	// timed has the JSON of its embedded time alone.
	timed struct {
		time.Time
		Note string
	}
	// money stores only its cents.
	money struct {
		cents    int
		currency string
	}
	// ring decodes to a cycle.
	ring struct{ next *ring }
)

func (redacted) MarshalText() ([]byte, error) { return []byte("***"), nil }

func (d calendarDate) MarshalText() ([]byte, error) {
	return []byte(time.Time(d).Format(time.DateOnly)), nil
}

func (d *calendarDate) UnmarshalText(text []byte) error {
	parsed, err := time.Parse(time.DateOnly, string(text))
	*d = calendarDate(parsed)
	return err
}

func (c *consent) UnmarshalJSON(data []byte) error {
	type plain consent
	c.Granted = true
	return json.Unmarshal(data, (*plain)(c))
}

func (m money) MarshalJSON() ([]byte, error)     { return json.Marshal(m.cents) }
func (m *money) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &m.cents) }
func (*ring) MarshalText() ([]byte, error)       { return nil, nil }
func (r *ring) UnmarshalText([]byte) error       { r.next = r; return nil }

func held[T any](item T) holder[T] { return holder[T]{item} }

func codecOf(value any) *kimberlite.EventCodec[any] {
	types := kimberlite.EventTypes[any]{Types: map[string]any{"event": value}}
	return must(kimberlite.NewEventCodec(types))
}

func decodeAs(example any, data string) (any, error) {
	value, _, err := codecOf(example).Decode(recorded("event", data))
	return value, err
}

// Ordinary values are accepted, and are read with the same contents.
func TestOrdinaryEventsAreKept(t *testing.T) {
	cycle := &ring{}
	cycle.next = cycle
	type excluding struct {
		Tags  []string `json:",omitempty"`
		Token string   `json:"-"`
	}
	for want, value := range map[string]any{
		`"2026-03-01T08:00:00.000000001+01:00"`: held(
			time.Date(2026, 3, 1, 8, 0, 0, 1, time.FixedZone("CET", 3600))),
		`"2026-03-01"`:         held(calendarDate(time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC))),
		`5400000000000`:        held(90 * time.Minute),
		`18446744073709551615`: held(uint64(math.MaxUint64)),
		`"AP8="`:               held([]byte{0, 255}),
		`[]`:                   held([]int(nil)),
		`0`:                    held(new(big.Int)),
		`"1/3"`:                held(big.NewRat(1, 3)),
		`"0"`:                  held(new(big.Rat)),
		`"::1"`:                held(netip.IPv6Loopback()),
		`{"a":[1]}`:            held(json.RawMessage(`{ "a": [1] }`)),
		`{"a":[1,"b",true]}`:   held[any](map[string]any{"a": []any{json.Number("1"), "b", true}}),
		`{"7":0.1}`:            held(map[int]float32{7: 0.1}),
		`false`:                held(new(bool)),
		`{}`:                   held(excluding{[]string{}, "SECRET"}),
		`{"Granted":true}`:     held(consent{true}),
		`5`:                    held(money{cents: 5}),
		`""`:                   held(cycle),
	} {
		want = `{"Item":` + want + "}"
		event, err := codecOf(value).Encode(value)
		if err != nil || string(event.Data) != want {
			t.Errorf("%T: got %s, %v", value, event.Data, err)
			continue
		}
		again := must(codecOf(value).Encode(must(decodeAs(value, want))))
		if string(again.Data) != want {
			t.Errorf("%T: got %s", value, again.Data)
		}
	}
	now := held(time.Now())
	must(codecOf(now).Encode(now))
}

// A value that would change is rejected with the path of its field, but not its contents.
func TestChangedValuesAreRejected(t *testing.T) {
	cycle := &nested{}
	cycle.Next = cycle
	for _, test := range []struct {
		path  string
		value any
	}{
		{"Item ", held(redacted("SECRET"))},
		{"Item ", held(calendarDate(time.Unix(1, 0).UTC()))},
		{"Item ", held(time.Unix(0, 0).In(time.FixedZone("", 3601)))},
		{"Item ", held(json.Number(""))},
		{"Item ", held(new(*int))},
		{"Item ", held[any](time.Second)},
		{"Item ", held[any]([]string{"\xff"})},
		{"Item ", held[any]([]map[string]any{{"a": "\xff"}})},
		{"Item ", held[any]([]map[string]any{{"a": time.Second}})},
		{"Item ", held[any](map[string][1]string{"": {"\xff"}})},
		{"Item ", held[any](map[string]int{"\xff": 1})},
		{"Item ", held[any](deposited{})},
		{"Item ", held[fmt.Stringer](time.Second)},
		{"Item ", held(map[string]int{"SECRET\xff": 1})},
		{"Item ", held(func() {})},
		{"Item[*] ", held(map[string]any{"SECRET": []byte("SECRET")})},
		{"Item[1] ", held([]string{"", "SECRET\xff"})},
		{"Item[1].Item ", held([]holder[float64]{{0}, {math.NaN()}})},
		{"Item.Granted ", held(consent{false})},
		{"Item.currency ", held(money{5, "SECRET"})},
		{"Item.Note ", held(timed{Note: "SECRET"})},
		{"Next.Next", cycle},
	} {
		_, err := codecOf(test.value).Encode(test.value)
		if !errors.Is(err, kimberlite.ErrInvalidArgument) ||
			strings.Contains(err.Error(), "SECRET") ||
			!strings.Contains(err.Error(), "the field "+test.path) {
			t.Errorf("%T: %v", test.value, err)
		}
	}
}

// Built-in values in a field of type any decode to the same JSON values.
func TestUntypedFieldsKeepBuiltInValues(t *testing.T) {
	value := held[any](map[string]any{"id": int64(1<<53 + 1), "tags": []string{"a"}})
	want := held[any](map[string]any{"id": json.Number("9007199254740993"), "tags": []any{"a"}})
	data := must(codecOf(value).Encode(value)).Data
	if got := must(decodeAs(value, string(data))); !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v", got)
	}
	nested := held[any]([]map[string]any{{"n": 1, "none": nil}})
	data = must(codecOf(nested).Encode(nested)).Data
	if string(data) != `{"Item":[{"n":1,"none":null}]}` {
		t.Errorf("stored %s", data)
	}
}

// The JSON that c4f462cc stored, and the forms of other SDKs, decode to these values.
func TestStoredFormsDecode(t *testing.T) {
	for data, want := range map[string]any{
		`{"Item":5}`:             held[any](json.Number("5")),
		`{"Item":"***"}`:         held(redacted("***")),
		`{"Item":5400000000000}`: held(90 * time.Minute),
		`{"Item":"-PT1M0.5S"}`:   held(-60500 * time.Millisecond),
		`{"Item":"PT-1M-0.5S"}`:  held(-60500 * time.Millisecond),
		`{"item":["-08:09:00"]}`: held([]time.Duration{-489 * time.Minute}),
		`{"Item":1,"it_em":3}`:   held(1),
		`{"item":{"a_B":{"i-tem":"P1W"}}}`: held(
			map[string]holder[time.Duration]{"a_B": {168 * time.Hour}}),
	} {
		if got, err := decodeAs(want, data); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %v, %v", data, got, err)
		}
	}
}

// Decoding errors name the field.
func TestDecodingNamesTheField(t *testing.T) {
	type twins struct {
		Plain  int `json:"ab,omitempty"`
		Spaced int `json:"a_b,omitempty"`
		Quoted int `json:",string,omitempty"`
		Other  int `json:",omitempty"`
	}
	for _, test := range []struct {
		path, data string
		example    any
	}{
		{"a_b", `{"AB":1}`, twins{}},
		{"Item", `{"Item":1,"item":2}`, held(0)},
		{"Other", `{"Quoted":"1","Other":"1"}`, twins{}},
		{"Quoted", `{"Quoted":1}`, twins{}},
		{"Item", `{"Item":{"SECRET":1}}`, held(map[int]int{})},
		{"Item[1]", `{"Item":[1,300]}`, held([]int8{})},
		{"Item", `{"Item":"PT"}`, held(time.Second)},
		{"Item", `{"Item":"PT0.0000000001S"}`, held(time.Second)},
		{"Item", `{"Item":"P999999D"}`, held(time.Second)},
	} {
		_, err := decodeAs(test.example, test.data)
		if err == nil || !strings.Contains(err.Error(), "the field "+test.path+" ") {
			t.Errorf("%s: %v", test.data, err)
		}
	}
}

// The codec reads the names and values of every SDK.
func TestCodecPassesTheSharedFieldCases(t *testing.T) {
	type (
		team     struct{ TeamLead *string }
		admitted struct {
			PatientID  string
			RoomNumber *int
			CareTeam   *team
			PastTeams  []team            `json:",omitempty"`
			Labels     map[string]string `json:",omitempty"`
		}
		measured struct {
			SampleID  int64
			RawData   []byte `json:",omitempty"`
			TakenOn   *calendarDate
			TimeOfDay *string
			WaitTime  time.Duration `json:",omitempty"`
		}
	)
	if _, err := os.Stat("../../test-fixtures"); err != nil {
		t.Skip("the cases are only in the repository")
	}
	var fixture struct {
		Cases []struct {
			Name, Type, Data, Error, Field string
			Decoded                        map[string]json.RawMessage
		}
	}
	must(0, json.Unmarshal(must(os.ReadFile("../../test-fixtures/typed-fields.json")), &fixture))
	for _, test := range fixture.Cases {
		example := map[string]any{"admitted": admitted{}, "measured": measured{}}[test.Type]
		got, err := decodeAs(example, test.Data)
		if test.Error != "" {
			var failure *kimberlite.EventDecodeError
			name := strings.ReplaceAll(test.Field, "_", "")
			if !errors.As(err, &failure) || failure.Reason != reasons[test.Error] ||
				!strings.Contains(strings.ToLower(err.Error()), name) ||
				strings.Contains(err.Error(), "SECRET") {
				t.Error(test.Name, err)
			}
			continue
		}
		// The expected value comes from encoding/json alone, which ignores case.
		fields := map[string]any{}
		for name, raw := range test.Decoded {
			raw = json.RawMessage(strings.ReplaceAll(string(raw), "team_lead", "teamlead"))
			var value any = raw
			if name == "wait_time" {
				text := strings.ToLower(strings.Trim(string(raw), `"PT`))
				value = must(time.ParseDuration(text))
			}
			fields[strings.ReplaceAll(name, "_", "")] = value
		}
		want := reflect.New(reflect.TypeOf(example))
		must(0, json.Unmarshal(must(json.Marshal(fields)), want.Interface()))
		if err != nil || !reflect.DeepEqual(got, want.Elem().Interface()) {
			t.Error(test.Name, got, err)
		}
	}
}

// generate returns a value of a random type. Only an ordinary one is certain to have a JSON form.
func generate(random *rand.Rand, depth int, isOrdinary bool) reflect.Value {
	leaves := []any{
		true, random.Int64(), random.Uint64(), random.NormFloat64(), random.Float32(),
		"Zoë <\x00>", []byte{255}, time.Duration(random.Int64()),
		time.Unix(0, random.Int64()).UTC(),
	}
	if !isOrdinary {
		leaves = append(leaves, "\xff", math.Inf(1), redacted("a"), money{1, "EUR"}, consent{})
	}
	if depth == 0 {
		return reflect.ValueOf(leaves[random.IntN(len(leaves))])
	}
	item := generate(random, random.IntN(depth), isOrdinary)
	switch random.IntN(4) {
	case 0:
		return reflect.Append(reflect.Zero(reflect.SliceOf(item.Type())), item)
	case 1:
		entries := reflect.MakeMap(reflect.MapOf(reflect.TypeFor[string](), item.Type()))
		entries.SetMapIndex(reflect.ValueOf("Some_key"), item)
		return entries
	case 2:
		pointer := reflect.New(item.Type())
		pointer.Elem().Set(item)
		return pointer
	}
	if !isOrdinary && random.IntN(2) == 0 {
		// Numbers, lists and maps of built-in types decode to other types on purpose.
		if item.Kind() == reflect.String || item.Type().PkgPath() != "" {
			return reflect.ValueOf(held(item.Interface()))
		}
	}
	return structOf(item)
}

func structOf(item reflect.Value) reflect.Value {
	value := reflect.New(reflect.StructOf([]reflect.StructField{{Name: "Item", Type: item.Type()}}))
	value.Elem().Field(0).Set(item)
	return value.Elem()
}

// A generated value decodes to a deeply equal one, or is rejected with the name of its field.
func TestGeneratedEventsAreKeptOrRejected(t *testing.T) {
	random, rejected := rand.New(rand.NewPCG(1, 2)), 0
	for i := range 1000 {
		isOrdinary := i%2 == 0
		value := structOf(generate(random, 4, isOrdinary)).Interface()
		event, err := codecOf(value).Encode(value)
		if err != nil {
			if rejected++; isOrdinary || !strings.Contains(err.Error(), "the field Item") {
				t.Errorf("%#v: %v", value, err)
			}
		} else if got := must(decodeAs(value, string(event.Data))); !reflect.DeepEqual(got, value) {
			t.Errorf("got %#v, want %#v", got, value)
		}
	}
	if rejected == 0 {
		t.Error("no value was rejected")
	}
}
