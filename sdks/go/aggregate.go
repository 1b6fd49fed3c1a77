package kimberlite

import (
	"context"
	"runtime"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// AggregateID selects the events of an aggregate: see [OfStream] and [OfSubject].
type AggregateID struct {
	stream     StreamID
	name       string
	subject    string
	hasSubject bool
}

// OfStream selects all events of a stream, by id or by name.
func OfStream[T StreamID | string](stream T) AggregateID {
	id, _ := any(stream).(StreamID)
	name, _ := any(stream).(string)
	return AggregateID{stream: id, name: name}
}

// OfSubject selects the events of one subject, which must not be empty. Commands for different
// subjects do not conflict.
func OfSubject[T StreamID | string](stream T, subject string) AggregateID {
	id := OfStream(stream)
	id.subject, id.hasSubject = subject, true
	return id
}

// Snapshot is a state, and the part of the history that it reflects. It can be saved as JSON.
type Snapshot[S any] struct {
	_ keyed
	// State is the result of applying the events.
	State S
	// Stream is the aggregate's stream; 0 if it was selected by name.
	Stream StreamID
	// StreamName is that name; otherwise empty.
	StreamName string
	// Subject is the aggregate's subject; empty for a whole stream.
	Subject string
	// ResumeOffset is where the next read continues.
	ResumeOffset Offset
	// Position is the position up to which the state reflects removals.
	Position Position
	// EventCount is the number of events so far, including ignored ones.
	EventCount uint64
	// LastOffset is the offset of the last event; 0 if there is none.
	LastOffset Offset
	// LastTimestampNS is the commit time of the last event; 0 if there is none.
	LastTimestampNS int64
}

// Version identifies the state for [CommandParams.ExpectedVersion]. It is 0 without any events.
func (s Snapshot[S]) Version() uint64 {
	if s.EventCount == 0 {
		return 0
	}
	return uint64(s.LastOffset) + 1 + uint64(s.LastTimestampNS)/1000
}

// CommandParams are the options of [Aggregate.ExecuteWith] and [ExecuteAll].
type CommandParams struct {
	_ keyed
	// RequestID makes the command safe to repeat: if the stream or subject has events of a command
	// with this id, nothing is decided or appended. Empty means none.
	RequestID string
	// Metadata is the text of a JSON object, which each event gets as its metadata.
	Metadata string
	// ExpectedVersion makes a command on one aggregate return [ErrOffsetMismatch] unless the state
	// still has this [Snapshot.Version].
	ExpectedVersion *uint64
}

// Executed is the result of a command.
type Executed[S any] struct {
	_ keyed
	// Snapshot is the state after the command.
	Snapshot Snapshot[S]
	// CommitPosition is the position of the command's events, for [Client.WaitForReader]. If it has
	// none, this is the position of its read.
	CommitPosition Position
	// Repeated is true if an earlier command had the request id.
	Repeated bool
}

// Aggregate builds a state S from events E, and runs commands against it. It is safe for concurrent
// use.
type Aggregate[S, E any] struct {
	_ keyed
	// Codec converts the events.
	Codec *EventCodec[E]
	// Initial creates the state before the first event; nil means the zero value.
	Initial func() S
	// Evolve applies an event. It may modify the state that it receives. If it panics on a new
	// event, the command appends nothing.
	Evolve func(S, E) S
	// Copy returns a state that Evolve can modify without affecting the original. It is required
	// to start from a snapshot. Without it, a command loads the state again after a conflict,
	// instead of reading only the new events.
	Copy func(S) S
	// MaxAttempts limits how often [Aggregate.Execute] decides; 0 means 100.
	MaxAttempts int
	// SkipRemoved skips erased and expired events instead of returning [ErrRemoved].
	SkipRemoved bool
	// CreateStream lets a missing stream name load as the initial state. The first append then
	// creates the stream with this class.
	CreateStream *DataClass
	// SummaryType loads from the newest event of this type. Applying such an event to the initial
	// state must give the whole state.
	SummaryType string
}

// Load returns the current state. Unless saved is nil, it reads only the events after that
// snapshot. The snapshot is discarded if a removal or a restore may have affected it.
func (a Aggregate[S, E]) Load(
	ctx context.Context, client *Client, id AggregateID, saved *Snapshot[S],
) (Snapshot[S], error) {
	return a.Execute(ctx, client, id, saved, func(S) ([]E, error) { return nil, nil })
}

// LoadAsOf returns the state without the events after a position.
func (a Aggregate[S, E]) LoadAsOf(
	ctx context.Context, client *Client, id AggregateID, position Position,
) (Snapshot[S], error) {
	if position == 0 {
		return Snapshot[S]{}, failed(ErrInvalidArgument, "position is 0, but positions start at 1")
	}
	part := a.Part(id, nil)
	if err := part.start(CommandParams{}); err != nil {
		return Snapshot[S]{}, err
	}
	if err := part.load(ctx, client, position); err != nil {
		return Snapshot[S]{}, err
	}
	return part.snapshot(), nil
}

// Execute loads the state, appends the events that decide returns, and returns a snapshot that
// includes them. After a conflict, it reads the new events and calls decide again, so decide must
// not modify the state or have side effects. The last attempt returns [ErrOffsetMismatch].
//
// No other error is retried. If the error has an [Error.AppendKey], the events may have committed.
func (a Aggregate[S, E]) Execute(
	ctx context.Context, client *Client, id AggregateID, saved *Snapshot[S],
	decide func(S) ([]E, error),
) (Snapshot[S], error) {
	executed, err := a.ExecuteWith(ctx, client, id, saved, CommandParams{}, decide)
	return executed.Snapshot, err
}

// ExecuteWith is [Aggregate.Execute] with options. It also returns the commit
// position. Repeating a command whose events were erased returns [ErrEventIDConflict].
func (a Aggregate[S, E]) ExecuteWith(
	ctx context.Context, client *Client, id AggregateID, saved *Snapshot[S], params CommandParams,
	decide func(S) ([]E, error),
) (Executed[S], error) {
	if decide == nil {
		return Executed[S]{}, failed(ErrInvalidArgument, "decide is nil")
	}
	part := a.Part(id, saved)
	if err := part.start(params); err != nil {
		return Executed[S]{}, err
	}
	if err := part.run(ctx, client, decide); err != nil {
		return Executed[S]{}, err
	}
	return Executed[S]{
		Snapshot: part.snapshot(), CommitPosition: Position(part.progress.CommitPosition),
		Repeated: part.has(native.AggregateRepeated),
	}, nil
}

func (a Aggregate[S, E]) validate(id AggregateID, saved *Snapshot[S]) error {
	switch {
	case a.Codec == nil || a.Evolve == nil:
		return failed(ErrInvalidArgument, "an aggregate needs Codec and Evolve")
	case a.MaxAttempts < 0:
		return failed(ErrInvalidArgument, "MaxAttempts is %d; it must be 0 or more", a.MaxAttempts)
	case a.SummaryType != "" && a.Codec.decoders[a.SummaryType].shape == nil:
		// A load would start at a summary that the codec skips, and so lose the earlier events.
		return failed(ErrInvalidArgument, "SummaryType %q is not registered", a.SummaryType)
	case saved != nil && a.Copy == nil:
		return failed(ErrInvalidArgument, "an aggregate needs Copy to start from a snapshot")
	case saved != nil &&
		(saved.Stream != id.stream || saved.StreamName != id.name || saved.Subject != id.subject):
		return failed(ErrInvalidArgument, "the snapshot belongs to another stream or subject")
	}
	return nil
}

// aggregateStep reads a page or, with events, appends them. It updates the progress.
func (c *Client) aggregateStep(
	ctx context.Context, id AggregateID, settings appendSettings, progress *native.Aggregate,
	events []NewEvent,
) (Page, error) {
	packed, err := packEvents(events)
	if err != nil {
		return Page{}, err
	}
	defer packed.release()
	traced := TracedCall{Operation: "append", Stream: id.stream, Events: len(events)}
	if len(events) == 0 {
		traced.Operation = "read"
	}
	call, err := c.beginTraced(ctx, traced)
	if err != nil {
		return Page{}, err
	}
	defer call.Release()
	call.Stepwise = true
	settings.trace(call)
	appending := &c.connected().appending
	appending.RLock()
	defer appending.RUnlock()
	var pinner runtime.Pinner
	options := settings.pinned(&pinner, packed.attributes)
	if id.stream == 0 {
		options.StreamName, options.StreamNameLen = byName(id.name).pinnedName(&pinner)
	}
	var subject *byte
	if id.hasSubject {
		subject = unsafe.SliceData(append([]byte(id.subject), 0))
	}
	progress.Size = uint32(unsafe.Sizeof(*progress))
	code := native.SubmitAggregateStep(c.handle, call.Queue(), uint64(id.stream),
		subject, uintptr(len(id.subject)), unsafe.SliceData(packed.data), uintptr(len(packed.data)),
		unsafe.SliceData(packed.lengths), uintptr(packed.count), options, pin(&pinner, progress),
		&call.Options, call.Tag, &call.Operation, &call.Detail)
	pinner.Unpin()
	if err := c.finish(ctx, call, code); err != nil {
		return Page{}, err
	}
	if *progress = *native.At[native.Aggregate](uintptr(call.Completion.Values[0])); events != nil {
		return Page{}, nil
	}
	return copied(call.Completion.Result, id.hasSubject)
}
