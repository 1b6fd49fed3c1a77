package kimberlite

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"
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

func (s *Snapshot[S]) stream() streamArgument {
	if s.Stream == 0 {
		return byName(s.StreamName)
	}
	return byID(s.Stream)
}

// Aggregate builds a state S from events E, and runs commands against it. It is safe for concurrent
// use.
type Aggregate[S, E any] struct {
	_ keyed
	// Codec converts the events.
	Codec *EventCodec[E]
	// Initial creates the state before the first event; nil means the zero value.
	Initial func() S
	// Evolve applies an event. It may modify the state that it receives.
	Evolve func(S, E) S
	// Copy returns a state that Evolve can modify without affecting the original. It is required
	// to start from a snapshot.
	Copy func(S) S
	// MaxAttempts limits how often [Aggregate.Execute] decides; 0 means 100.
	MaxAttempts int
	// SkipRemoved skips erased and expired events instead of returning [ErrRemoved].
	SkipRemoved bool
	// CreateStream lets a missing stream name load as the initial state. The first append then
	// creates the stream with this class.
	CreateStream *DataClass
}

// Load returns the current state. Unless saved is nil, it reads only the events after that
// snapshot. The snapshot is discarded if a removal or a restore may have affected it.
func (a Aggregate[S, E]) Load(
	ctx context.Context, client *Client, id AggregateID, saved *Snapshot[S],
) (Snapshot[S], error) {
	snapshot, err := a.start(ctx, client, id, saved)
	if err != nil {
		return Snapshot[S]{}, err
	}
	return a.catchUp(ctx, client, snapshot)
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
	if decide == nil {
		return Snapshot[S]{}, failed(ErrInvalidArgument, "decide is nil")
	}
	snapshot, err := a.Load(ctx, client, id, saved)
	for attempt := 1; err == nil; attempt++ {
		var values []E
		if values, err = decide(snapshot.State); err != nil {
			break
		}
		if err = a.commit(ctx, client, &snapshot, values); err == nil {
			return snapshot, nil
		}
		removed := errors.Is(err, ErrRemoved)
		conflict := removed || errors.Is(err, ErrOffsetMismatch)
		if conflict && attempt < cmp.Or(a.MaxAttempts, defaultMaxAttempts) {
			select {
			case <-time.After(time.Duration(backoffMS(attempt)) * time.Millisecond):
			case <-ctx.Done():
			}
			if removed {
				snapshot, err = a.Load(ctx, client, id, nil)
			} else {
				snapshot, err = a.catchUp(ctx, client, snapshot)
			}
		}
	}
	return Snapshot[S]{}, err
}

func (a Aggregate[S, E]) validate(id AggregateID, saved *Snapshot[S]) error {
	switch {
	case a.Codec == nil || a.Evolve == nil:
		return failed(ErrInvalidArgument, "an aggregate needs Codec and Evolve")
	case a.MaxAttempts < 0:
		return failed(ErrInvalidArgument, "MaxAttempts is %d; it must be 0 or more", a.MaxAttempts)
	case id.hasSubject && id.subject == "":
		return failed(ErrInvalidArgument, "the subject is empty; use OfStream for a whole stream")
	case saved != nil && a.Copy == nil:
		return failed(ErrInvalidArgument, "an aggregate needs Copy to start from a snapshot")
	case saved != nil &&
		(saved.Stream != id.stream || saved.StreamName != id.name || saved.Subject != id.subject):
		return failed(ErrInvalidArgument, "the snapshot belongs to another stream or subject")
	}
	return nil
}

func (a Aggregate[S, E]) start(
	ctx context.Context, client *Client, id AggregateID, saved *Snapshot[S],
) (s Snapshot[S], err error) {
	if err := a.validate(id, saved); err != nil {
		return s, err
	}
	if saved != nil {
		if s, ok, err := a.resume(ctx, client, *saved); ok || err != nil {
			return s, err
		}
	}
	s.Stream, s.StreamName, s.Subject = id.stream, id.name, id.subject
	if a.Initial != nil {
		s.State = a.Initial()
	}
	return s, nil
}

// resume returns a copy of a snapshot, and whether that still matches the history.
func (a Aggregate[S, E]) resume(
	ctx context.Context, client *Client, s Snapshot[S],
) (Snapshot[S], bool, error) {
	removals, err := client.Query(ctx, removalsQuery,
		s.Position, s.LastTimestampNS, s.ResumeOffset, s.Stream, s.StreamName)
	if err != nil {
		return s, false, err
	}
	defer removals.Close()
	if removals.Next() {
		return s, false, nil
	}
	// A restore may have replaced the last event, or the offsets after it.
	params := a.readParams(s.Subject)
	params.FromOffset, params.MaxEvents = s.LastOffset, 1
	page, err := client.read(ctx, s.stream(), params)
	if err != nil && !errors.Is(err, ErrOffsetOutOfRange) && !errors.Is(err, ErrStreamNotFound) {
		return s, false, err
	}
	if page.Len() == 0 || page.Event(0).Offset != s.LastOffset ||
		page.Event(0).Timestamp.UnixNano() != s.LastTimestampNS {
		return s, false, nil
	}
	s.State, s.Position, s.ResumeOffset = a.Copy(s.State), removals.Position(), s.LastOffset+1
	return s, true, removals.Err()
}

