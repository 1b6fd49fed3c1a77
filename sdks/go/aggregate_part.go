package kimberlite

import (
	"context"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// AggregatePart is one of the aggregates of [ExecuteAll]. It takes part in only one command.
type AggregatePart[S, E any] struct {
	partProgress
	aggregate Aggregate[S, E]
	saved     *Snapshot[S]
	state     S
	// before is the state without the events that are being appended, if it can be copied.
	before   *S
	decision []E
}

// partProgress is what a part has besides its state.
type partProgress struct {
	id                AggregateID
	createStream      *DataClass
	params            CommandParams
	settings          appendSettings
	progress          native.Aggregate
	events            []NewEvent
	started, complete bool
}

func (p *partProgress) common() *partProgress { return p }

func (p *partProgress) has(flag uint32) bool { return p.progress.Flags&flag != 0 }

// Part selects a stream or subject for [ExecuteAll]. Unless saved is nil, it starts from that
// snapshot.
func (a Aggregate[S, E]) Part(id AggregateID, saved *Snapshot[S]) *AggregatePart[S, E] {
	common := partProgress{id: id, createStream: a.CreateStream}
	return &AggregatePart[S, E]{partProgress: common, aggregate: a, saved: saved}
}

// State returns the state to decide on. The decision must not modify it.
func (p *AggregatePart[S, E]) State() S { return p.state }

// Emit adds events to the decision. The state includes them only after the decision.
func (p *AggregatePart[S, E]) Emit(events ...E) { p.decision = append(p.decision, events...) }

// Snapshot returns the state after the command, and false unless the command has succeeded.
func (p *AggregatePart[S, E]) Snapshot() (Snapshot[S], bool) {
	if !p.complete {
		return Snapshot[S]{}, false
	}
	return p.snapshot(), true
}

func (p *AggregatePart[S, E]) snapshot() Snapshot[S] {
	n := p.progress
	return Snapshot[S]{
		State: p.state, Stream: p.id.stream, StreamName: p.id.name, Subject: p.id.subject,
		ResumeOffset: Offset(n.ResumeOffset), Position: Position(n.Position),
		EventCount: n.EventCount, LastOffset: Offset(n.LastOffset),
		LastTimestampNS: int64(n.LastTimestampNS),
	}
}

func (p *AggregatePart[S, E]) start(params CommandParams) error {
	if p == nil || p.started {
		return failed(ErrInvalidArgument, "a part is nil, or has been used; call Part for each command")
	}
	a, saved, n := p.aggregate, p.saved, &p.progress
	if err := a.validate(p.id, saved); err != nil {
		return err
	}
	p.started, p.params, n.MaxAttempts = true, params, uint64(a.MaxAttempts)
	if a.SkipRemoved {
		n.Flags = native.AggregateSkipRemoved
	}
	if saved != nil {
		p.state, n.EventCount = a.Copy(saved.State), saved.EventCount
		n.ResumeOffset, n.Position = uint64(saved.ResumeOffset), uint64(saved.Position)
		n.LastOffset, n.LastTimestampNS = uint64(saved.LastOffset), uint64(saved.LastTimestampNS)
	}
	p.settings.requestId, p.settings.summaryType = params.RequestID, a.SummaryType
	if a.CreateStream != nil {
		p.settings.set(CreateStream(*a.CreateStream))
	}
	if params.ExpectedVersion != nil {
		p.settings.native.Flags |= native.AppendExpectOffset
		p.settings.native.ExpectedOffset = *params.ExpectedVersion
	}
	return nil
}

// load reads until the state is ready for a decision, as of a position unless that is 0.
func (p *AggregatePart[S, E]) load(ctx context.Context, client *Client, position Position) error {
	a := &p.aggregate
	p.settings.native.ReadPosition, p.decision = uint64(position), nil
	for {
		page, err := client.aggregateStep(ctx, p.id, p.settings, &p.progress, nil)
		if err != nil {
			return err
		}
		if p.has(native.AggregateReset) {
			if p.state = *new(S); a.Initial != nil {
				p.state = a.Initial()
			}
		}
		for _, event := range page.Events() {
			if value, ok, err := a.Codec.decode(event, p.id.stream); err != nil {
				return err
			} else if ok {
				p.state = a.Evolve(p.state, value)
			}
		}
		if p.has(native.AggregateDecide) {
			return nil
		}
	}
}

// applyDecision applies the emitted events to the state, and prepares their append.
func (p *AggregatePart[S, E]) applyDecision() (err error) {
	if len(p.decision) == 0 {
		return nil
	}
	a, decoded := &p.aggregate, make([]E, len(p.decision))
	p.events = make([]NewEvent, len(p.decision))
	for i, value := range p.decision {
		if p.events[i], decoded[i], err = a.Codec.roundTrip(value); err != nil {
			return err
		}
		p.events[i].Metadata = p.params.Metadata
	}
	if a.Copy != nil {
		p.before = Ptr(a.Copy(p.state))
	} else {
		p.progress.Flags |= native.AggregateModified
	}
	for _, value := range decoded {
		p.state = a.Evolve(p.state, value)
	}
	return nil
}

// settle follows a write, which has updated the progress.
func (p *AggregatePart[S, E]) settle() {
	if p.before != nil && !p.has(native.AggregateCommitted) {
		p.state = *p.before
	}
	p.before, p.events = nil, nil
}

// run takes the steps of a command on this part alone.
func (p *AggregatePart[S, E]) run(
	ctx context.Context, client *Client, decide func(S) ([]E, error),
) (err error) {
	for !p.has(native.AggregateCommitted) {
		if err = p.load(ctx, client, 0); err != nil || p.has(native.AggregateRepeated) {
			return err
		}
		if p.decision, err = decide(p.state); err != nil || len(p.decision) == 0 {
			return err
		}
		if err = p.applyDecision(); err != nil {
			return err
		}
		if _, err = client.aggregateStep(ctx, p.id, p.settings, &p.progress, p.events); err != nil {
			return err
		}
		p.settle()
	}
	return nil
}
