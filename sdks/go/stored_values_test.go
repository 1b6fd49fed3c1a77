package kimberlite_test

import (
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/big"
	"net"
	"net/netip"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

type (
	payer struct {
		Name  string  `json:"name"`
		Share int     `json:"share"`
		Phone *string `json:"phone"`
		Rank  int     `json:"rank,omitempty"`
	}
	billed struct {
		Patient   string  `json:"patient"`
		Debt      int64   `json:"debt"`
		Insured   bool    `json:"insured"`
		Payer     payer   `json:"payer"`
		Others    []payer `json:"others"`
		Note      *string `json:"note"`
		Discount  *int    `json:"discount"`
		Currency  string  `json:"currency,omitempty"`
		Reminders int     `json:"reminders,omitempty"`
		Priority  *int    `json:"priority"`
	}
	sampled struct {
		Tier   tier          `json:"tier"`
		UUID   string        `json:"uuid"`
		At     time.Time     `json:"at"`
		Day    calendarDate  `json:"day"`
		Clock  string        `json:"clock"`
		Wait   time.Duration `json:"wait"`
		Price  dollars       `json:"price"`
		Active bool          `json:"active"`
		Count  int64         `json:"count"`
		Ratio  float32       `json:"ratio"`
		Label  string        `json:"label"`
		Raw    []byte        `json:"raw"`
	}
	// tier is an enum with text methods.
	tier int
	// urgency is an enum with JSON methods on its pointer, and with a Value method.
	urgency uint8
	// hexID has names that are the digits of other values.
	hexID int
	// shout is upper case in Go, and lower case in events.
	shout string
	// pennies are written as pounds, and plainCode as its own number.
	pennies   int64
	plainCode int
	// displayed is written as pounds too, but cannot be read.
	displayed int64
	// quoted is written as pounds in a string.
	quoted int64
	// purse is a struct with pennies for SQL, and pounds for JSON.
	purse struct{ held pennies }
	// itemized is written as an object.
	itemized int64
	// stage has a name for SQL, and its number for JSON.
	stage int
)

var tiers = []string{"basic", "gold"}

func (t tier) MarshalText() ([]byte, error) { return []byte(tiers[t]), nil }

func (t *tier) UnmarshalText(text []byte) error {
	if *t = tier(slices.Index(tiers, string(text))); *t < 0 {
		return fmt.Errorf("%s is no tier", text)
	}
	return nil
}

func (u *urgency) MarshalJSON() ([]byte, error) { return fmt.Appendf(nil, `"u%d"`, *u), nil }
func (u urgency) Value() (driver.Value, error)  { return int64(u), nil }

func (u *urgency) UnmarshalJSON(data []byte) error {
	_, err := fmt.Sscanf(string(data), `"u%d"`, (*uint8)(u))
	return err
}

func (h hexID) MarshalText() ([]byte, error) { return strconv.AppendInt(nil, int64(h), 16), nil }

func (h *hexID) UnmarshalText(text []byte) error {
	number, err := strconv.ParseInt(string(text), 16, 0)
	*h = hexID(number)
	return err
}

func (s shout) MarshalText() ([]byte, error) { return []byte(strings.ToLower(string(s))), nil }

func (s *shout) UnmarshalText(text []byte) error {
	*s = shout(strings.ToUpper(string(text)))
	return nil
}

func (p pennies) MarshalJSON() ([]byte, error) { return json.Marshal(float64(p) / 100) }

func (p *pennies) UnmarshalJSON(data []byte) error {
	pounds, err := strconv.ParseFloat(string(data), 64)
	*p = pennies(math.Round(pounds * 100))
	return err
}

func (d displayed) MarshalJSON() ([]byte, error) { return pennies(d).MarshalJSON() }

func (q quoted) MarshalText() ([]byte, error) {
	return fmt.Appendf(nil, "%.2f", float64(q)/100), nil
}

func (q *quoted) UnmarshalText(text []byte) error { return (*pennies)(q).UnmarshalJSON(text) }

func (p purse) MarshalJSON() ([]byte, error)  { return p.held.MarshalJSON() }
func (p purse) Value() (driver.Value, error)  { return int64(p.held), nil }
func (itemized) MarshalJSON() ([]byte, error) { return []byte(`{"pounds":19.9}`), nil }
func (stage) Value() (driver.Value, error)    { return "open", nil }

func (c *plainCode) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, (*int)(c)) }

