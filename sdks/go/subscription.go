package kimberlite

import (
	"context"
	"io"
	"iter"
	"math"
	"runtime"
	"sync"
	"time"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Subscription delivers the events of one stream, or of all streams, as they are committed. It
// survives reconnects, and neither skips nor repeats an event.
//
// It is safe for concurrent use: all calls and loops take events from one buffer, in order, and
// each event reaches one goroutine. No event is delivered after the context has ended, the
// subscription or its client is closed, or a named reader has lost its lease.
type Subscription struct {
	client     *Client
	handle     uintptr
	hasOrigins bool
	hasLease   bool
	onState    func(SubscriptionState)

	mutex sync.Mutex
	// buffer holds the undelivered events of the last page.
	buffer []Event
	// validUntil is when the library must confirm the lease before another event is delivered.
	validUntil time.Time
	state      SubscriptionState
	// pageState becomes the state when the buffer is empty.
	pageState     SubscriptionState
	place         Place
	inTransaction bool
	closed        bool
}

func (s *Subscription) forgotten() { s.Close() }

// Next returns the next events as soon as there are any; they never end inside a transaction. It
// returns [ErrTimeout] if none arrive in time, and [ErrClosed] if the subscription or its client is
// closed. A call that times out or is cancelled consumes nothing. At the end of a bounded
// subscription, it returns [io.EOF].
func (s *Subscription) Next(ctx context.Context) ([]Event, error) {
	return s.next(ctx, math.MaxInt)
}

// Events iterates over the events until the context or the subscription ends, which is returned as
// the error of the last pair. After a loop that was left early, the next one continues at the same
// point. At the end of a bounded subscription, the loop ends without an error.
//
//	for event, err := range subscription.Events(ctx) {
func (s *Subscription) Events(ctx context.Context) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		for {
			events, err := s.next(ctx, 1)
			if err != nil {
				if err != io.EOF {
					yield(Event{}, err)
				}
				return
			}
			if !yield(events[0], nil) {
				return
			}
		}
	}
}

// next returns between one and limit events, or an error.
func (s *Subscription) next(ctx context.Context, limit int) ([]Event, error) {
	if s == nil || s.client == nil {
		return nil, failed(ErrClosed, "the subscription was not created by Subscribe")
	}
	if ctx == nil {
		return nil, s.client.check(ctx)
	}
	for {
		events, delivery, err := s.tryNext(ctx, limit)
		switch {
		case err != nil || len(events) > 0:
			return events, err
		case delivery.Action == native.DeliveryState && s.onState != nil:
			s.onState(SubscriptionState(delivery.State))
		case delivery.Action == native.DeliveryWait:
			if SubscriptionState(delivery.State) == SubscriptionStateClosed {
				return nil, io.EOF
			}
			// tryNext reports an ended context.
			if err := s.wait(ctx, delivery.Ticket); err != nil && ctx.Err() == nil {
				return nil, err
			}
		}
	}
}

// tryNext returns events without waiting, or else the library's instruction.
func (s *Subscription) tryNext(ctx context.Context, limit int) ([]Event, *native.Delivery, error) {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.isClosed() {
		s.end()
		return nil, nil, failed(ErrClosed, "the subscription or its client is closed")
	}
	if ctx.Err() != nil {
		s.refreshPlace()
		return nil, nil, contextError(ctx, "the context ended; no event was consumed")
	}
	if len(s.buffer) == 0 || s.hasLease && time.Until(s.validUntil) <= 0 {
		delivery, err := s.poll()
		if err != nil {
			s.end()
			return nil, nil, err
		}
		if len(s.buffer) == 0 ||
			delivery.Action == native.DeliveryWait || delivery.Action == native.DeliveryState {
			return nil, delivery, nil
		}
	}
	return s.take(min(limit, len(s.buffer))), nil, nil
}

