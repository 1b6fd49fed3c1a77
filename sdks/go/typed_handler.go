package kimberlite

import (
	"context"
	"maps"
	"reflect"
	"slices"
)

// Handler adapts a function of decoded values for [Client.Consume]. Ignored events are skipped, and
// an event that cannot be decoded is a failure.
//
// If the result is passed to Consume itself, a filter by type also selects the old events that
// upcasters convert to those types. Add middleware to the function, or else list the old types.
func (c *EventCodec[E]) Handler(handle func(context.Context, E, Event) error) Handler {
	if c == nil || handle == nil {
		return nil
	}
	return c.typed(func(ctx context.Context, batch []Decoded[E]) error {
		return handle(ctx, batch[0].Value, batch[0].Event)
	}).handle
}

// Decoded is an event of a batch, with its value.
type Decoded[E any] struct {
	_ keyed
	// Value is the decoded data.
	Value E
	// Event is the stored event.
	Event Event
}

// BatchHandler is [EventCodec.Handler] for [Client.ConsumeBatches]. The function is not called if
// all events of a batch are ignored.
func (c *EventCodec[E]) BatchHandler(
	handle func(context.Context, []Decoded[E]) error,
) BatchHandler {
	if c == nil || handle == nil {
		return nil
	}
	return c.typed(handle).handleBatch
}

func (c *EventCodec[E]) typed(handle func(context.Context, []Decoded[E]) error) *typedHandler {
	old := slices.DeleteFunc(slices.Sorted(maps.Keys(c.decoders)), func(name string) bool {
		return c.decoders[name].convert == nil
	})
	return &typedHandler{old, func(ctx context.Context, events []Event, types []string) error {
		batch := make([]Decoded[E], 0, len(events))
		for _, event := range events {
			if value, ok, err := c.Decode(event); err != nil {
				return err
			} else if ok && c.isSelected(types, value, event) {
				batch = append(batch, Decoded[E]{Value: value, Event: event})
			}
		}
		if len(batch) == 0 {
			return nil
		}
		return handle(ctx, batch)
	}}
}

// isSelected says whether an event has one of the types, before or after its conversion.
func (c *EventCodec[E]) isSelected(types []string, value E, event Event) bool {
	if len(types) == 0 || slices.Contains(types, event.Type()) {
		return true
	}
	current, isRegistered := c.names[reflect.TypeOf(value)]
	return !isRegistered || slices.Contains(types, current)
}

// typedHandler is the receiver of a codec's handlers.
type typedHandler struct {
	// oldTypes are the types that have upcasters.
	oldTypes []string
	// run handles the events that have or convert to one of the types; with no types, all events.
	run func(ctx context.Context, events []Event, types []string) error
}

// receiverQuery is a context that makes a codec's handler return its receiver instead of running.
type receiverQuery struct {
	context.Context
	receiver *typedHandler
}

func (t *typedHandler) handle(ctx context.Context, event Event) error {
	return t.handleBatch(ctx, []Event{event})
}

func (t *typedHandler) handleBatch(ctx context.Context, events []Event) error {
	if query, ok := ctx.(*receiverQuery); ok {
		query.receiver = t
		return nil
	}
	return t.run(ctx, events, nil)
}

// selecting adds all old types to a filter by type, because only an upcaster's result shows which
// type it converts to. The handler skips the events that convert to another type.
func (t *typedHandler) selecting(filter *Filter) (*Filter, BatchHandler) {
	if filter == nil || len(filter.Types.values) == 0 {
		return filter, t.handleBatch
	}
	types := filter.Types.values
	withOldTypes := slices.Sorted(slices.Values(slices.Concat(types, t.oldTypes)))
	wider := *filter
	wider.Types = Only(slices.Compact(withOldTypes)...)
	return &wider, func(ctx context.Context, events []Event) error {
		return t.run(ctx, events, types)
	}
}

// typedOf returns the receiver of a codec's handler, and nil for any other. A Handler is a function,
// so only its code tells which it is.
func typedOf(handler Handler) *typedHandler {
	query := receiverQuery{Context: context.Background()}
	if hasSameCode(handler, new(typedHandler).handle) {
		_ = handler(&query, Event{})
	}
	return query.receiver
}

func typedOfBatch(handler BatchHandler) *typedHandler {
	query := receiverQuery{Context: context.Background()}
	if hasSameCode(handler, new(typedHandler).handleBatch) {
		_ = handler(&query, nil)
	}
	return query.receiver
}

func hasSameCode(function, other any) bool {
	return reflect.ValueOf(function).Pointer() == reflect.ValueOf(other).Pointer()
}
