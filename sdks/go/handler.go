package kimberlite

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Handler processes one event of a worker group. If it returns an error, the event is retried.
type Handler func(context.Context, Event) error

// BatchHandler processes one or more events of a worker group, which succeed or fail together.
type BatchHandler func(context.Context, []Event) error

// HandlerSignal is the error of [RetryLater] and [ParkEvent]. A handler or [ConsumeParams.OnError]
// returns it, wrapped or not, to classify a failure.
type HandlerSignal struct {
	_ keyed
	// Park is true for [ParkEvent].
	Park bool
	// Cause is the underlying error, whose type the group's status shows. It can be nil.
	Cause error
}

// RetryLater reports an outage: the event is retried, and the failure does not count toward
// [ConsumeParams.MaxAttempts]. The result is an error even if the cause is nil.
func RetryLater(cause error) error { return &HandlerSignal{Cause: cause} }

// ParkEvent reports that no retry can succeed, so the event is parked at once. A removal notice is
// retried instead. The result is an error even if the cause is nil.
func ParkEvent(cause error) error { return &HandlerSignal{Park: true, Cause: cause} }

// Error names the signal and its cause.
func (s *HandlerSignal) Error() string {
	name := "kimberlite.RetryLater"
	if s.Park {
		name = "kimberlite.ParkEvent"
	}
	if s.Cause == nil {
		return name
	}
	return name + ": " + s.Cause.Error()
}

// Unwrap returns the cause.
func (s *HandlerSignal) Unwrap() error { return s.Cause }

// signalOf returns an error's outermost signal, or nil.
func signalOf(err error) (signal *HandlerSignal) {
	errors.As(err, &signal)
	return signal
}

func outcomeOf(failure error) uint32 {
	switch signal := signalOf(failure); {
	case signal == nil:
		return native.HandlerFailed
	case signal.Park:
		return native.HandlerPark
	}
	return native.HandlerRetryLater
}

// errorType names an error's type, ignoring signals with a cause and the wrappers of fmt.Errorf.
func errorType(err error) string {
	if signal := signalOf(err); signal != nil {
		if signal.Cause == nil {
			return signal.Error()
		}
		return errorType(signal.Cause)
	}
	name := strings.TrimPrefix(fmt.Sprintf("%T", err), "*")
	if name == "fmt.wrapError" {
		return errorType(errors.Unwrap(err))
	}
	return name
}
