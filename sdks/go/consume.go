package kimberlite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"strings"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Handler processes one event of a worker group. If it returns an error, the event is retried.
type Handler func(context.Context, Event) error

// Handler adapts a function of decoded values for [Client.Consume]. Ignored events are skipped, and
// an event that cannot be decoded is a failure.
func (c *EventCodec[E]) Handler(handle func(context.Context, E, Event) error) Handler {
	if c == nil || handle == nil {
		return nil
	}
	return func(ctx context.Context, event Event) error {
		value, ok, err := c.Decode(event)
		if !ok {
			return err
		}
		return handle(ctx, value, event)
	}
}

// Consume joins a worker group, and calls the handler for its share of the events, one at a time on
// the caller's goroutine. Each event goes to one of the group's workers, at least once and in order
// per subject. A failed event is retried, and parked after [ConsumeParams.MaxAttempts].
//
// When the context ends, Consume waits for the handler, commits the progress and returns nil. If
// the client is closed, it returns [ErrClosed]. It does not recover panics. Unless the program uses
// [ConsumeParams.OnError] or [SetLogger], failures are logged to [slog.Default].
func (c *Client) Consume(
	ctx context.Context, group string, handler Handler, params ConsumeParams,
) (err error) {
	if handler == nil {
		return failed(ErrInvalidArgument, "the handler is nil")
	}
	worker, err := c.join(ctx, group, params)
	if err != nil {
		return unlessStopped(ctx, err)
	}
	defer func() {
		if left := worker.leave(); err == nil {
			err = left
		}
	}()
	for event, err := range worker.Events(ctx) {
		if err != nil {
			return unlessStopped(ctx, err)
		}
		failure := params.dispatch(ctx, handler, event)
		if failure != nil {
			if ctx.Err() != nil {
				break
			}
			if err := params.report(group, failure, event); err != nil {
				return err
			}
		}
		if err := worker.settle(failure); err != nil {
			return err
		}
	}
	return nil
}

func (c *Client) join(ctx context.Context, group string, p ConsumeParams) (*Subscription, error) {
	var pinner runtime.Pinner
	defer pinner.Unpin()
	options := native.SubscribeOptions{Flags: native.SubscribeAllStreams | native.SubscribeWorker}
	options.Name, options.NameLen = pinText(&pinner, group), uintptr(len(group))
	params, err := p.subscription(&options)
	if err != nil {
		return nil, err
	}
	params.Filter = cmp.Or(params.Filter, &Filter{})
	return c.subscribe(ctx, "open_reader", &pinner, &options, params)
}

// unlessStopped drops an error that only reports the end of the context.
func unlessStopped(ctx context.Context, err error) error {
	if (errors.Is(err, ErrCancelled) || errors.Is(err, ErrTimeout)) && ctx.Err() != nil {
		return nil
	}
	return err
}

func (p *ConsumeParams) dispatch(ctx context.Context, handler Handler, event Event) error {
	if p.OnRemoval == nil || event.Type() != SystemEventTypeRemoval {
		return handler(ctx, event)
	}
	notice, err := ParseRemovalNotice(string(event.Data))
	if err != nil {
		return err
	}
	return p.OnRemoval(ctx, notice)
}

func (p *ConsumeParams) report(group string, failure error, event Event) error {
	if p.OnError != nil {
		return p.OnError(failure, event)
	}
	// The library's own warning needs a logger, and endless retries must not be silent.
	if logger.Load() == nil {
		slog.Warn("a Kimberlite handler failed", "group", group, "stream", event.StreamID(),
			"offset", event.Offset, "error_type", errorType(failure))
	}
	return nil
}

// errorType names an error's type, ignoring the wrappers of fmt.Errorf.
func errorType(err error) string {
	name := strings.TrimPrefix(fmt.Sprintf("%T", err), "*")
	if name == "fmt.wrapError" {
		return errorType(errors.Unwrap(err))
	}
	return name
}

func (s *Subscription) settle(failure error) error {
	var text *byte
	var length, detail uintptr
	if failure != nil {
		name := errorType(failure)
		text, length = unsafe.StringData(name), uintptr(len(name))
	}
	code := native.SubscriptionSettle(s.handle, text, length, &detail)
	return taken(code, detail)
}

// leave commits the settled events, releases the partitions and closes the worker.
func (s *Subscription) leave() error {
	defer s.Close()
	ctx := context.Background()
	call, err := s.client.connected().begin(ctx)
	if err != nil {
		return err
	}
	defer call.Release()
	return s.client.finish(ctx, call, native.SubmitSubscriptionLeave(s.handle, call.Queue(),
		&call.Options, call.Tag, &call.Operation, &call.Detail))
}
