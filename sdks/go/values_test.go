package kimberlite_test

import (
	"database/sql"
	"database/sql/driver"
	"encoding/json"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

// query returns the only value of a statement, as a type.
func query[T any](client *kimberlite.Client, statement string, args ...any) (T, error) {
	values, err := kimberlite.QueryAs[T](background, client, statement, args...)
	if err != nil {
		var none T
		return none, err
	}
	return values[0], nil
}

// expect fails the test if a statement returns another value.
func expect[T any](t *testing.T, client *kimberlite.Client, want T, statement string, args ...any) {
	t.Helper()
	if got, err := query[T](client, statement, args...); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("%s returned %v, not %v: %v", statement, got, want, err)
	}
}

// refused fails the test if a statement is not refused with an error that contains a text.
func refused[T any](t *testing.T, client *kimberlite.Client, word, statement string, args ...any) {
	t.Helper()
	if got, err := query[T](client, statement, args...); err == nil ||
		!strings.Contains(err.Error(), word) {
		t.Errorf("%s returned %v: %v; want %q", statement, got, err, word)
	}
}

// The time columns of an event return its time, and conditions with times find it.
func TestTimesMeanTheSameMoment(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client)
	appended, err := client.AppendEvents(background, id, newEvents("a"))
	if err != nil {
		t.Fatal(err)
	}
	at := appended.Timestamp
	expect(t, client, at.Truncate(time.Second), "SELECT timestamp FROM events")
	expect(t, client, at, "SELECT timestamp_ns FROM events")
	expect(t, client, sql.NullTime{Time: at, Valid: true}, "SELECT timestamp_ns FROM events")
	before, after := at.Add(-time.Hour), at.Add(time.Hour).In(time.FixedZone("there", 7200))
	for _, column := range []string{"timestamp", "timestamp_ns"} {
		count := "SELECT COUNT(*) FROM events WHERE " + column
		expect(t, client, 1, count+" > ?", before)
		expect(t, client, 0, count+" < ?", &before)
		expect(t, client, 1, count+" < ?", after)
		expect(t, client, 0, count+" > ?", sql.NullTime{Time: after, Valid: true})
	}
}

// A time in any zone is returned as the same moment.
func TestTimesAreReturned(t *testing.T) {
	client := kimberlitetest.Open(t)
	at := time.Date(2026, 12, 21, 3, 2, 3, 123456789, time.FixedZone("there", 7200))
	expect(t, client, at.UTC(), "SELECT ?", at)
	expect(t, client, "2026-12-21T01:02:03.123456789Z", "SELECT ?", at)
	expect(t, client, "2026-12-21T01:02:03.000000Z", "SELECT ?", at.Truncate(time.Second))
	expect(t, client, (*time.Time)(nil), "SELECT ?", sql.NullTime{})
	refused[string](t, client, "years 0 to 9999", "SELECT ?", time.Unix(1<<50, 0))
}

// An integer can be read as a time if its unit is certain, and is refused otherwise.
func TestIntegersAsTimes(t *testing.T) {
	client := kimberlitetest.Open(t)
	second := time.Date(2026, 12, 21, 1, 2, 3, 0, time.UTC)
	expect(t, client, second, "SELECT 1797814923 AS at")
	expect(t, client, second.Add(123*time.Millisecond), "SELECT 1797814923123 AS at_ms")
	expect(t, client, second.Add(123456*time.Microsecond), "SELECT 1797814923123456 AS at_us")
	expect(t, client, second.Add(123456789), "SELECT 1797814923123456789 AS at_ns")
	expect(t, client, second.Add(123456789), "SELECT 1797814923123456789 AS at")
	expect(t, client, time.UnixMilli(-1).UTC(), "SELECT -1 AS born_ms")
	expect(t, client, second, "SELECT datetime(1797814923, 'unixepoch')")
	expect(t, client, second.Truncate(24*time.Hour), "SELECT '2026-12-21'")
	expect(t, client, second, "SELECT '2026-12-21T03:02:03+02:00'")
	refused[time.Time](t, client, "at_ms, at_us or at_ns", "SELECT 1797814923123 AS at")
	refused[time.Time](t, client, "a float64 is not a time", "SELECT 2461395.5 AS at")
	refused[time.Time](t, client, "the text is not a time", "SELECT 'soon' AS at")
	refused[time.Time](t, client, "use a pointer", "SELECT NULL AS at")
}

// dollars is a decimal number that behaves like those of the popular module.
type dollars string

func (d dollars) Value() (driver.Value, error) { return string(d), nil }
func (d dollars) InexactFloat64() float64 {
	number, _ := strconv.ParseFloat(string(d), 64)
	return number
}