func (c plainCode) MarshalJSON() ([]byte, error) { return fmt.Appendf(nil, "%d.0", int(c)), nil }

// sharedCases reads one key of the cases that all SDKs share.
func sharedCases(t *testing.T, key string, into any) {
	data, err := os.ReadFile("../../test-fixtures/typed-events.json")
	if err != nil {
		t.Skip("the cases are only in the repository")
	}
	var all map[string]json.RawMessage
	must(0, json.Unmarshal(data, &all))
	must(0, json.Unmarshal(all[key], into))
}

// samples returns a database whose stream of that name has these events.
func samples(t *testing.T, events ...string) *kimberlite.Client {
	client := kimberlitetest.Connect(t, kimberlite.Config{Addresses: []string{"memory:"}})
	id := must(client.CreateStream(background, "samples", kimberlite.DataClassNonPHI))
	must(client.Append(background, id, batch(events...)))
	return client
}

func expectRows[T any](t *testing.T, client *kimberlite.Client, want []T, sql string, args ...any) {
	t.Helper()
	got, err := kimberlite.QueryAs[T](background, client, sql, args...)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%s with %v returned %v, not %v: %v", sql, args, got, want, err)
	}
}

// A key may be missing only if its field is a pointer or omitempty.
func TestCodecPassesTheSharedOptionalCases(t *testing.T) {
	var shared struct {
		Cases []struct{ Name, Data, Field string }
	}
	sharedCases(t, "optional_fields", &shared)
	for _, test := range shared.Cases {
		got, err := decodeAs(billed{}, test.Data)
		if test.Field != "" && test.Field != "reminders" {
			if !errors.Is(err, kimberlite.ErrInvalidArgument) ||
				!strings.Contains(err.Error(), test.Field+" ") ||
				strings.Contains(err.Error(), "SECRET") {
				t.Errorf("%s: %v", test.Name, err)
			}
			continue
		}
		// Every default is the zero value, as in encoding/json.
		var want billed
		must(0, json.Unmarshal([]byte(test.Data), &want))
		again, _ := decodeAs(billed{}, string(must(codecOf(want).Encode(want)).Data))
		if err != nil || !reflect.DeepEqual(got, want) || !reflect.DeepEqual(again, want) {
			t.Errorf("%s: %+v, %v", test.Name, got, err)
		}
	}
}

// An argument finds each value that the codec stored, and a row reads it.
func TestSharedStoredValuesAreFound(t *testing.T) {
	var shared struct {
		Find, Exclude, Read string
		ReadBytes           string `json:"read_bytes"`
		Events              []string
	}
	sharedCases(t, "stored_values", &shared)
	var values []reflect.Value
	var events []string
	for _, data := range shared.Events {
		value := must(decodeAs(sampled{}, data))
		values = append(values, reflect.ValueOf(value))
		events = append(events, string(must(codecOf(value).Encode(value)).Data))
	}
	client := samples(t, events...)
	for _, field := range reflect.VisibleFields(reflect.TypeFor[sampled]()) {
		with := strings.NewReplacer("KEY", field.Tag.Get("json")).Replace
		read := shared.Read
		if field.Type == reflect.TypeFor[[]byte]() {
			read = shared.ReadBytes
		}
		rows := must(client.Query(background, with(read)))
		for id, event := range values {
			value := event.FieldByIndex(field.Index).Interface()
			expectRows(t, client, []int{id}, with(shared.Find), value)
			expectRows(t, client, []int{1 - id}, with(shared.Exclude), value)
			read := reflect.New(reflect.TypeOf(value))
			rows.Next()
			if moment, isTime := value.(time.Time); isTime {
				value = moment.UTC()
			}
			err := rows.Scan(read.Interface())
			if !reflect.DeepEqual(read.Elem().Interface(), value) {
				t.Errorf("%s: read %v, not %v: %v", field.Name, read.Elem(), value, err)
			}
		}
	}
}

// matches checks that an argument equals exactly the forms, which rows read as that value.
func matches[T any](t *testing.T, value T, other string, forms ...string) {
	t.Helper()
	client := samples(t, append(forms, other, "null")...)
	const from = "SELECT data ->> '$' FROM samples WHERE data ->> '$' "
	want := slices.Repeat([]T{value}, len(forms))
	expectRows(t, client, want, from+"= ?", value)
	expectRows(t, client, want, from+"IN (:v) AND :one", kimberlite.Named("one", 1),
		kimberlite.Named("v", &value))
	expectRows(t, client, []*T{nil}, from+"IS ?", (*T)(nil))
}

