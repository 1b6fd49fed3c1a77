package kimberlite

import (
	"context"
	"time"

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
	// HistoryVersion is the result of [Snapshot.Version]. A snapshot with 0 is loaded again.
	HistoryVersion uint64
	// Whole is false if removed events were skipped. Such a snapshot requires SkipRemoved.
	Whole bool
}

// Version identifies the state for [CommandParams.ExpectedVersion]. It changes with every event and
// every removal, and is 0 without any events.
func (s Snapshot[S]) Version() uint64 { return s.HistoryVersion }

// CommandParams are the options of [Aggregate.ExecuteWith] and [ExecuteAll].
type CommandParams struct {
	_ keyed
	// RequestID makes the command safe to repeat: if the stream or subject has events of a command
	// with this id, nothing is appended. Empty means none.
	RequestID string
	// Fingerprint has the contents of the request, such as its HTTP body. A command with the same
	// RequestID and another fingerprint returns [ErrEventIDConflict]. Nil means none.
	Fingerprint []byte
	// Metadata is the text of a JSON object, which each event gets as its metadata.
	Metadata string
	// ExpectedVersion makes a command on one aggregate return [ErrOffsetMismatch] unless the state
	// still has this [Snapshot.Version]. For [ExecuteAll], see [AggregatePart.ExpectedVersion].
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
	// OldSummaryTypes lists the types that the codec's upcasters convert to SummaryType. A load then
	// also starts at them.
	OldSummaryTypes []string
}

// Load returns the current state. Unless saved is nil, it reads only the events after that
// snapshot. The snapshot is discarded if a removal or a restore may have affected it.
func (a Aggregate[S, E]) Load(
	ctx context.Context, client *Client, id AggregateID, saved *Snapshot[S],
) (Snapshot[S], error) {
	return a.Part(id, saved).load(ctx, client, 0, 0)
}

// LoadAsOf returns the state without the events after a position. For 0, that is the initial state.
func (a Aggregate[S, E]) LoadAsOf(
	ctx context.Context, client *Client, id AggregateID, position Position,
) (Snapshot[S], error) {
	return a.Part(id, nil).load(ctx, client, native.CommandAsOfPosition, uint64(position))
}

// LoadAsOfTime returns the state without the events that were committed after a time. For the zero
// time, that is the initial state.
func (a Aggregate[S, E]) LoadAsOfTime(
	ctx context.Context, client *Client, id AggregateID, asOf time.Time,
) (Snapshot[S], error) {
	return a.Part(id, nil).load(ctx, client, native.CommandAsOfTime, nanosecondsOf(asOf))
}

// Execute appends the events that decide returns for the current state, and returns a snapshot that
// includes them. If the state was stale, it calls decide again, even after an error, so decide must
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
	if params.ExpectedVersion != nil {
		part.ExpectedVersion(*params.ExpectedVersion)
	}
	command := newCommand(params, []commandPart{part})
	err := command.run(ctx, client, func() (err error) {
		part.decision, err = decide(part.state)
		return err
	})
	if err != nil {
		return Executed[S]{}, err
	}
	snapshot, _ := part.Snapshot()
	return Executed[S]{
		Snapshot: snapshot, CommitPosition: Position(command.numbers.CommitPosition),
		Repeated: command.has(native.CommandRepeated),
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
	for _, name := range a.OldSummaryTypes {
		if a.SummaryType == "" || a.Codec.decoders[name].convert == nil {
			return failed(ErrInvalidArgument,
				"the old summary type %q requires an upcaster and a SummaryType", name)
		}
	}
	return nil
}