// Decimals keep their digits in both directions, and can be read as other numbers.
func TestDecimals(t *testing.T) {
	client := kimberlitetest.Open(t)
	const cast, long = "SELECT decimal(?, 38, 2)", "-123456789012345678901234567890.12"
	exact, _ := new(big.Rat).SetString(long)
	expect(t, client, any(long), cast, long)
	expect(t, client, "12.50", cast, dollars("12.5"))
	expect(t, client, *exact, cast, long)
	expect(t, client, struct{ X *big.Rat }{exact}, cast+" AS x", long)
	expect(t, client, 0.1, cast, dollars("0.1"))
	expect(t, client, sql.NullFloat64{Float64: 0.1, Valid: true}, cast, "0.1")
	expect(t, client, sql.NullString{String: "0.10", Valid: true}, cast, "0.1")
	expect(t, client, sql.NullInt64{Int64: 70, Valid: true}, cast, 70)
	expect(t, client, 70, cast, 70)
	refused[int](t, client, "does not fit", cast, 0.5)
	refused[big.Int](t, client, "does not fit", cast, 0.5)
}

type ward int

// Common types are converted to what SQL and JSON have for them; others are refused with an
// alternative that works.
func TestArgumentsOfManyTypes(t *testing.T) {
	client := kimberlitetest.Open(t)
	number, text := 7, "text"
	var none *int
	expect(t, client, any(19.99), "SELECT ?", dollars("19.99"))
	expect(t, client, any(int64(7)), "SELECT ?", dollars("7.00"))
	expect(t, client, any(int64(3)), "SELECT ?", ward(3))
	expect(t, client, any(int64(7)), "SELECT ?", &number)
	expect(t, client, any("text"), "SELECT ?", &text)
	expect(t, client, any(nil), "SELECT ?", none)
	expect(t, client, any("x"), "SELECT ?", sql.Null[string]{V: "x", Valid: true})
	const list = "IN (SELECT value FROM json_each(?))"
	refused[any](t, client, list, "SELECT ?", []string{"a"})
	refused[any](t, client, "round it to 15 digits", "SELECT ?", dollars("0.1234567890123456789"))
	refused[any](t, client, "2^63 - 1", "SELECT ?", ^uint64(0))
	refused[any](t, client, "a time.Time", "SELECT ?", struct{}{})
	ids, err := json.Marshal([]int{2, 3})
	if err != nil {
		t.Fatal(err)
	}
	expect(t, client, 2, "WITH t AS (SELECT 1 AS id UNION SELECT 2) SELECT id FROM t WHERE id "+list,
		string(ids))
}

// Rows as maps can be converted to JSON with all their values, and a repeated name is refused.
func TestRowsInJSON(t *testing.T) {
	client := kimberlitetest.Open(t)
	const statement = "SELECT 9007199254740993 AS id, 1.5 AS f, 'é' AS text, x'00ff' AS data, NULL AS none"
	rows, err := kimberlite.QueryAs[map[string]any](background, client, statement)
	if err != nil {
		t.Fatal(err)
	}
	const want = `[{"data":"AP8=","f":1.5,"id":9007199254740993,"none":null,"text":"é"}]`
	if got, err := json.Marshal(rows); err != nil || string(got) != want {
		t.Errorf("%s %v", got, err)
	}
	refused[map[string]any](t, client, "the query returns id more than once", "SELECT 1 AS id, 2 AS id")
	open, err := client.Query(background, statement)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := json.Marshal(open); err == nil || !strings.Contains(err.Error(), "CollectRows") {
		t.Errorf("rows that were not read yet returned %v", err)
	}
}

// Events are unchanged after a round trip through JSON, also those of a page.
func TestEventsInJSON(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client, `{"patient": 7}`, "\x00\xff")
	page, err := client.ReadWith(background, id, kimberlite.ReadParams{})
	if err != nil {
		t.Fatal(err)
	}
	text, err := json.Marshal(page)
	if err != nil {
		t.Fatal(err)
	}
	var back struct {
		ResumeOffset kimberlite.Offset
		Events       []kimberlite.Event
	}
	if err := json.Unmarshal(text, &back); err != nil || back.ResumeOffset != 2 ||
		!reflect.DeepEqual(back.Events, page.Events()) {
		t.Errorf("%s returned %v: %v", text, back, err)
	}
}

// Named arguments bind in any order, and cannot be mixed with positional ones.
func TestNamedArguments(t *testing.T) {
	client := kimberlitetest.Open(t)
	const statement = "SELECT :a || @b || $a"
	a, b := kimberlite.Named("a", "é"), sql.Named("b", sql.NullInt64{Int64: 7, Valid: true})
	expect(t, client, "é7é", statement, b, a)
	refused[string](t, client, `"@b" has no value`, statement, a)
	refused[string](t, client, "twice", statement, a, b, a)
	refused[string](t, client, "or none", statement, a, 7)
	refused[string](t, client, "args[1] is a []int", statement, a, sql.Named("b", []int{7}))
}
