package kimberlitesql_test

import (
	"context"
	"database/sql"
	"errors"
	"net/url"
	"os"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kimberlitedb/kimberlite-go"
	"github.com/kimberlitedb/kimberlite-go/internal/built"
	"github.com/kimberlitedb/kimberlite-go/kimberlitesql"
	"github.com/kimberlitedb/kimberlite-go/kimberlitetest"
)

const (
	count   = "SELECT count(*) FROM visits"
	endless = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) "
)

var (
	ctx  = context.Background()
	seen = time.Date(2026, 1, 30, 10, 0, 0, 123456789, time.UTC)
)

func TestMain(m *testing.M) {
	built.Use()
	os.Exit(m.Run())
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// clinic returns a database with one visit, and a function that appends another.
func clinic(t *testing.T) (*sql.DB, func() kimberlite.Position) {
	address := "memory:" + t.Name()
	client := kimberlitetest.Connect(t, kimberlite.Config{Addresses: []string{address}})
	stream := must(client.CreateStream(ctx, "visits", kimberlite.DataClassPHI))
	add := func() kimberlite.Position {
		events := []kimberlite.NewEvent{{Data: []byte(`{"patient":7}`), Time: seen}}
		return must(client.AppendEvents(ctx, stream, events)).Position
	}
	add()
	db := must(sql.Open("kimberlite", "kimberlite://?address="+address))
	t.Cleanup(func() { db.Close() })
	return db, add
}

func expect[T any](t *testing.T, row *sql.Row, want T) {
	t.Helper()
	var got T
	if err := row.Scan(&got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %#v, %v; want %#v", got, err, want)
	}
}

func expectError(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got %v; want %v", err, want)
	}
}

// A column's meaning, not its name, decides whether it is a time.
func TestTimes(t *testing.T) {
	db, _ := clinic(t)
	second := seen.Truncate(time.Second)
	for column, want := range map[string]any{
		"time": second, "time_ns AS x": seen, "max(time) AS x_ns": second,
		"id AS timestamp": int64(0), "time - time": int64(0), "date(time)": "2026-01-30",
		"time + 0.5": second.Add(time.Second / 2), "max(time) FILTER (WHERE id > 9)": nil,
	} {
		t.Run(column, func(t *testing.T) {
			expect(t, db.QueryRow("SELECT "+column+" FROM visits"), want)
		})
	}
}

// A scanned time equals its column in any zone, so that paging by time makes progress.
func TestTimesRoundTrip(t *testing.T) {
	db, _ := clinic(t)
	for _, column := range []string{"timestamp", "timestamp_ns", "time", "time_ns"} {
		var at sql.NullTime
		expectError(t, db.QueryRow("SELECT "+column+" FROM visits").Scan(&at), nil)
		elsewhere := at.Time.In(time.FixedZone("", 19800))
		expect(t, db.QueryRow(count+" WHERE "+column+" = ?", elsewhere), 1)
		expect(t, db.QueryRow(count+" WHERE "+column+" > ?", at), 0)
	}
	expect(t, db.QueryRow(count+" WHERE time_ns > ?", seen.Truncate(time.Second)), 1)
}

// Arguments keep their values, and names bind in any order, also in prepared statements.
func TestArguments(t *testing.T) {
	db, _ := clinic(t)
	for _, value := range []any{nil, int64(1<<63 - 1), 0.1, "", "a\x00ö'?", []byte{}, []byte{255}} {
		expect(t, db.QueryRow("SELECT ?", value), value)
	}
	expect(t, db.QueryRow("SELECT ? IS NULL", []byte(nil)), true)
	prepared := must(db.Prepare("SELECT :a || @b || $a || ':c'"))
	defer prepared.Close()
	expect(t, prepared.QueryRow(sql.Named("b", 2), sql.Named("a", 1)), "121:c")
	expectError(t, prepared.QueryRow(sql.Named("a", 1)).Err(), kimberlite.ErrInvalidArgument)
	expectError(t, db.QueryRow("SELECT ?", uint64(1<<63)).Err(), kimberlite.ErrInvalidArgument)
}

// Types are known before the first row, and their scan types accept both values and NULL.
func TestColumnTypes(t *testing.T) {
	db, _ := clinic(t)
	rows := must(db.Query(`SELECT id, time, time_ns, text, data, data ->> 'patient'
		FROM (SELECT 0 AS n UNION SELECT 1) LEFT JOIN visits ON id = n`))
	var names []string
	var targets []any
	for _, column := range must(rows.ColumnTypes()) {
		names = append(names, column.DatabaseTypeName())
		targets = append(targets, reflect.New(column.ScanType()).Interface())
	}
	if got := strings.Join(names, ","); got != "INTEGER,TIMESTAMP,TIMESTAMP_NS,TEXT,BLOB," {
		t.Error(got)
	}
	for range 2 {
		rows.Next()
		expectError(t, rows.Scan(targets...), nil)
	}
	expectError(t, rows.Close(), nil)
}

