package kimberlite

import (
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"runtime"
	"time"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Consume joins a worker group, and calls the handler for its share of the events, one at a time on
// the caller's goroutine. Each event goes to one of the group's workers, at least once and in order
// per subject. A failed event is retried, and parked after [ConsumeParams.MaxAttempts]; see also
// [RetryLater] and [ParkEvent]. A context error from the handler is a failure like any other.
//
// When the context ends, Consume lets the running handler finish, commits the progress and returns
// nil. If that handler fails without a signal, the attempt does not count. The handler's context
// has the values of ctx, but only [ConsumeParams.HandlerTimeout] cancels it.
//
// If the client is closed, Consume returns [ErrClosed]. It does not recover panics, but a handler's
// panic counts as an attempt. Unless the program uses [ConsumeParams.OnError] or [SetLogger],
// failures are logged to [slog.Default].
func (c *Client) Consume(
	ctx context.Context, group string, handler Handler, params ConsumeParams,
) error {
	if handler == nil {
		return failed(ErrInvalidArgument, "the handler is nil")
	}
	if params.BatchSize != 0 {
		return failed(ErrInvalidArgument, "BatchSize requires ConsumeBatches")
	}
	if typed := typedOf(handler); typed != nil {
		return c.consume(ctx, group, params, typed.handleBatch)
	}
	return c.consume(ctx, group, params, func(ctx context.Context, events []Event) error {
		return handler(ctx, events[0])
	})
}

// ConsumeBatches is [Client.Consume] with up to [ConsumeParams.BatchSize] events in each call, by
// default 100. If a batch fails, [ConsumeParams.OnError] receives its first event, and its events
// are delivered again as batches of one. After [RetryLater], they can remain a batch.
func (c *Client) ConsumeBatches(
	ctx context.Context, group string, handler BatchHandler, params ConsumeParams,
) error {
	if handler == nil {
		return failed(ErrInvalidArgument, "the handler is nil")
	}
	params.BatchSize = cmp.Or(params.BatchSize, native.DefaultBatchSize)
	return c.consume(ctx, group, params, handler)
}

// consume passes each of a worker's events or batches to the handler, and settles it.
func (c *Client) consume(
	ctx context.Context, group string, params ConsumeParams, handler BatchHandler,
) (err error) {
	if typed := typedOfBatch(handler); typed != nil {
		params.Filter, handler = typed.selecting(params.Filter)
	}
	worker, err := c.join(ctx, group, params)
	if err != nil {
		return unlessStopped(ctx, err)
	}
	isHandling := false
	defer func() {
		if !isHandling {
			// If this fails, leaving reports the same error.
			_ = worker.report(native.HandlerStopped, "")
		}
		if left := worker.leave(); err == nil {
			err = left
		}
	}()
	uncancelled := context.WithoutCancel(ctx)
	for {
		events, err := worker.receive(ctx)
		if err != nil {
			return unlessStopped(ctx, err)
		}
		// The handler may modify the slice.
		first := events[0]
		isHandling = true
		failure := params.dispatch(uncancelled, handler, events)
		isHandling = false
		if failure != nil {
			if ctx.Err() != nil && signalOf(failure) == nil {
				// The program's shutdown may have caused the failure.
				return nil
			}
			if err := params.report(group, failure, first); signalOf(err) != nil {
				failure = err
			} else if err != nil {
				return err
			}
		}
		if err := worker.settle(failure); err != nil {
			return err
		}
	}
}

// groupWorker is a member of a worker group. Only the goroutine in consume uses it.
type groupWorker struct {
	*Subscription
	takesBatches bool
	// page is the last page, unless that was a batch. Its events after the first are a preview:
	// one may be handled only if the library returns its index.
	page []Event
	// The library's outputs escape to the heap, so local variables would be allocated per event.
	index, detail uintptr
}

func (c *Client) join(ctx context.Context, group string, p ConsumeParams) (*groupWorker, error) {
	var pinner runtime.Pinner
	defer pinner.Unpin()
	options := native.SubscribeOptions{Flags: native.SubscribeAllStreams | native.SubscribeWorker}
	options.Name, options.NameLen = pinText(&pinner, group), uintptr(len(group))
	params, err := p.subscription(&options)
	if err != nil {
		return nil, err
	}
	params.Filter = cmp.Or(params.Filter, &Filter{})
	subscription, err := c.subscribe(ctx, "open_reader", &pinner, &options, params)
	if err != nil {
		return nil, err
	}
	return &groupWorker{Subscription: subscription, takesBatches: p.BatchSize != 0}, nil
}

// receive waits for the next event or batch. The previous one must be settled.
func (w *groupWorker) receive(ctx context.Context) ([]Event, error) {
	// An event counts as running once the library returns its index, so a stop is checked first.
	if w.page != nil && ctx.Err() == nil && !w.isClosed() {
		w.detail = 0
		if code := native.SubscriptionNextInPage(w.handle, &w.index, &w.detail); code != 0 {
			return nil, taken(code, w.detail)
		}
		if w.index != 0 {
			return w.page[w.index : w.index+1], nil
		}
	}
	w.page = nil
	events, err := w.Next(ctx)
	if err != nil || w.takesBatches {
		return events, err
	}
	w.page = events
	return events[:1], nil
}

// unlessStopped drops an error that only reports the end of the context or the subscription.
func unlessStopped(ctx context.Context, err error) error {
	isInterrupted := errors.Is(err, ErrCancelled) || errors.Is(err, ErrTimeout)
	if err == io.EOF || isInterrupted && ctx.Err() != nil {
		return nil
	}
	return err
}

func (p *ConsumeParams) dispatch(ctx context.Context, handler BatchHandler, events []Event) error {
	if timeout := p.HandlerTimeout; timeout > 0 {
		// The library rounds up to milliseconds, and its deadline must not be the later one.
		rounded := (timeout + time.Millisecond - 1).Truncate(time.Millisecond)
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, max(timeout, rounded))
		defer cancel()
	}
	if p.OnRemoval == nil || events[0].Type() != SystemEventTypeRemoval {
		return handler(ctx, events)
	}
	notice, err := ParseRemovalNotice(string(events[0].Data))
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

func (w *groupWorker) settle(failure error) error {
	if failure == nil {
		return w.report(native.HandlerHandled, "")
	}
	return w.report(outcomeOf(failure), errorType(failure))
}

func (w *groupWorker) report(outcome uint32, name string) error {
	w.detail = 0
	code := native.SubscriptionSettleWith(w.handle, outcome,
		unsafe.StringData(name), uintptr(len(name)), &w.detail)
	return taken(code, w.detail)
}

// leave commits the settled events, releases the partitions and closes the worker.
func (w *groupWorker) leave() error {
	defer w.Close()
	ctx := context.Background()
	call, err := w.client.connected().begin(ctx)
	if err != nil {
		return err
	}
	defer call.Release()
	return w.client.finish(ctx, call, native.SubmitSubscriptionLeave(w.handle, call.Queue(),
		&call.Options, call.Tag, &call.Operation, &call.Detail))
}
