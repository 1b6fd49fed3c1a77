package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	kimberlite "github.com/kimberlitedb/kimberlite-go"
)

const (
	filterKeys = "with_types with_subjects"
	followKeys = filterKeys + subscribeOptionKeys +
		"subscription prefix data_classes from_position from_now"
	transactKeys = "streams! counts! events! offsets types subjects unchanged_streams " +
		"unchanged_offsets producer_id sequence event_ids condition_streams" + writeKeys
)

// filter returns a step's filter; nil if it has none.
func (a arguments) filter() *kimberlite.Filter {
	if a["with_types"] == nil && a["with_subjects"] == nil {
		return nil
	}
	return &kimberlite.Filter{Types: a.texts("with_types"), Subjects: a.texts("with_subjects")}
}

// writeOptions returns the options that appends and transactions share.
func (r *run) writeOptions(args arguments) (options []kimberlite.AppendOption, err error) {
	if options, err = args.appendOptions(); err != nil {
		return nil, err
	}
	if args["producer_id"] != nil {
		options = append(options, kimberlite.Key(args.key()))
	}
	for i, subject := range args.texts("condition_subjects") {
		part := args.element(i)
		condition := kimberlite.SubjectCondition{
			Subject: subject, SinceOffset: kimberlite.Offset(part.number("condition_offsets", 0)),
		}
		if stream := part["condition_streams"]; stream != nil {
			if condition.Stream, err = r.streamOf(stream); err != nil {
				return nil, err
			}
		}
		options = append(options, kimberlite.Conditions(condition))
	}
	return options, nil
}

func actingFor(
	r *run, _ context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	acting, err := client.ActingFor(args.text("user", ""), args.text("purpose", ""))
	if err == nil {
		r.clients[args.text("as", "")] = acting
	}
	return result{}, err
}

func (r *run) steps(args arguments) ([]kimberlite.Step, error) {
	data, err := args.data("events")
	if err != nil {
		return nil, err
	}
	var steps []kimberlite.Step
	full, start := withAttributes(data, args), 0
	for i := range args.list("streams") {
		part := args.element(i)
		stream, err := r.streamOf(part["streams"])
		if err != nil {
			return nil, err
		}
		var options []kimberlite.AppendOption
		if part["offsets"] != nil {
			expected := kimberlite.Offset(part.number("offsets", 0))
			options = append(options, kimberlite.ExpectedOffset(expected))
		}
		end := start + int(part.number("counts", 0))
		if full == nil {
			steps = append(steps, kimberlite.AppendTo(stream, data[start:end], options...))
		} else {
			steps = append(steps, kimberlite.AppendEventsTo(stream, full[start:end], options...))
		}
		start = end
	}
	for i := range args.list("unchanged_streams") {
		part := args.element(i)
		stream, err := r.streamOf(part["unchanged_streams"])
		if err != nil {
			return nil, err
		}
		offset := kimberlite.Offset(part.number("unchanged_offsets", 0))
		// Conditions come first here, which the SDK has to sort for the library.
		steps = slices.Insert(steps, i, kimberlite.Unchanged(stream, offset))
	}
	return steps, nil
}

func transact(
	r *run, ctx context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	steps, err := r.steps(args)
	if err != nil {
		return nil, err
	}
	options, err := r.writeOptions(args)
	if err != nil {
		return nil, err
	}
	var repeat kimberlite.Repeat
	options = append(options, kimberlite.ReportRepeat(&repeat))
	done, err := client.TransactWith(ctx, steps, options...)
	offsets := []any{}
	for _, offset := range done.FirstOffsets {
		offsets = append(offsets, number(offset))
	}
	return result{
		"repeated":      repeat == kimberlite.RepeatYes,
		"first_offsets": offsets,
		"timestamp_ns":  nanoseconds(done.Timestamp),
		"position":      number(done.Position),
	}, err
}

func readFiltered(
	r *run, ctx context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	stream, err := r.stream(args)
	if err != nil {
		return nil, err
	}
	params := args.readParams("max_events")
	params.Filter = cmp.Or(params.Filter, &kimberlite.Filter{})
	page, err := client.ReadWith(ctx, stream, params)
	return pageResult(page), err
}

func (r *run) followOptions(args arguments) (options kimberlite.SubscribeParams, err error) {
	args.addSubscribeOptions(&options)
	options.Prefix, options.Filter = args.text("prefix", ""), args.filter()
	for _, name := range args.texts("data_classes") {
		class, err := dataClass(name)
		if err != nil {
			return options, err
		}
		options.DataClasses = append(options.DataClasses, class)
	}
	options.From.Position = kimberlite.Position(args.number("from_position", 0))
	options.From.Offset = kimberlite.Offset(args.number("from_offset", 0))
	if args["from_stream"] != nil {
		options.From.StreamID, err = r.streamOf(args["from_stream"])
	}
	if args["from_now"] == true {
		options.From = kimberlite.FromNow()
	}
	return options, err
}

func follow(
	r *run, ctx context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	options, err := r.followOptions(args)
	if err != nil {
		return nil, err
	}
	follower, err := client.FollowWith(ctx, options)
	if err == nil {
		r.subscriptions[args.text("subscription", "sub")] = follower
	}
	return result{}, err
}

func reader(
	r *run, ctx context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	options, err := r.followOptions(args)
	if err != nil {
		return nil, err
	}
	opened, err := client.ReaderWith(ctx, args.text("name", ""), options)
	if err == nil {
		r.subscriptions[args.text("subscription", "sub")] = opened.Subscription
	}
	return result{}, err
}

func place(r *run, _ context.Context, _ *kimberlite.Client, args arguments) (result, error) {
	at := r.subscriptions[args.text("subscription", "sub")].Place()
	return result{
		"position": number(at.Position), "stream_id": number(at.StreamID),
		"next_offset": number(at.Offset),
	}, nil
}

func commit(r *run, ctx context.Context, _ *kimberlite.Client, args arguments) (result, error) {
	name, index := args.text("subscription", "sub"), args.number("event", 0)
	if index >= uint64(len(r.lastEvents[name])) {
		return nil, fmt.Errorf("there is no event %d", index)
	}
	named := kimberlite.NamedReader{Subscription: r.subscriptions[name]}
	return result{}, named.Commit(ctx, r.lastEvents[name][index])
}

// addSources adds a list for each field of the events' sources to a result.
func addSources(to result, events []kimberlite.Event) {
	streams, positions, writers, people, purposes := []any{}, []any{}, []any{}, []any{}, []any{}
	for _, event := range events {
		streams = append(streams, optional(event.Stream()))
		positions = append(positions, number(event.Position()))
		writers = append(writers, optional(event.WrittenBy()))
		people = append(people, optional(event.ActingFor()))
		purposes = append(purposes, optional(event.Purpose()))
	}
	to["streams"], to["positions"], to["written_by"] = streams, positions, writers
	to["acting_for"], to["purposes"] = people, purposes
}
