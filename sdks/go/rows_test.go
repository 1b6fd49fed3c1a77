package kimberlite_test

import (
	"database/sql"
	"errors"
	"math"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

// one runs a statement that returns one row, and scans it.
func one(t *testing.T, client *kimberlite.Client, statement string, dest ...any) error {
	t.Helper()
	rows, err := client.Query(background, statement)
	if err != nil {
		t.Fatal(err)
	}
	defer rows.Close()
	if !rows.Next() {
		t.Fatal("there is no row")
	}
	return rows.Scan(dest...)
}

// Every kind of value can be scanned into a type that holds it.
func TestScanConverts(t *testing.T) {
	client := kimberlitetest.Open(t)
	var (
		small   int8
		id      kimberlite.Offset
		real    float64
		yes     bool
		text    string
		data    []byte
		named   sql.NullString
		missing *string
		there   *int
		thing   any
		raw     sql.RawBytes
	)
	err := one(t, client, "SELECT -5, 7, 2.5, 1, 'é', x'00ff', 'n', NULL, 9, 'any', 'raw'",
		&small, &id, &real, &yes, &text, &data, &named, &missing, &there, &thing, &raw)
	if err != nil {
		t.Fatal(err)
	}
	got := []any{
		small, id, real, yes, text, string(data), named.String, missing == nil, *there, thing,
		string(raw),
	}
	want := []any{
		int8(-5), kimberlite.Offset(7), 2.5, true, "é", "\x00\xff", "n", true, 9, "any", "raw",
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%v", got)
	}
	// Text and bytes can both be scanned into bytes, and an integer into a floating-point number.
	err = one(t, client, "SELECT 'a', x'62', 3", &data, &text, &real)
	if err != nil || string(data)+text != "ab" || real != 3 {
		t.Errorf("%s %s %v %v", data, text, real, err)
	}
}

// A value that does not fit is refused with an error that names its column, and is never truncated.
func TestScanRefusesWhatDoesNotFit(t *testing.T) {
	client := kimberlitetest.Open(t)
	for statement, dest := range map[string]any{
		"SELECT 300 AS wide":                 new(int8),
		"SELECT -1 AS negative":              new(uint64),
		"SELECT 2.5 AS fraction":             new(int64),
		"SELECT 9007199254740993 AS precise": new(float64),
		"SELECT NULL AS missing":             new(string),
		"SELECT 'x' AS letter":               new(int),
		"SELECT 2 AS two":                    new(bool),
		"SELECT 1 AS unpointed":              5,
		"SELECT 1 AS nowhere":                (*int64)(nil),
		"SELECT 'x' AS nil_target":           nil,
		"SELECT 'x' AS unscannable":          (*sql.NullString)(nil),
	} {
		err := one(t, client, statement, dest)
		name := statement[strings.LastIndex(statement, " ")+1:]
		if !errors.Is(err, kimberlite.ErrInvalidArgument) || !strings.Contains(err.Error(), name) {
			t.Errorf("%s into %T: %v", statement, dest, err)
		}
	}
	err := one(t, client, "SELECT 1, 2", new(int))
	if !errors.Is(err, kimberlite.ErrInvalidArgument) {
		t.Errorf("one destination for two columns returned %v", err)
	}
}

// Arguments are returned unchanged.
func TestArgumentsArrive(t *testing.T) {
	client := kimberlitetest.Open(t)
	params := []any{
		nil, true, -5, uint8(7), kimberlite.Offset(9), 1.5, "a\x00é", "", []byte{0, 255}, []byte{},
		sql.NullInt64{Int64: 3, Valid: true}, (*sql.NullString)(nil), time.Duration(8),
	}
	want := []any{
		nil, int64(1), int64(-5), int64(7), int64(9), 1.5, "a\x00é", "", []byte{0, 255}, []byte{},
		int64(3), nil, int64(8),
	}
	statement := "SELECT " + strings.Repeat("?, ", len(params)-1) + "?"
	rows, err := client.Query(background, statement, params...)
	if err != nil {
		t.Fatal(err)
	}
	if !rows.Next() || !reflect.DeepEqual(rows.Values(), want) {
		t.Errorf("%#v", rows.Values())
	}
	for _, arg := range []any{
		uint64(math.MaxUint64), struct{}{}, []int{1}, map[string]int{},
	} {
		_, err := client.Query(background, "SELECT ?", arg)
		if !errors.Is(err, kimberlite.ErrInvalidArgument) {
			t.Errorf("%T returned %v", arg, err)
		}
	}
}

type visit struct {
	ID      kimberlite.Offset
	Reason  string `kimberlite:"why"`
	Patient *int
	Note    string `kimberlite:"-"`
	hidden  int
}

// Rows are converted to values of a type, by the names of its fields.
func TestRowsAreTyped(t *testing.T) {
	client := kimberlitetest.Open(t)
	stream(t, client, `{"patient": 7, "why": "check-up"}`, `{"why": "fracture"}`)
	visits, err := kimberlite.QueryAs[visit](background, client,
		`SELECT data ->> '$.why' AS why, id, data ->> '$.patient' AS patient, data
		FROM events ORDER BY id`)
	if err != nil {
		t.Fatal(err)
	}
	if len(visits) != 2 || visits[1].ID != 1 || visits[1].Reason != "fracture" ||
		*visits[0].Patient != 7 || visits[1].Patient != nil {
		t.Errorf("%+v", visits)
	}
	if visits[0].hidden != 0 || visits[0].Note != "" {
		t.Errorf("%+v", visits)
	}
	_, err = kimberlite.QueryAs[struct{ id int }](background, client, "SELECT id FROM events")
	if !errors.Is(err, kimberlite.ErrInvalidArgument) {
		t.Errorf("a type whose fields are hidden returned %v", err)
	}
	counts, err := kimberlite.QueryAs[int](background, client, "SELECT COUNT(*) FROM events")
	if err != nil || counts[0] != 2 {
		t.Errorf("%v %v", counts, err)
	}
	none, err := kimberlite.QueryAs[int](background, client, "SELECT id FROM events WHERE id > 5")
	if err != nil || none == nil || len(none) != 0 {
		t.Errorf("%v %v", none, err)
	}
	for statement, word := range map[string]string{
		"SELECT id FROM events":                               "Reason",
		"SELECT id, id, 'x' AS why, 1 AS patient FROM events": "more than once",
		"SELECT id, 5 AS why, 1 AS patient FROM events":       "why",
	} {
		_, err := kimberlite.QueryAs[visit](background, client, statement)
		if err == nil || !strings.Contains(err.Error(), word) {
			t.Errorf("%s: %v", statement, err)
		}
	}
	_, err = kimberlite.QueryAs[int](background, client, "SELECT 1, 2")
	if !errors.Is(err, kimberlite.ErrInvalidArgument) {
		t.Errorf("two columns into an int returned %v", err)
	}
}

// Rows that are read in batches are the same, and reading can stop early.
func TestRowsComeInBatches(t *testing.T) {
	client := kimberlitetest.Open(t)
	const count = 200_000
	const numbers = `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ?)
		SELECT i FROM n`
	batches := kimberlite.QueryOptions{Batches: true}
	rows, err := client.QueryWith(background, batches, numbers, count)
	if err != nil {
		t.Fatal(err)
	}
	expected := 0
	for number, err := range kimberlite.RowsAs[int](rows) {
		if expected++; err != nil || number != expected {
			t.Fatalf("%d %v, not %d", number, err, expected)
		}
	}
	if expected != count || rows.Next() || rows.Err() != nil {
		t.Errorf("%d rows, %v", expected, rows.Err())
	}
	left, err := client.QueryWith(background, batches, numbers, count)
	if err != nil {
		t.Fatal(err)
	}
	if !left.Next() || left.Close() != nil || left.Next() || left.Values() != nil {
		t.Error("closed rows have a next row")
	}
}

// An error in the middle of a result ends the rows, and Err returns it.
func TestRowsReturnTheirError(t *testing.T) {
	client := kimberlitetest.Open(t)
	rows, err := client.QueryWith(background, kimberlite.QueryOptions{Batches: true},
		`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200000)
		SELECT CASE WHEN i = 199999 THEN json_extract('{', '$') ELSE i END FROM n`)
	for err == nil && rows.Next() {
	}
	if err == nil {
		err = rows.Err()
	}
	if !errors.Is(err, kimberlite.ErrQueryExecution) {
		t.Error(err)
	}
	_, err = client.Query(background, "SELEC 1")
	if !errors.Is(err, kimberlite.ErrQuerySyntax) {
		t.Error(err)
	}
}

// A query sees the past by a position and by a time.
func TestQueriesSeeThePast(t *testing.T) {
	client := kimberlitetest.Open(t)
	id := stream(t, client)
	first, err := client.AppendEvents(background, id, newEvents("a"))
	if err != nil {
		t.Fatal(err)
	}
	waitUntil(t, "the clock advances", func() bool { return time.Now().After(first.Timestamp) })
	if _, err := client.Append(background, id, batch("b")); err != nil {
		t.Fatal(err)
	}
	for _, at := range []kimberlite.Moment{
		kimberlite.AtPosition(first.Position), kimberlite.AtTime(first.Timestamp),
	} {
		rows, err := client.QueryAt(background, at, "SELECT COUNT(*) AS count FROM events")
		if err != nil {
			t.Fatal(err)
		}
		if position := rows.Position(); position < first.Position {
			t.Errorf("it reflects %d", position)
		}
		if counts, err := kimberlite.CollectRows[int](rows); err != nil || counts[0] != 1 {
			t.Errorf("%v %v", counts, err)
		}
	}
}

// A field that a column names gets its exact value, or the error names the field.
func TestRowFieldsAreNeverLeftEmpty(t *testing.T) {
	type (
		Reason string
		Left   struct{ Code int }
		Right  struct{ Code int }
		row    struct {
			Left
			Right
			Reason
			time.Time `kimberlite:"at"`
			RoomNo    float32
		}
		nullable struct{ Dose sql.NullFloat64 }
	)
	client := kimberlitetest.Open(t)
	expect(t, client, row{Left{1}, Right{1}, "x", time.Unix(2, 0).UTC(), 0.1},
		`SELECT 1 AS code, 'x' AS reason, 2 AS at, 0.1 AS "room-no"`)
	expect(t, client, row{RoomNo: 1}, "SELECT 2 AS room_no, 1 AS RoomNo")
	expect(t, client, nullable{sql.NullFloat64{Float64: 3, Valid: true}}, "SELECT 3 AS dose")
	refused[row](t, client, "(room_no): field RoomNo", "SELECT 0.123456789012 AS room_no")
	refused[row](t, client, "field RoomNo", "SELECT 16777217 AS room_no")
	refused[row](t, client, "field RoomNo", "SELECT 1 AS room_no, 2 AS roomno")
	refused[visit](t, client, "field hidden",
		"SELECT 1 AS id, '' AS why, 1 AS patient, 1 AS hidden")
	refused[nullable](t, client, "field Dose", "SELECT 9007199254740993 AS dose")
	refused[float64](t, client, "does not fit", "SELECT 9223372036854775807")
	if _, err := query[nullable](client, "SELECT 'SECRET' AS dose"); err == nil ||
		strings.Contains(err.Error(), "SECRET") {
		t.Error(err)
	}
}
