package kimberlite

import (
	"context"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Tracer observes a client's calls. The module otelkimberlite implements it for OpenTelemetry.
type Tracer interface {
	// StartCall runs before a call is sent, and the client calls end with its outcome. Unless
	// traceparent is empty, a write adds it to the metadata of its events. It must be a W3C
	// Trace Context header value.
	StartCall(ctx context.Context, call TracedCall) (traceparent string, end func(CallOutcome))
}

// TracedCall describes a call to a [Tracer].
type TracedCall struct {
	_ keyed
	// Operation is the call's name, the same in every language.
	Operation string
	// TenantID is the client's tenant.
	TenantID uint64
	// Address is the client's address; empty if it has several.
	Address string
	// Stream is the call's stream, or 0.
	Stream StreamID
	// Events is the number of events in a write.
	Events int
}

// CallOutcome describes the end of a call to a [Tracer].
type CallOutcome struct {
	_ keyed
	// Err is nil if the call succeeded.
	Err *Error
	// SQL is a query's statement, including its literals. It is empty unless the statement is known
	// to be valid, because literals cannot be masked reliably otherwise.
	SQL string
}

// SetTracer replaces the tracer of all clients that share this one's connections; nil removes it.
func (c *Client) SetTracer(tracer Tracer) {
	if tracer == nil {
		c.connected().tracer.Store(nil)
	} else {
		c.connected().tracer.Store(&tracer)
	}
}

// untracedKey marks the context of calls that belong to an existing span.
type untracedKey struct{}

// TraceQuery lets a SQL driver record several calls as one query. Calls with the returned context
// have no spans of their own. The driver must call end exactly once.
func (c *Client) TraceQuery(ctx context.Context) (inner context.Context, end func(CallOutcome)) {
	if c.check(ctx) == nil {
		if span := c.startSpan(ctx, TracedCall{Operation: "query"}); span != nil {
			return context.WithValue(ctx, untracedKey{}, true), span.end
		}
	}
	return ctx, func(CallOutcome) {}
}

// startSpan returns nil if the call is not traced.
func (c *Client) startSpan(ctx context.Context, traced TracedCall) *callSpan {
	connected := c.connected()
	tracer := connected.tracer.Load()
	if tracer == nil || ctx.Value(untracedKey{}) != nil {
		return nil
	}
	traced.TenantID, traced.Address = connected.tenant, connected.address
	traceparent, end := (*tracer).StartCall(ctx, traced)
	return &callSpan{traceparent: traceparent, end: end}
}

// callSpan is the state of a traced call.
type callSpan struct {
	traceparent string
	end         func(CallOutcome)
	sql         string
}

// beginTraced starts a call and its span, which finish ends.
func (c *Client) beginTraced(ctx context.Context, traced TracedCall) (*native.Call, error) {
	call, err := c.begin(ctx)
	if err != nil {
		return nil, err
	}
	if span := c.startSpan(ctx, traced); span != nil {
		call.Span = span
	}
	return call, nil
}

// trace sets the option Traceparent to the call's context, unless the caller has set it.
func (s *appendSettings) trace(call *native.Call) {
	if span, traced := call.Span.(*callSpan); traced && s.traceparent == "" {
		s.traceparent = span.traceparent
	}
}

func endSpan(call *native.Call, err *Error) {
	if span, traced := call.Span.(*callSpan); traced {
		outcome := CallOutcome{Err: err}
		if err == nil {
			outcome.SQL = span.sql
		}
		span.end(outcome)
	}
}

// MaskedSQL returns the first 2,048 characters of SQL, with ? for each literal, quoted name and
// comment. It is empty if there is no valid statement.
func (o CallOutcome) MaskedSQL() string {
	if o.SQL == "" || native.Load() != nil {
		return ""
	}
	text, length := []byte(o.SQL), uintptr(0)
	if native.MaskSQL(&text[0], uintptr(len(text)), &text[0], &length, nil) != 0 {
		return ""
	}
	return string(text[:length])
}
