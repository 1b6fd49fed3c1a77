package kimberlitesql_test

import (
	"database/sql"
	"reflect"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

// A view is listed, and its declared columns have Go's types, which also work as parameters.
func TestViews(t *testing.T) {
	db, _ := clinic(t)
	client := kimberlitetest.Connect(t, kimberlite.Config{Addresses: []string{"memory:" + t.Name()}})
	columns := "at timestamp, born date, died date or null, paid boolean, fee real, tags json"
	must(client.CreateView(ctx, "bills", `SELECT '1969-12-31T23:00:00Z' AS at, '1931-05-06' AS born,
		'no' AS died, 'yes' AS paid, '7' AS fee, data -> '$' AS tags FROM visits`,
		kimberlite.CreateViewOptions{Columns: &columns}))
	expect(t, db.QueryRow("SELECT name FROM _views"), "bills")
	for column, want := range map[string]struct{ value, scanned any }{
		"at":   {time.Unix(-3600, 0).UTC(), sql.NullTime{}},
		"born": {time.Date(1931, 5, 6, 0, 0, 0, 0, time.UTC), sql.NullTime{}},
		"died": {nil, sql.NullTime{}},
		"paid": {true, sql.NullBool{}},
		"fee":  {7.0, sql.NullFloat64{}},
		"tags": {`{"patient":7}`, sql.NullString{}},
	} {
		query := "SELECT " + column + " FROM bills WHERE " + column + " IS ?"
		expect(t, db.QueryRow(query, want.value), want.value)
		rows := must(db.Query(query, want.value))
		if got := must(rows.ColumnTypes())[0].ScanType(); got != reflect.TypeOf(want.scanned) {
			t.Errorf("%s scans as %v", column, got)
		}
		rows.Close()
	}
}

// A decimal is its exact digits, and its column has a precision and a scale.
func TestDecimals(t *testing.T) {
	db, _ := clinic(t)
	const statement = "SELECT decimal('-12.5', 12, 2)"
	expect(t, db.QueryRow(statement), "-12.50")
	expect(t, db.QueryRow(statement), -12.5)
	rows := must(db.Query(statement))
	defer rows.Close()
	column := must(rows.ColumnTypes())[0]
	precision, scale, ok := column.DecimalSize()
	if name := column.DatabaseTypeName(); name != "DECIMAL" || !ok || precision != 12 || scale != 2 {
		t.Errorf("the type is %s(%d, %d)", name, precision, scale)
	}
}
