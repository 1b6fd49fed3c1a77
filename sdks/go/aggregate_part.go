package kimberlite

import (
	"context"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// AnyPart is an [AggregatePart] or [AppendOnlyPart] of any state and event type.
type AnyPart interface {
	// inner returns nil for a nil pointer.
	inner() commandPart
}

// AggregatePart is one of the aggregates of [ExecuteAll]. It takes part in only one command.
type AggregatePart[S, E any] struct {
	partProgress
	aggregate Aggregate[S, E]
	id        AggregateID
	saved     *Snapshot[S]
	state     S
	// stored is a state that reflects only stored events, and that Evolve never gets. It is nil
	// unless the caller's snapshot or a copy provides one.
	stored *S
	// hasNewEvents is true while the state reflects events that have not committed.
	hasNewEvents bool
	decision     []E
}

// Part selects a stream or subject for [ExecuteAll]. Unless saved is nil, it starts from that
// snapshot.
func (a Aggregate[S, E]) Part(id AggregateID, saved *Snapshot[S]) *AggregatePart[S, E] {
	return &AggregatePart[S, E]{aggregate: a, id: id, saved: saved}
}

// ExpectedVersion makes the command return [ErrOffsetMismatch] unless this part still has that
// [Snapshot.Version]. It returns the part.
func (p *AggregatePart[S, E]) ExpectedVersion(version uint64) *AggregatePart[S, E] {
	p.numbers.Flags |= native.PartExpectVersion
	p.numbers.ExpectedVersion = version
	return p
}

// State returns the state to decide on. The decision must not modify it.
func (p *AggregatePart[S, E]) State() S { return p.state }

// Emit adds events to the decision. The state includes them only after the decision.
//
// If the part is not in the list of the running [ExecuteAll], Emit ends the decision, and the
// command returns [ErrInvalidArgument]. Outside any decision, it panics with that error.
func (p *AggregatePart[S, E]) Emit(events ...E) {
	if p.stage != partDeciding {
		panic(strayEmit{failed(ErrInvalidArgument,
			"Emit was called on a part that is not in the command's list, or outside its decision")})
	}
	p.decision = append(p.decision, events...)
}

// Snapshot returns the state after the command, and false unless the command has succeeded.
func (p *AggregatePart[S, E]) Snapshot() (Snapshot[S], bool) {
	if p.stage != partComplete {
		return Snapshot[S]{}, false
	}
	n := &p.numbers
	return Snapshot[S]{
		State: p.state, Stream: p.id.stream, StreamName: p.id.name, Subject: p.id.subject,
		ResumeOffset: Offset(n.ResumeOffset), Position: Position(n.Position),
		EventCount: n.EventCount, LastOffset: Offset(n.LastOffset),
		LastTimestampNS: int64(n.LastTimestampNS),
		HistoryVersion:  n.Version, Whole: p.has(native.PartWhole),
	}, true
}

// AppendOnlyPart is a part of [ExecuteAll] that has no state.
type AppendOnlyPart[S, E any] struct{ part *AggregatePart[S, E] }

// AppendOnly selects a stream or subject that [ExecuteAll] appends to without loading it, such as a
// fee account. It never conflicts, and cannot get a summary. It also gets the events if it was
// closed or erased.
func (a Aggregate[S, E]) AppendOnly(id AggregateID) *AppendOnlyPart[S, E] {
	part := a.Part(id, nil)
	part.numbers.Flags = native.PartAppendOnly
	return &AppendOnlyPart[S, E]{part}
}

// Emit adds events to the decision, as [AggregatePart.Emit] does.
func (p *AppendOnlyPart[S, E]) Emit(events ...E) { p.part.Emit(events...) }

func (p *AppendOnlyPart[S, E]) inner() commandPart {
	if p == nil {
		return nil
	}
	return p.part.inner()
}

func (p *AggregatePart[S, E]) inner() commandPart {
	if p == nil {
		return nil
	}
	return p
}

// load runs a command that only loads this part. asOfFlag is 0 for the present.
func (p *AggregatePart[S, E]) load(
	ctx context.Context, client *Client, asOfFlag uint32, asOf uint64,
) (Snapshot[S], error) {
	command := newCommand(CommandParams{}, []commandPart{p})
	command.numbers.Flags |= native.CommandLoadOnly | asOfFlag
	command.numbers.AsOf = asOf
	err := command.run(ctx, client, nil)
	snapshot, _ := p.Snapshot()
	return snapshot, err
}

func (p *AggregatePart[S, E]) start(text *commandText) error {
	if p.stage != partUnused {
		return failed(ErrInvalidArgument, "a part has been used; call Part for each command")
	}
	a := &p.aggregate
	if err := a.validate(p.id, p.saved); err != nil {
		return err
	}
	p.stage = partRunning
	n := &p.numbers
	n.Size = uint32(unsafe.Sizeof(*n))
	n.StreamID = uint64(p.id.stream)
	n.StreamNameLen = text.add(p.id.name)
	n.SubjectLen = text.add(p.id.subject)
	if a.SummaryType != "" {
		n.SummaryTypesLen = text.add(a.SummaryType + "\x00")
	}
	for _, name := range a.OldSummaryTypes {
		n.SummaryTypesLen += text.add(name + "\x00")
	}
	n.MaxAttempts = uint64(a.MaxAttempts)
	if p.id.hasSubject {
		n.Flags |= native.PartHasSubject
	}
	if a.SkipRemoved {
		n.Flags |= native.PartSkipRemoved
	}
	if a.CreateStream != nil {
		n.Flags |= native.PartCreateStream
		n.CreateStream = uint64(*a.CreateStream)
	}
	if p.saved != nil {
		p.resume(p.saved)
	} else {
		p.reset()
	}
	return nil
}

func (p *AggregatePart[S, E]) reset() {
	p.state = *new(S)
	if p.aggregate.Initial != nil {
		p.state = p.aggregate.Initial()
	}
}

func (p *AggregatePart[S, E]) resume(saved *Snapshot[S]) {
	p.stored = &saved.State
	p.state = p.aggregate.Copy(saved.State)
	n := &p.numbers
	n.ResumeOffset = uint64(saved.ResumeOffset)
	n.Position = uint64(saved.Position)
	n.EventCount = saved.EventCount
	n.LastOffset = uint64(saved.LastOffset)
	n.LastTimestampNS = uint64(saved.LastTimestampNS)
	n.Version = saved.HistoryVersion
	if saved.Whole {
		n.Flags |= native.PartWhole
	}
}

func (p *AggregatePart[S, E]) applyStep(events []Event, committed bool) error {
	a := &p.aggregate
	if p.hasNewEvents && !committed && p.stored != nil {
		p.state = a.Copy(*p.stored)
	}
	p.hasNewEvents = false
	p.decision = nil
	if p.has(native.PartReset) || len(events) > 0 {
		p.stored = nil
	}
	if p.has(native.PartReset) {
		p.reset()
	}
	for _, event := range events {
		value, ok, err := a.Codec.decode(event, p.id.stream)
		if err != nil {
			return err
		}
		if ok {
			p.state = a.Evolve(p.state, value)
		}
	}
	return nil
}

func (p *AggregatePart[S, E]) applyDecision() (events []NewEvent, err error) {
	a := &p.aggregate
	events = make([]NewEvent, len(p.decision))
	decoded := make([]E, len(p.decision))
	for i, value := range p.decision {
		if events[i], decoded[i], err = a.Codec.roundTrip(value); err != nil {
			return nil, err
		}
	}
	if len(events) == 0 || p.has(native.PartAppendOnly) {
		return events, nil
	}
	if a.Copy == nil {
		p.numbers.Flags |= native.PartModified
	} else if p.stored == nil {
		p.stored = Ptr(a.Copy(p.state))
	}
	p.hasNewEvents = true
	for _, value := range decoded {
		p.state = a.Evolve(p.state, value)
	}
	return events, nil
}