// A transaction sees the state at its start, and its snapshot does not stay on the connection.
func TestSnapshots(t *testing.T) {
	db, add := clinic(t)
	db.SetMaxOpenConns(1)
	prepared := must(db.Prepare(count))
	tx := must(db.BeginTx(ctx, &sql.TxOptions{ReadOnly: true, Isolation: sql.LevelSerializable}))
	past := kimberlitesql.AsOf(ctx, kimberlite.AtPosition(add()))
	add()
	expect(t, tx.QueryRow(count), 1)
	expect(t, tx.Stmt(prepared).QueryRow(), 1)
	expectError(t, tx.QueryRowContext(past, count).Err(), kimberlite.ErrInvalidArgument)
	expectError(t, tx.Commit(), nil)
	expect(t, db.QueryRowContext(past, count), 2)
	tx = must(db.BeginTx(past, nil))
	expect(t, tx.QueryRow(count), 2)
	expect(t, tx.QueryRowContext(past, count), 2)
	expectError(t, tx.Rollback(), nil)
	expect(t, prepared.QueryRow(), 3)
}

// Each query is audited once, and a pooled connection does not keep the previous person.
func TestActors(t *testing.T) {
	db, _ := clinic(t)
	db.SetMaxOpenConns(1)
	expect(t, db.QueryRowContext(kimberlitesql.ActingFor(ctx, "lee", "care"), count), 1)
	tx := must(db.BeginTx(kimberlitesql.ActingFor(ctx, "kim", ""), nil))
	expect(t, tx.QueryRow(count), 1)
	expectError(t, tx.Commit(), nil)
	expect(t, db.QueryRow(count), 1)
	expect(t, db.QueryRow(`SELECT group_concat(concat(acting_for, '/', purpose)) FROM _audit
		WHERE event = 'query_started'`), "lee/care,kim/,/")
	nobody := kimberlitesql.ActingFor(ctx, "", "")
	expectError(t, db.QueryRowContext(nobody, count).Err(), kimberlite.ErrInvalidArgument)
}

// Rows stream, allow nested queries, and release their query thread when their context ends.
func TestContexts(t *testing.T) {
	db, _ := clinic(t)
	for range 10 {
		cancellable, cancel := context.WithCancel(ctx)
		rows := must(db.QueryContext(cancellable, endless+"SELECT zeroblob(9999) FROM n"))
		expect(t, db.QueryRow(count), 1)
		cancel()
		for rows.Next() {
		}
		expectError(t, rows.Err(), context.Canceled)
	}
	short, cancel := context.WithTimeout(ctx, 50*time.Millisecond)
	defer cancel()
	err := db.QueryRowContext(short, endless+"SELECT max(i) FROM n").Scan(new(int))
	expectError(t, err, context.DeadlineExceeded)
}

// Writes fail, offsets refer to the caller's text, and a late error is not taken for the end.
func TestErrors(t *testing.T) {
	db, _ := clinic(t)
	_, err := db.Exec("DELETE FROM visits WHERE id = :id", sql.Named("id", 0))
	expectError(t, err, kimberlite.ErrInvalidArgument)
	expectError(t, db.QueryRow("SELECT 1; DELETE FROM visits").Err(), kimberlite.ErrQuerySyntax)
	var failure *kimberlite.Error
	if err := db.QueryRow("SELECT FROM").Err(); !errors.As(err, &failure) || failure.Value != 7 {
		t.Error(err)
	}
	rows := must(db.Query(endless + "SELECT zeroblob(9999), abs(-9223372036854775000 - i) FROM n"))
	for rows.Next() {
	}
	expectError(t, rows.Err(), kimberlite.ErrQueryExecution)
	expectError(t, must(db.Query("EXPLAIN QUERY PLAN "+count)).Close(), nil)
}

// A mistyped path or tenant is an error instead of a new, empty database.
func TestCreatesNothing(t *testing.T) {
	top := t.TempDir()
	ping := func(tenant, options string) error {
		address := url.QueryEscape("embedded:" + top + "/clinic")
		db := must(sql.Open("kimberlite", "kimberlite:///"+tenant+"?address="+address+options))
		return errors.Join(db.Ping(), db.Close())
	}
	expectError(t, ping("1", ""), kimberlite.ErrStorage)
	expectError(t, ping("1", "&if_missing=yes"), kimberlite.ErrInvalidArgument)
	if created := must(os.ReadDir(top)); len(created) != 0 {
		t.Fatalf("created %v", created)
	}
	expectError(t, ping("1", "&if_missing=create"), nil)
	expectError(t, ping("1", ""), nil)
	expectError(t, ping("2", ""), kimberlite.ErrTenantNotFound)
}

// Concurrent connections share an embedded directory, and a borrowed client outlives its pool.
func TestPool(t *testing.T) {
	dsn := "kimberlite://?if_missing=create&address=embedded:" + url.QueryEscape(t.TempDir())
	db := must(sql.Open("kimberlite", dsn))
	db.SetMaxIdleConns(0)
	var group sync.WaitGroup
	for i := range 32 {
		group.Add(1)
		go func() {
			defer group.Done()
			expect(t, db.QueryRow("SELECT ?", i), i)
		}()
	}
	group.Wait()
	expectError(t, db.Close(), nil)
	expectError(t, must(db.Driver().Open(dsn)).Close(), nil)

	client := kimberlitetest.Open(t)
	for range 2 {
		db = kimberlitesql.OpenDB(client)
		expectError(t, errors.Join(db.Ping(), db.Close()), nil)
	}
}
