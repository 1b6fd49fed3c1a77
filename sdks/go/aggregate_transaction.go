package kimberlite

import (
	"context"
	"slices"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// AnyPart is an [AggregatePart] of any state and event type.
type AnyPart interface {
	common() *partProgress
	start(CommandParams) error
	load(context.Context, *Client, Position) error
	applyDecision() error
	settle()
}

// ExecutedAll is the result of [ExecuteAll]. Each part has its own [AggregatePart.Snapshot].
type ExecutedAll struct {
	_ keyed
	// CommitPosition is the position of the command's events, for [Client.WaitForReader]. If it has
	// none, this is the position of its read.
	CommitPosition Position
	// Repeated is true if an earlier command had the request id.
	Repeated bool
}

// ExecuteAll runs one command on several aggregates. It loads the parts at one position, and calls
// decide, which reads each [AggregatePart.State] and calls [AggregatePart.Emit]. The events commit
// in one transaction unless any part has changed. Conflicts are as in [Aggregate.Execute].
func ExecuteAll(
	ctx context.Context, client *Client, parts []AnyPart, params CommandParams, decide func() error,
) (ExecutedAll, error) {
	if decide == nil || slices.Contains(parts, nil) {
		return ExecutedAll{}, failed(ErrInvalidArgument, "decide or a part is nil")
	}
	if params.ExpectedVersion != nil {
		return ExecutedAll{}, failed(ErrInvalidArgument,
			"ExpectedVersion is only for a command on one aggregate")
	}
	for _, part := range parts {
		if err := part.start(params); err != nil {
			return ExecutedAll{}, err
		}
	}
	outcome, err := runAll(ctx, client, parts, decide)
	if err != nil {
		return ExecutedAll{}, err
	}
	for _, part := range parts {
		part.common().complete = true
	}
	position := Position(outcome.progress.CommitPosition)
	return ExecutedAll{CommitPosition: position, Repeated: outcome.has(native.AggregateRepeated)}, nil
}

// runAll returns a part that knows the command's outcome.
func runAll(
	ctx context.Context, client *Client, parts []AnyPart, decide func() error,
) (*partProgress, error) {
	for {
		position, err := client.transactParts(ctx, parts)
		if err != nil {
			return nil, err
		}
		first := parts[0].common()
		if first.has(native.AggregateCommitted) {
			return first, nil
		}
		for _, part := range parts {
			if err := part.load(ctx, client, position); err != nil {
				return nil, err
			}
		}
		for _, part := range parts {
			if part.common().has(native.AggregateRepeated) {
				return part.common(), nil
			}
		}
		if err := decide(); err != nil {
			return nil, err
		}
		count := 0
		for _, part := range parts {
			if err := part.applyDecision(); err != nil {
				return nil, err
			}
			count += len(part.common().events)
		}
		if count == 0 {
			return first, nil
		}
	}
}

// transactParts commits the parts' events, and updates their progress. Without events, or after a
// conflict, it returns the position to load at.
func (c *Client) transactParts(ctx context.Context, parts []AnyPart) (Position, error) {
	var args record
	args.putNumber("", uint64(len(parts)))
	for _, part := range parts {
		part.common().put(&args)
	}
	traced := TracedCall{Operation: "transact"}
	result, err := c.invoke(ctx, traced, native.AggregateTransactCall, args, true)
	if err != nil {
		return 0, err
	}
	result.data()
	position := Position(result.number())
	for _, part := range parts {
		progress := &part.common().progress
		progress.Flags = uint32(result.number())
		for _, field := range numbersOf(progress) {
			*field = result.number()
		}
		part.settle()
	}
	return position, nil
}

// numbersOf returns the fields after the flags, in the order of the library's records.
func numbersOf(n *native.Aggregate) [8]*uint64 {
	return [8]*uint64{
		&n.MaxAttempts, &n.Conflicts, &n.ResumeOffset, &n.Position, &n.EventCount, &n.LastOffset,
		&n.LastTimestampNS, &n.CommitPosition,
	}
}

// put encodes the part as aggregate/records.rs in the client crate describes.
func (p *partProgress) put(args *record) {
	args.putNumber("", uint64(p.progress.Flags))
	for _, field := range numbersOf(&p.progress) {
		args.putNumber("", *field)
	}
	if args.putFlag("", p.id.stream == 0); p.id.stream == 0 {
		args.putText("", p.id.name)
	} else {
		args.putNumber("", uint64(p.id.stream))
	}
	if p.createStream != nil {
		args.putNumber("", uint64(*p.createStream)+1)
	} else {
		args.putNumber("", 0)
	}
	args.putFlag("", p.id.hasSubject)
	args.putText("", p.id.subject)
	args.putText("", p.params.RequestID)
	args.putNumber("", uint64(len(p.events)))
	for _, event := range p.events {
		args.putText("", event.Type)
		args.putText("", event.Metadata)
		args.putText("", string(event.Data))
	}
}
