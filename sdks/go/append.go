package kimberlite

import (
	"context"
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

// AppendOption is a condition for an append.
type AppendOption struct{ expected uint64 }

// ExpectedOffset appends only if this is the stream's next offset. Otherwise the append returns
// [ErrOffsetMismatch], whose [Error.Value] is the actual next offset.
func ExpectedOffset(offset Offset) AppendOption {
	return AppendOption{uint64(offset)}
}

// expectedOffset returns the offset that options expect, as the library takes it.
func expectedOffset(options []AppendOption) (uint64, error) {
	expected := uint64(native.AnyOffset)
	for _, option := range options {
		expected = option.expected
		if expected == native.AnyOffset {
			return 0, failed(ErrInvalidArgument,
				"the expected offset is %d, but no stream is that long", expected)
		}
	}
	return expected, nil
}

// Append appends events, all or none, and returns the first offset once they are durable.
//
// An event can have up to [LimitEventBytes], and a batch up to [LimitBatchEvents] events and
// [LimitBatchBytes]. If a connection is lost, the library may send a batch again; it is still
// appended only once. If the outcome remains unknown, the error has an [Error.AppendKey], with
// which [Client.AppendWithKey] settles the append.
func (c *Client) Append(
	ctx context.Context, stream StreamID, events [][]byte, options ...AppendOption,
) (Offset, error) {
	result, err := c.append(ctx, nil, stream, packData(events), options)
	return result.FirstOffset, err
}

// AppendResult appends like [Client.Append], and also returns the commit time and the position.
func (c *Client) AppendResult(
	ctx context.Context, stream StreamID, events [][]byte, options ...AppendOption,
) (AppendResult, error) {
	return c.append(ctx, nil, stream, packData(events), options)
}

// AppendWithKey settles an append whose outcome is unknown, using the key from its error. Given the
// same stream and events, it returns the outcome of the first attempt, or appends them now, but
// never twice. A key with a producer from [Client.OpenProducer] lets the caller repeat an append
// safely, even after a crash.
func (c *Client) AppendWithKey(
	ctx context.Context, key AppendKey, stream StreamID, events [][]byte, options ...AppendOption,
) (AppendResult, error) {
	return c.append(ctx, &key, stream, packData(events), options)
}

// AppendEvents appends events with attributes, like [Client.AppendResult].
func (c *Client) AppendEvents(
	ctx context.Context, stream StreamID, events []NewEvent, options ...AppendOption,
) (AppendResult, error) {
	packed, err := packEvents(events)
	if err != nil {
		return AppendResult{}, err
	}
	return c.append(ctx, nil, stream, packed, options)
}

// AppendEventsWithKey is [Client.AppendWithKey] for events with attributes. A repeat must have the
// same attributes, too.
func (c *Client) AppendEventsWithKey(
	ctx context.Context, key AppendKey, stream StreamID, events []NewEvent, options ...AppendOption,
) (AppendResult, error) {
	packed, err := packEvents(events)
	if err != nil {
		return AppendResult{}, err
	}
	return c.append(ctx, &key, stream, packed, options)
}

// OpenProducer opens a producer for [Client.AppendWithKey]. The caller numbers the producer's
// appends from 1.
func (c *Client) OpenProducer(ctx context.Context) (uint64, error) {
	call, err := c.begin(ctx)
	if err != nil {
		return 0, err
	}
	defer call.Release()
	err = c.finish(ctx, call, native.SubmitOpenProducer(c.handle, call.Queue(),
		&call.Options, call.Tag, &call.Operation, &call.Detail))
	return call.Completion.Values[0], err
}

// append appends a batch, which the caller must not use afterwards.
func (c *Client) append(
	ctx context.Context, key *AppendKey, stream StreamID, events *batch, options []AppendOption,
) (AppendResult, error) {
	expected, err := expectedOffset(options)
	if err != nil {
		return AppendResult{}, err
	}
	call, err := c.begin(ctx)
	if err != nil {
		return AppendResult{}, err
	}
	defer call.Release()
	appending := &c.connected().appending
	appending.RLock()
	defer appending.RUnlock()
	code := submitAppend(c.handle, call, key, uint64(stream), expected, events)
	count := events.count
	// The batch is released before the wait, so that pending appends hold no copy of their events.
	events.release()
	if err := c.finish(ctx, call, code); err != nil {
		return AppendResult{}, err
	}
	values := call.Completion.Values
	return AppendResult{Offset(values[0]), count, moment(values[2]), Position(values[1])}, nil
}

func submitAppend(
	client uintptr, call *native.Call, key *AppendKey, stream, expected uint64, events *batch,
) uint32 {
	data, lengths := unsafe.SliceData(events.data), unsafe.SliceData(events.lengths)
	size, count := uintptr(len(events.data)), uintptr(events.count)
	if key == nil {
		return native.SubmitAppendEvents(client, call.Queue(), stream, expected,
			data, size, lengths, count, events.attributes,
			&call.Options, call.Tag, &call.Operation, &call.Detail)
	}
	return native.SubmitAppendEventsWithKey(client, call.Queue(), key.ProducerID, key.Sequence,
		stream, expected, data, size, lengths, count, events.attributes,
		&call.Options, call.Tag, &call.Operation, &call.Detail)
}
