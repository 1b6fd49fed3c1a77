package kimberlite

import (
	"context"
	"iter"
	"runtime"
	"sync"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Subscription delivers a stream's events as they are committed. It survives reconnects, and
// neither skips nor repeats an event. It is safe for concurrent use: each event reaches one
// goroutine.
type Subscription struct {
	client *Client
	handle uintptr

	mutex sync.Mutex
	// rest contains the remaining events of a page after a loop that was left early.
	rest []Event
}

// Subscribe delivers the events from an offset on, then each new event as it is committed. The
// context only applies to the call itself, not to the subscription.
func (c *Client) Subscribe(
	ctx context.Context, stream StreamID, from Offset,
) (*Subscription, error) {
	call, err := c.begin(ctx)
	if err != nil {
		return nil, err
	}
	defer call.Release()
	err = c.finish(ctx, call, native.SubmitSubscribe(c.handle, call.Queue(),
		uint64(stream), uint64(from),
		&call.Options, call.Tag, &call.Operation, &call.Detail))
	if err != nil {
		return nil, err
	}
	s := &Subscription{client: c, handle: call.Adopt()}
	runtime.SetFinalizer(s, (*Subscription).forgotten)
	return s, nil
}

func (s *Subscription) forgotten() { s.Close() }

// Next returns the next events as soon as there are any. It returns [ErrTimeout] if none arrive in
// time, and [ErrClosed] if the subscription or its client is closed.
func (s *Subscription) Next(ctx context.Context) ([]Event, error) {
	if s == nil || s.client == nil {
		return nil, failed(ErrClosed, "the subscription was not created by Subscribe")
	}
	if rest := s.take(); len(rest) > 0 {
		return rest, nil
	}
	for {
		events, err := s.next(ctx)
		if err != nil || len(events) > 0 {
			return events, err
		}
	}
}

func (s *Subscription) next(ctx context.Context) ([]Event, error) {
	call, err := s.client.begin(ctx)
	if err != nil {
		return nil, err
	}
	defer call.Release()
	timeout := call.Options.TimeoutMS
	if timeout == 0 {
		timeout = native.Forever
	}
	err = s.client.finish(ctx, call, native.SubmitSubscriptionNext(s.handle, call.Queue(), timeout,
		call.Tag, &call.Operation, &call.Detail))
	runtime.KeepAlive(s)
	if err != nil {
		return nil, err
	}
	if call.Completion.Result == 0 {
		late := failed(ErrTimeout, "no event arrived in time")
		late.cause = context.Cause(ctx)
		return nil, late
	}
	page, err := copied(call.Completion.Result)
	return page.Events(), err
}

func (s *Subscription) take() []Event {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	rest := s.rest
	s.rest = nil
	return rest
}

// Events iterates over the events until the context or the subscription ends, which is returned as
// the error of the last pair. After a loop that was left early, the next one continues at the same
// point.
//
//	for event, err := range subscription.Events(ctx) {
func (s *Subscription) Events(ctx context.Context) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		for {
			events, err := s.Next(ctx)
			if err != nil {
				yield(Event{}, err)
				return
			}
			for i, event := range events {
				if !yield(event, nil) {
					s.keep(events[i+1:])
					return
				}
			}
		}
	}
}

// keep stores the events that were not delivered.
func (s *Subscription) keep(rest []Event) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.rest = append(rest[:len(rest):len(rest)], s.rest...)
}

// Close ends the subscription; a waiting call returns [ErrClosed]. Closing it again does nothing.
func (s *Subscription) Close() error {
	if s == nil || s.client == nil {
		return nil
	}
	runtime.SetFinalizer(s, nil)
	s.take()
	var detail uintptr
	return taken(native.SubscriptionClose(s.handle, &detail), detail)
}