func (a Aggregate[S, E]) creates(s *Snapshot[S]) bool {
	return a.CreateStream != nil && s.Stream == 0
}

func (a Aggregate[S, E]) readParams(subject string) ReadParams {
	params := ReadParams{SkipExpired: a.SkipRemoved}
	if subject != "" {
		params.Filter = &Filter{Subjects: []string{subject}}
	}
	return params
}

func (a Aggregate[S, E]) catchUp(
	ctx context.Context, client *Client, s Snapshot[S],
) (Snapshot[S], error) {
	params := a.readParams(s.Subject)
	for {
		params.FromOffset = s.ResumeOffset
		page, err := client.read(ctx, s.stream(), params)
		if a.creates(&s) && s.ResumeOffset == 0 && errors.Is(err, ErrStreamNotFound) {
			return s, nil
		}
		if err == nil {
			err = a.apply(&s, page.Events())
		}
		if err != nil {
			return Snapshot[S]{}, err
		}
		// A later position would hide an erasure of events that are already applied.
		s.ResumeOffset, s.Position = page.ResumeOffset, cmp.Or(s.Position, page.Position)
		if page.ResumeOffset >= page.StreamEndOffset {
			return s, nil
		}
	}
}

func (a Aggregate[S, E]) apply(s *Snapshot[S], events []Event) error {
	erased := slices.ContainsFunc(events, func(event Event) bool { return isTombstone(event.Type()) })
	if !a.SkipRemoved && (erased || s.Subject != "" && hasSequenceGap(events, s.EventCount)) {
		return failed(ErrRemoved, "events of this aggregate in stream %s were erased; "+
			"set SkipRemoved to load the remaining events",
			cmp.Or(s.StreamName, strconv.FormatUint(uint64(s.Stream), 10)))
	}
	for _, event := range events {
		value, ok, err := a.Codec.decode(event, s.Stream)
		if err != nil {
			return err
		}
		s.LastOffset, s.LastTimestampNS = event.Offset, event.Timestamp.UnixNano()
		if ok {
			s.State = a.Evolve(s.State, value)
		}
	}
	s.EventCount += uint64(len(events))
	return nil
}

// hasSequenceGap detects a subject's erased events, which a subject filter does not return.
func hasSequenceGap(events []Event, earlier uint64) bool {
	for i, event := range slices.Backward(events) {
		metadata, _ := event.MetadataMap()
		number, _ := metadata[sequenceField].(json.Number)
		if sequence, err := strconv.ParseUint(string(number), 10, 64); err == nil {
			return sequence > earlier+uint64(i)
		}
	}
	return false
}

// commit changes the snapshot only if the append succeeds.
func (a Aggregate[S, E]) commit(
	ctx context.Context, client *Client, s *Snapshot[S], values []E,
) (err error) {
	if len(values) == 0 {
		return nil
	}
	events, decoded := make([]NewEvent, len(values)), make([]E, len(values))
	for i, value := range values {
		if events[i], decoded[i], err = a.Codec.roundTrip(value); err != nil {
			return err
		}
	}
	unchanged := ExpectedOffset(s.ResumeOffset)
	if s.Subject != "" {
		unchanged = Conditions(SubjectCondition{Subject: s.Subject, SinceOffset: s.ResumeOffset})
		for i := range events {
			events[i].Subject = s.Subject
			events[i].Metadata = fmt.Sprintf("{%q:%d}", sequenceField, s.EventCount+uint64(i))
		}
	}
	options := []AppendOption{unchanged, ReadPosition(uint64(s.Position))}
	if a.creates(s) {
		options = append(options, CreateStream(*a.CreateStream))
	}
	packed, err := packEvents(events)
	if err != nil {
		return err
	}
	result, err := client.append(ctx, s.stream(), packed, options)
	if err != nil {
		return err
	}
	for _, value := range decoded {
		s.State = a.Evolve(s.State, value)
	}
	s.ResumeOffset = result.FirstOffset + Offset(len(events))
	s.LastOffset, s.LastTimestampNS = s.ResumeOffset-1, result.Timestamp.UnixNano()
	s.EventCount += uint64(len(events))
	return nil
}
