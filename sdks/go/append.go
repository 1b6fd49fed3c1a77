package kimberlite

import (
	"context"
	"runtime"
	"time"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// AppendResult is the result of an append.
type AppendResult struct {
	// FirstOffset is the offset of the first event; the others follow without gaps.
	FirstOffset Offset
	// Count is the number of events appended.
	Count int
	// Timestamp is when they were committed, in UTC.
	Timestamp time.Time
	// Position is the position of the append.
	Position Position
}

// AppendKey identifies an append whose outcome is unknown, or makes an append repeatable.
type AppendKey struct {
	// ProducerID is from [Client.OpenProducer], or from an [Error].
	ProducerID uint64
	// Sequence numbers the producer's appends from 1.
	Sequence uint64
}

// Append appends events, all or none, and returns the first offset once they are durable.
//
// An event can have up to [LimitEventBytes], and a batch up to [LimitBatchEvents] events and
// [LimitBatchBytes]. If a connection is lost, the library may send a batch again; it is still
// appended only once. If the outcome remains unknown, for example because the context ended, the
// error has an [Error.AppendKey]. Retry with that [Key], or use [Idempotent].
func (c *Client) Append(
	ctx context.Context, stream StreamID, events [][]byte, options ...AppendOption,
) (Offset, error) {
	result, err := c.append(ctx, byID(stream), packData(events), options)
	return result.FirstOffset, err
}

// AppendEvents appends events with attributes, like [Client.Append], and also returns the commit
// time and the position.
func (c *Client) AppendEvents(
	ctx context.Context, stream StreamID, events []NewEvent, options ...AppendOption,
) (AppendResult, error) {
	packed, err := packEvents(events)
	if err != nil {
		return AppendResult{}, err
	}
	return c.append(ctx, byID(stream), packed, options)
}

// append appends a batch, which the caller must not use afterwards.
func (c *Client) append(
	ctx context.Context, stream streamArgument, events *batch, options []AppendOption,
) (AppendResult, error) {
	settings, err := combine(options)
	if err != nil {
		events.release()
		return AppendResult{}, err
	}
	call, err := c.beginTraced(ctx,
		TracedCall{Operation: "append", Stream: stream.id, Events: events.count})
	if err != nil {
		events.release()
		return AppendResult{}, err
	}
	defer call.Release()
	settings.trace(call)
	if events.isInSendBuffer() {
		settings.native.Flags |= native.AppendFromBuffer
	}
	appending := &c.connected().appending
	appending.RLock()
	defer appending.RUnlock()
	var pinner runtime.Pinner
	pinned := settings.pinned(&pinner, events.attributes)
	pinned.StreamName, pinned.StreamNameLen = stream.pinnedName(&pinner)
	code := native.SubmitStreamAppend(c.handle, call.Queue(), uint64(stream.id),
		unsafe.SliceData(events.data), uintptr(len(events.data)), unsafe.SliceData(events.lengths),
		uintptr(events.count), pinned, &call.Options, call.Tag, &call.Operation, &call.Detail)
	pinner.Unpin()
	count := events.count
	// The batch is released before the wait, so that pending appends hold no copy of their events.
	events.release()
	if err := c.finish(ctx, call, code); err != nil {
		return AppendResult{}, err
	}
	if settings.repeat != nil {
		*settings.repeat = Repeat(call.Completion.Result)
	}
	values := call.Completion.Values
	return AppendResult{Offset(values[0]), count, moment(values[2]), Position(values[1])}, nil
}
