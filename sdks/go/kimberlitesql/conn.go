package kimberlitesql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"

	"github.com/kimberlitedb/kimberlite-go"
)

// conn never returns driver.ErrBadConn, because the client reconnects and retries by itself.
type conn struct {
	client     *kimberlite.Client
	ownsClient bool
	defaults   scope
	tx         *transaction
}

func (c *conn) Close() error {
	if c.ownsClient {
		return c.client.Close()
	}
	return nil
}

// Ping looks up the empty stream name, which the database rejects as invalid. For some tokens, a
// query or a missing stream is audited as a refusal, and a list of streams can be long.
func (c *conn) Ping(ctx context.Context) error {
	_, err := c.client.StreamByName(ctx, "")
	if errors.Is(err, kimberlite.ErrInvalidArgument) {
		return nil
	}
	return err
}

// position returns the position that a query in a scope would see now.
func (c *conn) position(ctx context.Context, in scope) (kimberlite.Position, error) {
	result, err := in.query(ctx, c.client, "SELECT 1")
	if err != nil {
		return 0, err
	}
	return result.Position(), result.Close()
}

// CheckNamedValue leaves conversions to the client, except that nil bytes are NULL, as in
// other drivers.
func (*conn) CheckNamedValue(argument *driver.NamedValue) error {
	if bytes, ok := argument.Value.([]byte); ok && bytes == nil {
		argument.Value = nil
	}
	return nil
}

func (c *conn) QueryContext(
	ctx context.Context, query string, values []driver.NamedValue,
) (driver.Rows, error) {
	in := c.defaults.with(ctx)
	if c.tx != nil {
		if in = c.tx.scope.with(ctx); in.at != c.tx.scope.at {
			return nil, invalid("a transaction has one snapshot; pass the AsOf context to BeginTx")
		}
		in.at = kimberlite.AtPosition(c.tx.snapshot)
	}
	args := make([]any, len(values))
	for i, value := range values {
		args[i] = value.Value
		if value.Name != "" {
			args[i] = sql.Named(value.Name, args[i])
		}
	}
	ctx, end := c.client.TraceQuery(ctx)
	span := &querySpan{ctx: ctx, end: end}
	// The types come first, because unread rows occupy one of the database's query threads.
	types, err := c.describe(ctx, in, query, args)
	if err != nil {
		return nil, span.finish(err)
	}
	result, err := in.query(ctx, c.client, query, args...)
	if types != nil || err == nil {
		span.outcome.SQL = query
	}
	if err != nil {
		return nil, span.finish(err)
	}
	return newRows(result, types, span), nil
}

// describe returns the types of a query's columns, or nil if it cannot be described.
func (c *conn) describe(ctx context.Context, in scope, query string, args []any) ([]string, error) {
	result, err := in.query(ctx, c.client, "DESCRIBE "+query, args...)
	if errors.Is(err, kimberlite.ErrQuerySyntax) {
		// If the query itself is wrong, running it reports the error with the right byte offset.
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer result.Close()
	var types []string
	for result.Next() {
		var name string
		var kind sql.NullString
		if err := result.Scan(&name, &kind); err != nil {
			return nil, err
		}
		types = append(types, kind.String)
	}
	return types, result.Err()
}

func (c *conn) Prepare(query string) (driver.Stmt, error) { return statement{c, query}, nil }

func (c *conn) Begin() (driver.Tx, error) {
	return c.BeginTx(context.Background(), driver.TxOptions{})
}

// BeginTx accepts all options, because a read-only snapshot satisfies every isolation level.
func (c *conn) BeginTx(ctx context.Context, _ driver.TxOptions) (driver.Tx, error) {
	if c.tx != nil {
		return nil, invalid("the connection already has a transaction; end that one first")
	}
	in := c.defaults.with(ctx)
	snapshot, err := c.position(ctx, in)
	if err != nil {
		return nil, err
	}
	c.tx = &transaction{c, in, snapshot}
	return c.tx, nil
}

// transaction is a position in the log; it holds no resources in the database.
type transaction struct {
	conn     *conn
	scope    scope
	snapshot kimberlite.Position
}

func (t *transaction) Commit() error { return t.Rollback() }

func (t *transaction) Rollback() error {
	t.conn.tx = nil
	return nil
}

// statement only keeps its text, because the database caches compiled statements.
type statement struct {
	conn  *conn
	query string
}

func (statement) Close() error { return nil }

func (statement) NumInput() int { return -1 }

func (s statement) Exec([]driver.Value) (driver.Result, error) {
	return s.ExecContext(context.Background(), nil)
}

func (statement) ExecContext(context.Context, []driver.NamedValue) (driver.Result, error) {
	return nil, invalid("SQL is read-only; use Query to read, and Client.Append to write")
}

func (s statement) Query(values []driver.Value) (driver.Rows, error) {
	named := make([]driver.NamedValue, len(values))
	for i, value := range values {
		named[i] = driver.NamedValue{Ordinal: i + 1, Value: value}
	}
	return s.QueryContext(context.Background(), named)
}

func (s statement) QueryContext(
	ctx context.Context, values []driver.NamedValue,
) (driver.Rows, error) {
	return s.conn.QueryContext(ctx, s.query, values)
}
