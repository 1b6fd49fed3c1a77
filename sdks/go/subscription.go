package kimberlite

import (
	"context"
	"errors"
	"iter"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Subscription delivers the events of a stream, or of all that it follows, as they are committed.
// It survives reconnects, and neither skips nor repeats an event. It is safe for concurrent use:
// each event reaches one goroutine.
type Subscription struct {
	client *Client
	handle uintptr
	// filtered is whether its events have sources; otherwise they are of this stream.
	filtered bool
	stream   StreamID
	// last is the event that a loop has delivered last, if that came after place. It spares the
	// loop the mutex.
	last atomic.Pointer[Event]

	mutex sync.Mutex
	// rest contains the remaining events of a page after a loop that was left early.
	rest []Event
	// place is after what was delivered. The library's is ahead by all that has arrived.
	place Place
	// calls is the number of running calls of Next and loops, which may hold undelivered events.
	calls int
}

// Subscribe delivers the events from an offset on, then each new event as it is committed. The
// context only applies to the call itself, not to the subscription.
func (c *Client) Subscribe(
	ctx context.Context, stream StreamID, from Offset,
) (*Subscription, error) {
	return c.subscribe(ctx, nil, func(call *native.Call, _ *native.Filter) uint32 {
		return native.SubmitSubscribe(c.handle, call.Queue(), uint64(stream), uint64(from),
			&call.Options, call.Tag, &call.Operation, &call.Detail)
	})
}

// SubscribeFiltered is like [Client.Subscribe], for the events that pass a filter.
func (c *Client) SubscribeFiltered(
	ctx context.Context, stream StreamID, from Offset, filter Filter,
) (*Subscription, error) {
	packed, err := filter.packed("", nil)
	if err != nil {
		return nil, err
	}
	return c.subscribe(ctx, packed, func(call *native.Call, filter *native.Filter) uint32 {
		return native.SubmitSubscribeFiltered(c.handle, call.Queue(), uint64(stream), uint64(from),
			filter, &call.Options, call.Tag, &call.Operation, &call.Detail)
	})
}

// subscribe opens any kind of subscription; the filter is nil for a plain one.
func (c *Client) subscribe(
	ctx context.Context, filter *packedFilter, submit func(*native.Call, *native.Filter) uint32,
) (*Subscription, error) {
	call, err := c.begin(ctx)
	if err != nil {
		return nil, err
	}
	defer call.Release()
	code := filter.lend(func(filter *native.Filter) uint32 { return submit(call, filter) })
	if err := c.finish(ctx, call, code); err != nil {
		return nil, err
	}
	s := &Subscription{client: c, handle: call.Adopt(), filtered: filter != nil}
	s.catchUp()
	s.stream = s.place.StreamID
	runtime.SetFinalizer(s, (*Subscription).forgotten)
	return s, nil
}

func (s *Subscription) forgotten() { s.Close() }

// Next returns the next events as soon as there are any. It returns [ErrTimeout] if none arrive in
// time, and [ErrClosed] if the subscription or its client is closed.
func (s *Subscription) Next(ctx context.Context) ([]Event, error) {
	if err := s.check(); err != nil {
		return nil, err
	}
	s.count(1)
	defer s.count(-1)
	events, err := s.receive(ctx)
	if err == nil {
		s.mutex.Lock()
		defer s.mutex.Unlock()
		s.moveTo(s.after(&events[len(events)-1]))
	}
	return events, err
}

func (s *Subscription) check() error {
	if s == nil || s.client == nil {
		return failed(ErrClosed, "the subscription was not created by Subscribe")
	}
	return nil
}

func (s *Subscription) count(calls int) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.calls += calls
}

// receive returns at least one event that is yet to be delivered, or an error.
func (s *Subscription) receive(ctx context.Context) ([]Event, error) {
	if rest := s.take(); len(rest) > 0 {
		return rest, nil
	}
	for {
		events, err := s.next(ctx)
		if errors.Is(err, ErrTimeout) || errors.Is(err, ErrCancelled) {
			s.catchUp()
		}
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
	page, err := copied(call.Completion.Result, s.filtered)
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
		if err := s.check(); err != nil {
			yield(Event{}, err)
			return
		}
		s.count(1)
		defer s.count(-1)
		for {
			events, err := s.receive(ctx)
			if err != nil {
				yield(Event{}, err)
				return
			}
			if !s.deliver(events, yield) {
				return
			}
		}
	}
}

// deliver passes events to a loop's body; it returns whether the loop continues.
func (s *Subscription) deliver(events []Event, yield func(Event, error) bool) bool {
	// Deferred, because the body may panic.
	defer func() { s.keep(events) }()
	for len(events) > 0 {
		event := &events[0]
		events = events[1:]
		s.last.Store(event)
		if !yield(*event, nil) {
			return false
		}
	}
	return true
}

// Place returns the place after the last event that was delivered, also after a close.
// [Client.Follow] continues from there; of a subscription to one stream only the offset counts.
// When the context ends a wait, it has also moved past the events that did not pass. If several
// goroutines take events, another one may not have got an earlier event yet.
func (s *Subscription) Place() Place {
	if s == nil {
		return Place{}
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if last := s.last.Load(); last != nil {
		return s.after(last)
	}
	return s.place
}

func (s *Subscription) after(event *Event) Place {
	if s.filtered {
		return event.NextPlace()
	}
	return Place{StreamID: s.stream, Offset: event.Offset + 1}
}

// moveTo sets the place; the mutex must be locked.
func (s *Subscription) moveTo(place Place) {
	s.place = place
	s.last.Store(nil)
}

// catchUp takes over the library's place, unless events before it may still be undelivered.
func (s *Subscription) catchUp() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.calls > 1 || len(s.rest) > 0 || s.client.connected().closed.Load() {
		return
	}
	var at native.Place
	if native.SubscriptionPlace(s.handle, &at, nil) == 0 {
		s.moveTo(Place{Position(at.Position), StreamID(at.StreamID), Offset(at.Offset)})
	}
}

// keep stores the events that were not delivered.
func (s *Subscription) keep(rest []Event) {
	if len(rest) == 0 {
		return
	}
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
	var detail uintptr
	// The handle is closed first, so that its place is not taken over when the rest is gone.
	code := native.SubscriptionClose(s.handle, &detail)
	s.take()
	return taken(code, detail)
}
