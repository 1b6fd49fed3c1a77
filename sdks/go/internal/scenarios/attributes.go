package main

import (
	"context"
	"time"

	kimberlite "github.com/kimberlitedb/kimberlite-go"
)

// withAttributes returns the events of an append with their attributes; nil if the step has none.
func withAttributes(data [][]byte, args arguments) []kimberlite.NewEvent {
	events, found := make([]kimberlite.NewEvent, len(data)), false
	value := func(name string, index int) any {
		if list, _ := args[name].([]any); index < len(list) {
			found = true
			return list[index]
		}
		return nil
	}
	for i := range events {
		event := &events[i]
		event.Data = data[i]
		event.Type, _ = value("types", i).(string)
		event.Subject, _ = value("subjects", i).(string)
		event.EventID, _ = value("event_ids", i).(string)
		event.Metadata, _ = value("metadata", i).(string)
		if ns, ok := value("times", i).(integer); ok {
			event.Time = time.Unix(0, ns.big().Int64())
		}
	}
	if !found {
		return nil
	}
	return events
}

// optional returns nil for an empty text.
func optional(text string) any {
	if text == "" {
		return nil
	}
	return text
}

// addAttributes adds a list for each attribute to a result, with nil where an event lacks it.
func addAttributes(to result, events []kimberlite.Event) {
	types, subjects, ids, times, metadata := []any{}, []any{}, []any{}, []any{}, []any{}
	for _, event := range events {
		types = append(types, optional(event.Type()))
		subjects = append(subjects, optional(event.Subject()))
		ids = append(ids, optional(event.EventID()))
		metadata = append(metadata, optional(event.Metadata()))
		var ns any
		if !event.Time().IsZero() {
			ns = number(event.Time().UnixNano())
		}
		times = append(times, ns)
	}
	to["types"], to["subjects"], to["event_ids"] = types, subjects, ids
	to["times"], to["metadata"] = times, metadata
}

func fromCloudEvents(
	_ *run, _ context.Context, _ *kimberlite.Client, args arguments,
) (result, error) {
	parsed, err := kimberlite.FromCloudEvents([]byte(args.text("json", "")))
	events := make([]kimberlite.Event, len(parsed))
	for i, e := range parsed {
		attributes := &kimberlite.Attributes{
			Type: e.Type, Subject: e.Subject, EventID: e.EventID, Time: e.Time, Metadata: e.Metadata,
		}
		offset := kimberlite.Offset(i)
		events[i] = kimberlite.Event{Offset: offset, Data: e.Data, Attributes: attributes}
	}
	return eventsResult(events), err
}

func toCloudEvents(
	r *run, ctx context.Context, client *kimberlite.Client, args arguments,
) (result, error) {
	stream, err := r.stream(args)
	if err != nil {
		return nil, err
	}
	events, err := client.Read(ctx, stream, kimberlite.ReadOptions{})
	lines := []any{}
	for _, event := range events {
		line, err := kimberlite.ToCloudEvent(event, args.text("source", ""))
		if err != nil {
			return nil, err
		}
		lines = append(lines, string(line))
	}
	return result{"lines": lines}, err
}