// poll applies the library's news. The mutex must be locked.
func (s *Subscription) poll() (*native.Delivery, error) {
	var out struct {
		native.Delivery
		page, detail uintptr
	}
	flags, now := uint32(0), time.Now()
	if len(s.buffer) > 0 {
		flags = native.PollBuffered
	}
	code := native.SubscriptionPoll(s.handle, flags, &out.Delivery, &out.page, &out.detail)
	if code != 0 {
		return nil, taken(code, out.detail)
	}
	if s.hasLease {
		s.validUntil = now.Add(time.Duration(out.ValidMS) * time.Millisecond)
	}
	switch out.Action {
	case native.DeliveryPage:
		defer native.PageFree(out.page)
		page, err := copied(out.page, s.hasOrigins)
		if err != nil {
			return nil, err
		}
		s.buffer, s.pageState = page.Events(), SubscriptionState(out.State)
	case native.DeliveryState:
		s.state = SubscriptionState(out.State)
	}
	if len(s.buffer) == 0 {
		s.place = Place{Position(out.Position), StreamID(out.StreamID), Offset(out.Offset)}
	}
	return &out.Delivery, nil
}

// take removes events from the buffer. The mutex must be locked.
func (s *Subscription) take(count int) []Event {
	events, last := s.buffer[:count:count], &s.buffer[count-1]
	s.buffer = s.buffer[count:]
	s.place = Place{StreamID: s.place.StreamID, Offset: last.Offset + 1}
	if s.hasOrigins {
		s.place = last.NextPlace()
	}
	switch {
	case len(s.buffer) == 0:
		s.buffer, s.state, s.inTransaction = nil, s.pageState, false
	case s.hasOrigins:
		s.inTransaction = s.buffer[0].Position() == s.place.Position
	default:
		s.inTransaction = s.buffer[0].Timestamp.Equal(last.Timestamp)
	}
	return events
}

// wait returns when a poll may have news. It consumes nothing.
func (s *Subscription) wait(ctx context.Context, ticket uint64) error {
	call := s.client.queue.Begin(ctx)
	if call == nil {
		return failed(ErrClosed, "the client is closed")
	}
	defer call.Release()
	call.Stepwise = true
	return s.client.finish(ctx, call, native.SubmitSubscriptionWait(s.handle, call.Queue(),
		ticket, native.Forever, call.Tag, &call.Operation, &call.Detail))
}

// refreshPlace moves the place past events that the filter skipped. The mutex must be locked.
func (s *Subscription) refreshPlace() {
	if len(s.buffer) > 0 || s.state == SubscriptionStateClosed {
		return
	}
	var at native.Place
	if native.SubscriptionPlace(s.handle, &at, nil) == 0 {
		s.place = Place{Position(at.Position), StreamID(at.StreamID), Offset(at.Offset)}
	}
}

func (s *Subscription) isClosed() bool { return s.closed || s.client.connected().closed.Load() }

// end discards the undelivered events. The mutex must be locked.
func (s *Subscription) end() { s.buffer, s.state = nil, SubscriptionStateClosed }

// doubtLease makes the next delivery confirm the lease first.
func (s *Subscription) doubtLease() {
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.validUntil = time.Time{}
}

// Place returns the place after the last delivered event, even after a close. [Client.FollowWith]
// continues from there; for a subscription to one stream, only the offset applies. While a call
// waits, it also moves past events that the filter skips. If several goroutines take events,
// another one may still be handling an earlier event.
func (s *Subscription) Place() Place {
	if s == nil {
		return Place{}
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return s.place
}

// State returns the state as of the last call that took or waited for events.
func (s *Subscription) State() SubscriptionState {
	if s == nil || s.client == nil {
		return SubscriptionStateClosed
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	if s.isClosed() {
		return SubscriptionStateClosed
	}
	return s.state
}

// AtTransactionEnd reports whether all events of the last delivered event's append or transaction
// have been delivered. A read model is consistent at those points.
func (s *Subscription) AtTransactionEnd() bool {
	if s == nil {
		return true
	}
	s.mutex.Lock()
	defer s.mutex.Unlock()
	return !s.inTransaction
}

// Close ends the subscription; a waiting call returns [ErrClosed]. Closing it again does nothing.
func (s *Subscription) Close() error {
	if s == nil || s.client == nil {
		return nil
	}
	runtime.SetFinalizer(s, nil)
	s.mutex.Lock()
	defer s.mutex.Unlock()
	s.closed = true
	s.end()
	var detail uintptr
	code := native.SubscriptionClose(s.handle, &detail)
	return taken(code, detail)
}
