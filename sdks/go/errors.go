package kimberlite

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// ErrorCode is an error's number, the same in every language. Every code is also an error value, so
// that errors.Is finds it in the error of a call.
type ErrorCode uint32

// Error returns what the code means.
func (c ErrorCode) Error() string {
	name, message := c.text()
	return fmt.Sprintf("%s (%d): %s", name, uint32(c), message)
}

// Name returns the code's name, such as STREAM_NOT_FOUND, the same in every language.
func (c ErrorCode) Name() string {
	name, _ := c.text()
	return name
}

// Error is the error of a call. Use errors.As to get it, and errors.Is to check its code:
//
//	if errors.Is(err, kimberlite.ErrStreamNotFound) {
//
// The error of a call that exceeded its deadline also matches [context.DeadlineExceeded], and that
// of a cancelled call [context.Canceled].
type Error struct {
	// Code is the error's number.
	Code ErrorCode
	// Detail says which field or limit was wrong, and how. It never contains a token, event data or
	// a parameter's value.
	Detail string
	// Retryable is whether a new call may succeed later, without the risk of doing anything twice.
	Retryable bool
	// RetryAfter is how long to wait before trying again; 0 if there is no recommendation.
	RetryAfter time.Duration
	// Value is, depending on the code, the actual next offset, the byte offset in the statement, or
	// the limit; otherwise 0.
	Value uint64
	// AppendKey is set if a write was sent and its outcome is unknown. Retry the same write with
	// the option [Key].
	AppendKey *AppendKey
	// StreamID is the stream of an [ErrOffsetMismatch] or [ErrEventIDConflict]; otherwise 0.
	StreamID StreamID
	// Reason is the cause, where the code has several. Use it instead of matching Detail.
	Reason ErrorReason

	cause error
}

// Error returns the code's name and number, what it means, and the detail.
func (e *Error) Error() string {
	text := "kimberlite: " + e.Code.Error()
	if e.Detail != "" {
		text += " " + e.Detail
	}
	return text
}

// Unwrap returns the code and, if there is one, the cause.
func (e *Error) Unwrap() []error {
	causes := []error{e.Code}
	switch e.Code {
	case ErrTimeout:
		causes = append(causes, context.DeadlineExceeded)
	case ErrCancelled:
		causes = append(causes, context.Canceled)
	}
	if e.cause != nil {
		causes = append(causes, e.cause)
	}
	return causes
}

// Timeout returns whether the deadline passed, like errors of package net.
func (e *Error) Timeout() bool { return e.Code == ErrTimeout }

// HelpURL returns the address of the page with the error's causes and remedies.
func (e *Error) HelpURL() string { return errorPages + e.Code.Name() + ".html" }

// failed creates an error that this package reports itself.
func failed(code ErrorCode, format string, arguments ...any) *Error {
	return &Error{Code: code, Detail: fmt.Sprintf(format, arguments...)}
}

// contextError returns the error of a call whose context has ended.
func contextError(ctx context.Context, detail string) *Error {
	code := ErrCancelled
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		code = ErrTimeout
	}
	return &Error{Code: code, Detail: detail, cause: context.Cause(ctx)}
}

// nativeError returns the error for a code and the library's detail, which the caller still owns.
func nativeError(code uint32, address uintptr) *Error {
	e := &Error{Code: ErrorCode(code)}
	if address == 0 {
		return e
	}
	detail := native.At[native.Detail](address)
	e.Detail = native.Text(detail.Message, detail.MessageLen)
	e.Retryable = detail.Flags&native.DetailRetryable != 0
	e.RetryAfter = time.Duration(detail.RetryAfterMS) * time.Millisecond
	e.Value = detail.Value
	e.Reason = ErrorReason(native.DetailReason(address))
	e.StreamID = StreamID(native.DetailStreamID(address))
	if detail.Flags&native.DetailOutcomeUnknown != 0 {
		e.AppendKey = &AppendKey{ProducerID: detail.KeyProducerID, Sequence: detail.KeySequence}
	}
	return e
}

// taken is like nativeError, but also frees the detail.
func taken(code uint32, detail uintptr) error {
	if code == 0 {
		return nil
	}
	err := nativeError(code, detail)
	native.DetailFree(detail)
	return err
}

// loadError returns the error for a library that cannot be loaded. Only a version mismatch has an
// error code, because the others are for errors of the library itself.
func loadError(err error) error {
	var version *native.VersionError
	if errors.As(err, &version) {
		return &Error{Code: ErrVersionMismatch, Detail: err.Error(), cause: err}
	}
	return fmt.Errorf("kimberlite: %w", err)
}

// unknown formats a number that this version has no name for.
func unknown(kind string, number uint64) string {
	return fmt.Sprintf("%s(%d)", kind, number)
}
