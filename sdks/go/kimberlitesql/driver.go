// Package kimberlitesql is a read-only driver for database/sql, registered as "kimberlite".
//
//	db, err := sql.Open("kimberlite", "kimberlite://:TOKEN@db.internal:5432/1")
//
// The path is the tenant. The parameters are tls, address (repeatable, for further members or for
// embedded:DIRECTORY), acting_for, purpose, as_of (a position or an RFC 3339 time) and the client
// options, such as timeout_ms. [OpenDB] uses an existing client instead.
//
// Time columns scan into [time.Time], and all queries of a transaction see the same snapshot.
// Errors are those of package kimberlite.
package kimberlitesql

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"fmt"

	"github.com/kimberlitedb/kimberlite-go"
)

func init() { sql.Register("kimberlite", sqlDriver{}) }

// OpenDB returns a database that queries through a client. Closing it leaves the client open.
func OpenDB(client *kimberlite.Client) *sql.DB { return sql.OpenDB(borrowingConnector{client}) }

type sqlDriver struct{}

func (sqlDriver) OpenConnector(dsn string) (driver.Connector, error) { return newConnector(dsn) }

// Open is for wrappers that do not use connectors. Each such connection has its own client.
func (sqlDriver) Open(dsn string) (driver.Conn, error) {
	source, err := parseDSN(dsn)
	if err != nil {
		return nil, err
	}
	client, err := kimberlite.Connect(source.config)
	if err != nil {
		return nil, err
	}
	return &conn{client: client, defaults: source.scope, ownsClient: true}, nil
}

type borrowingConnector struct{ client *kimberlite.Client }

func (borrowingConnector) Driver() driver.Driver { return sqlDriver{} }

func (c borrowingConnector) Connect(context.Context) (driver.Conn, error) {
	return &conn{client: c.client}, nil
}

// connector shares one client, which has its own pool and reconnects, among all connections.
type connector struct {
	source dataSource
	// lock guards the fields below. Unlike a mutex, a channel lets a waiter honor its context.
	lock   chan struct{}
	client *kimberlite.Client
	closed bool
}

func newConnector(dsn string) (driver.Connector, error) {
	source, err := parseDSN(dsn)
	if err != nil {
		return nil, err
	}
	return &connector{source: source, lock: make(chan struct{}, 1)}, nil
}

func (*connector) Driver() driver.Driver { return sqlDriver{} }

func (c *connector) Connect(ctx context.Context) (driver.Conn, error) {
	select {
	case c.lock <- struct{}{}:
		defer func() { <-c.lock }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if c.closed {
		return nil, &kimberlite.Error{Code: kimberlite.ErrClosed, Detail: "the database is closed"}
	}
	if c.client == nil {
		client, err := kimberlite.ConnectContext(ctx, c.source.config)
		if err != nil {
			return nil, err
		}
		c.client = client
	}
	return &conn{client: c.client, defaults: c.source.scope}, nil
}

func (c *connector) Close() error {
	c.lock <- struct{}{}
	defer func() { <-c.lock }()
	c.closed = true
	return c.client.Close()
}

func invalid(format string, arguments ...any) error {
	detail := fmt.Sprintf(format, arguments...)
	return &kimberlite.Error{Code: kimberlite.ErrInvalidArgument, Detail: detail}
}
