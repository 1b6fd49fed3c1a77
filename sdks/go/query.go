package kimberlite

import (
	"context"
	"encoding/json"
	"runtime"
	"time"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Moment is the point in time whose state a query sees; the zero Moment means the newest state.
type Moment struct {
	kind uint8
	at   uint64
}

// AtPosition is the state as of a position that another call returned.
func AtPosition(position Position) Moment {
	return Moment{native.AtPosition, uint64(position)}
}

// AtTime is the state as of a time.
func AtTime(time time.Time) Moment {
	return Moment{native.AtTimestamp, nanosecondsOf(time)}
}

// momentJSON has at most one field set.
type momentJSON struct {
	Position    *uint64 `json:",omitempty"`
	TimestampNS *uint64 `json:",omitempty"`
}

// MarshalJSON returns an object with Position, TimestampNS or, for the newest state, neither.
func (m Moment) MarshalJSON() ([]byte, error) {
	var fields momentJSON
	switch m.kind {
	case native.AtPosition:
		fields.Position = &m.at
	case native.AtTimestamp:
		fields.TimestampNS = &m.at
	}
	return json.Marshal(fields)
}

// UnmarshalJSON reads the result of [Moment.MarshalJSON].
func (m *Moment) UnmarshalJSON(text []byte) error {
	var fields momentJSON
	switch err := json.Unmarshal(text, &fields); {
	case err != nil:
		return err
	case fields.Position != nil && fields.TimestampNS != nil:
		return failed(ErrInvalidArgument, "a moment has either Position or TimestampNS, not both")
	case fields.Position != nil:
		*m = Moment{native.AtPosition, *fields.Position}
	case fields.TimestampNS != nil:
		*m = Moment{native.AtTimestamp, *fields.TimestampNS}
	default:
		*m = Moment{}
	}
	return nil
}

// QueryOptions are the options of a query.
type QueryOptions struct {
	// At is the moment whose state the query sees; by default the newest.
	At Moment
	// MinPosition makes the query wait for a position that another call returned.
	MinPosition Position
	// Stale allows older data, from a member that lags behind.
	Stale bool
	// Batches returns the rows in batches, so that a result of any size needs little memory; the
	// context then applies until the last row. Without it the whole result is read at once, which
	// returns [ErrLimitExceeded] if it is larger than [Config.MaxResponseBytes].
	Batches bool
}

// Query runs one SELECT statement; each stream is a table with columns id, timestamp and data. id
// is the event's offset, timestamp its commit time in Unix seconds, and data its bytes, which
// SQLite's JSON functions can read.
//
// Arguments fill in ? and ?1. They can be nil, integers, floating-point numbers, booleans, strings,
// []byte, a [time.Time], which compares with timestamp, any [driver.Valuer], and
// pointers to these. A type with a MarshalText or MarshalJSON method also equals the string that it
// writes in events, so an enum finds both its name and its number. A [time.Duration] equals its
// nanoseconds and the strings that other SDKs store. For a list, write
// IN (SELECT value FROM json_each(?)) and pass its JSON. It returns [ErrQuerySyntax], whose
// [Error.Value] is the byte offset in the statement, or [ErrQueryExecution].
//
// For :name, @name and $name, wrap each argument in [Named].
func (c *Client) Query(ctx context.Context, sql string, args ...any) (*Rows, error) {
	return c.QueryWith(ctx, QueryOptions{}, sql, args...)
}

// QueryAt is like [Client.Query], over the streams as they were at a moment in the past.
func (c *Client) QueryAt(ctx context.Context, at Moment, sql string, args ...any) (*Rows, error) {
	return c.QueryWith(ctx, QueryOptions{At: at}, sql, args...)
}

// QueryWith is like [Client.Query], with options.
func (c *Client) QueryWith(
	ctx context.Context, options QueryOptions, sql string, args ...any,
) (*Rows, error) {
	packed, err := pack(args)
	if err != nil {
		return nil, err
	}
	call, err := c.beginTraced(ctx, TracedCall{Operation: "query"})
	if err != nil {
		return nil, err
	}
	defer call.Release()
	if span, traced := call.Span.(*callSpan); traced {
		span.sql = sql
	}
	reflects(&call.Options, options.MinPosition, options.Stale)
	submit := native.SubmitQuery
	if options.Batches {
		submit = native.SubmitQueryCursor
	}
	code := submit(c.handle, call.Queue(), unsafe.StringData(sql), uintptr(len(sql)),
		unsafe.SliceData(packed.values), uintptr(len(packed.values)),
		options.At.kind, options.At.at,
		&call.Options, call.Tag, &call.Operation, &call.Detail)
	// The library reads the arguments by address until it returns.
	runtime.KeepAlive(packed)
	if err := c.finish(ctx, call, code); err != nil {
		return nil, err
	}
	if options.Batches {
		return c.cursor(ctx, call.Adopt())
	}
	return newRows(call.Completion.Result)
}
