package kimberlite

import (
	"context"
	"runtime"
	"slices"
	"time"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Step is an append or a condition of a transaction: see [AppendTo], [AppendEventsTo] and
// [Unchanged].
type Step struct {
	stream      StreamID
	events      []NewEvent
	options     []AppendOption
	isCondition bool
	offset      Offset
}

// AppendTo is the step that appends events to a stream, like [Client.Append].
func AppendTo(stream StreamID, events [][]byte, options ...AppendOption) Step {
	all := make([]NewEvent, len(events))
	for i, data := range events {
		all[i].Data = data
	}
	return AppendEventsTo(stream, all, options...)
}

// AppendEventsTo is the step that appends events with attributes, like [Client.AppendEvents].
func AppendEventsTo(stream StreamID, events []NewEvent, options ...AppendOption) Step {
	return Step{stream: stream, events: events, options: options}
}

// Unchanged is the step that demands that a stream still has this next offset.
func Unchanged(stream StreamID, offset Offset) Step {
	return Step{stream: stream, isCondition: true, offset: offset}
}

// TransactResult is the result of a transaction.
type TransactResult struct {
	// FirstOffsets has the offset of the first event of each append, in the order of the steps.
	FirstOffsets []Offset
	// Timestamp is when it was committed, in UTC.
	Timestamp time.Time
	// Position is its position, which no other events have.
	Position Position
}

// Transact appends to several streams if all conditions hold, all or nothing, at one position.
// Otherwise it returns [ErrOffsetMismatch], with the changed stream in [Error.StreamID]. It has up
// to [LimitTransactionStreams] steps, each for a different stream, and all its events together have
// the limits of one append. If the outcome is unknown, the error has an [Error.AppendKey]; retry
// with [Client.TransactWith] and that [Key].
func (c *Client) Transact(ctx context.Context, steps ...Step) (TransactResult, error) {
	return c.TransactWith(ctx, steps)
}

// TransactWith is [Client.Transact] with options such as [Key], [Idempotent] and [Conditions].
// [ExpectedOffset] is an option of the steps.
func (c *Client) TransactWith(
	ctx context.Context, steps []Step, options ...AppendOption,
) (TransactResult, error) {
	settings, err := combine(options)
	if err != nil {
		return TransactResult{}, err
	}
	parts, appends, events, err := packSteps(steps)
	if err != nil {
		return TransactResult{}, err
	}
	call, err := c.beginTraced(ctx, TracedCall{Operation: "transact", Events: events.count})
	if err != nil {
		events.release()
		return TransactResult{}, err
	}
	defer call.Release()
	settings.trace(call)
	appending := &c.connected().appending
	appending.RLock()
	defer appending.RUnlock()
	var pinner runtime.Pinner
	code := native.SubmitTransactWith(c.handle, call.Queue(),
		unsafe.SliceData(parts), uintptr(appends), uintptr(len(parts)-appends),
		unsafe.SliceData(events.data), uintptr(len(events.data)), unsafe.SliceData(events.lengths),
		settings.pinned(&pinner, events.attributes),
		&call.Options, call.Tag, &call.Operation, &call.Detail)
	pinner.Unpin()
	events.release()
	if err := c.finish(ctx, call, code); err != nil {
		return TransactResult{}, err
	}
	if settings.repeat != nil {
		*settings.repeat = Repeat(native.TransactedRepeat(call.Completion.Result))
	}
	done := native.At[native.Transacted](call.Completion.Result)
	offsets := slices.Clone(native.Slice[Offset](done.FirstOffsets, done.Count))
	return TransactResult{offsets, moment(done.TimestampNS), Position(done.Position)}, nil
}

// packSteps returns the appends and then the conditions, the number of appends, and their events.
func packSteps(steps []Step) ([]native.StreamPart, int, *batch, error) {
	var appends, conditions []native.StreamPart
	var events []NewEvent
	for _, step := range steps {
		part := native.StreamPart{StreamID: uint64(step.stream), Offset: uint64(step.offset)}
		if step.isCondition {
			conditions = append(conditions, part)
			continue
		}
		expected, err := step.expectedOffset()
		if err != nil {
			return nil, 0, nil, err
		}
		part.Offset, part.Count = expected, uint64(len(step.events))
		appends, events = append(appends, part), append(events, step.events...)
	}
	packed, err := packEvents(events)
	return append(appends, conditions...), len(appends), packed, err
}

func (s Step) expectedOffset() (uint64, error) {
	settings, err := combine(s.options)
	if err != nil || len(s.options) == 0 {
		return native.AnyOffset, err
	}
	isGenerated := func(option AppendOption) bool { return option.generated != 0 }
	if settings.native.Flags != native.AppendExpectOffset || len(settings.conditions) > 0 ||
		slices.ContainsFunc(s.options, isGenerated) {
		return 0, failed(ErrInvalidArgument,
			"a step only accepts ExpectedOffset; pass other options to TransactWith")
	}
	return settings.native.ExpectedOffset, nil
}