// A type that marshals itself equals what it writes in events. An enum also equals its number.
func TestMarshaledValuesMatchWhatTheyWrite(t *testing.T) {
	matches(t, tier(1), `"basic"`, `"gold"`, `1`)
	matches(t, urgency(2), `"u1"`, `"u2"`)
	matches(t, hexID(10), `"10"`, `"a"`)
	matches(t, shout("HEY"), `"HEY"`, `"hey"`)
	matches(t, net.ParseIP("10.0.0.1"), `"10.0.0.2"`, `"10.0.0.1"`)
	matches(t, netip.MustParseAddr("::1"), `"::2"`, `"::1"`)
	matches(t, *big.NewInt(7), `8`, `7`)
	matches(t, time.Duration(0), `"PT1S"`, `0`, `"PT0S"`, `"00:00:00"`)
	matches(t, 48*time.Hour, `"PT2H"`, `"PT48H"`, `"P2D"`, `"2.00:00:00"`)
	matches(t, 25*time.Hour+time.Second/2, `1`, `"PT25H0.5S"`, `"P1DT1H0.5S"`,
		`"1.01:00:00.5000000"`, `90000500000000`)
	matches(t, -90*time.Minute, `"PT1H30M"`, `"-PT1H30M"`, `"PT-1H-30M"`, `"-01:30:00"`)
	matches(t, sql.Null[tier]{V: 1, Valid: true}, `0`, `"gold"`, `1`)

	client := samples(t, `1`, `2`, `"SECRET"`)
	expectRows(t, client, []int{0}, "SELECT id FROM samples WHERE data ->> '$' = ?", tier(1))
	const ordered = "SELECT id FROM samples WHERE id < ? AND data ->> '$' > ?"
	expectRows(t, client, []int{1}, ordered, 2, tier(1))
	refused[int](t, client, "= or IN", ordered, 3, tier(1))
	refused[int](t, client, "= or IN", ordered, 3, time.Hour)
	expect(t, client, false, "SELECT '***' = ?", redacted("SECRET"))
	expect(t, client, "samples", "SELECT name FROM _streams WHERE data_class = ?",
		kimberlite.DataClassNonPHI)
	expect(t, client, json.RawMessage("a"), "SELECT 'a'")
	expect(t, client, sql.Null[tier]{}, "SELECT ?", sql.Null[tier]{V: 1})
	expect(t, client, 90*time.Minute, "SELECT 'PT1H30M'")
	if _, err := query[tier](client, "SELECT 'SECRET' AS name"); err == nil ||
		strings.Contains(err.Error(), "SECRET") {
		t.Error(err)
	}
}

// An amount has the unit in which events store it, as an argument and in a row.
func TestAmountsHaveTheirStoredUnit(t *testing.T) {
	matches(t, pennies(1990), `1990.00`, `19.90`)
	matches(t, pennies(100), `100`, `1`)
	matches(t, sql.Null[pennies]{V: 100, Valid: true}, `100`, `1`)
	matches(t, quoted(1990), `1990`, `"19.90"`)
	matches(t, plainCode(100), `1`, `100`)

	client := samples(t, `1990`, `19.90`, `"100.00"`, `"9.50"`)
	const find = "SELECT id FROM samples WHERE data ->> '$' "
	for _, amount := range []any{displayed(1990), purse{1990}, &purse{1990}} {
		expectRows(t, client, []int{1}, find+"= ?", amount)
	}
	for _, amount := range []any{pennies(1990), quoted(1990)} {
		expectRows(t, client, []int{0, 2}, find+"> ?", amount)
	}
	expect(t, client, quoted(2000), "SELECT 20")
}

// A value whose stored form is unknown or ambiguous is rejected.
func TestArgumentsAreNotGuessed(t *testing.T) {
	client := samples(t, `1990`)
	const find = "SELECT id FROM samples WHERE data ->> '$' = ?"
	refused[int](t, client, "pass the value that the events store", find, itemized(1990))
	refused[int](t, client, "pass the value that the events store", find, tier(9))
	refused[int](t, client, "pass the result of Value", find, stage(1))
}
