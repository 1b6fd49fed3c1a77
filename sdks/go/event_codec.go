package kimberlite

import (
	"errors"
	"reflect"

	"github.com/kimberlitedb/kimberlite-go/internal/strictjson"
)

// EventTypes lists the event types of an [EventCodec]. E is an interface that all of their structs
// implement, or any.
type EventTypes[E any] struct {
	_ keyed
	// Types has a value of each event type's struct, such as {"deposited": Deposited{}}.
	Types map[string]E
	// Upcasters convert event types that are no longer written.
	Upcasters map[string]Upcaster[E]
	// Ignore lists the event types that decode to no value.
	Ignore []string
	// IgnoreUnknown makes all unlisted types decode to no value, instead of an error.
	IgnoreUnknown bool
}

// Upcaster converts an old event type. Create one with [Upcast].
type Upcaster[E any] struct {
	from    reflect.Type
	convert func(any) (E, error)
}

// Upcast decodes events as the struct Old, and converts them to a current event.
func Upcast[Old, E any](convert func(Old) (E, error)) Upcaster[E] {
	if convert == nil {
		return Upcaster[E]{}
	}
	return Upcaster[E]{reflect.TypeFor[Old](), func(old any) (E, error) {
		return convert(old.(Old))
	}}
}

// EventCodec converts between structs and events with JSON data. It is safe for concurrent use.
//
// It uses encoding/json and its tags, but a field is required unless it is a pointer or an
// interface, or is tagged omitempty or omitzero. A field without a key of its own name takes the
// key that differs only in case, "_" and "-", so RoomNumber reads another SDK's room_number. A
// [time.Duration] is written in nanoseconds, and is also read from ISO 8601 and .NET's format. If
// an event's struct has the method Validate() error, both encoding and decoding call it.
//
// A type with its own UnmarshalJSON also gets keys in the spelling that it reads. The codec finds
// that spelling by calling the method with single keys, so it must have no side effects. A method
// that rejects those calls before it looks at the key, or keeps every key, gets the stored keys.
//
// Encoding compares every field that is not tagged json:"-" with its decoded value, including the
// unexported fields of types that encode themselves. Nil and empty slices and maps are equal, and
// so are times with the same instant and offset. A field of type any can hold built-in numbers,
// strings and booleans, and lists and maps of them. Its numbers decode to [encoding/json.Number].
type EventCodec[E any] struct {
	names         map[reflect.Type]string
	decoders      map[string]eventDecoder[E]
	ignoreUnknown bool
}

// eventDecoder is the zero value for an ignored type.
type eventDecoder[E any] struct {
	shape   *strictjson.Shape
	convert func(any) (E, error)
}

// NewEventCodec creates a codec. It returns [ErrInvalidArgument] if a type is listed twice, or if a
// struct has fields that JSON would lose.
func NewEventCodec[E any](types EventTypes[E]) (*EventCodec[E], error) {
	c := &EventCodec[E]{map[reflect.Type]string{}, map[string]eventDecoder[E]{}, types.IgnoreUnknown}
	var errs []error
	for name, value := range types.Types {
		goType := reflect.TypeOf(value)
		if _, taken := c.names[goType]; taken {
			return nil, failed(ErrInvalidArgument, "%v has two event types; use an upcaster", goType)
		}
		c.names[goType] = name
		errs = append(errs, c.addStruct(name, goType, nil))
	}
	for name, upcaster := range types.Upcasters {
		errs = append(errs, c.addStruct(name, upcaster.from, upcaster.convert))
	}
	for _, name := range types.Ignore {
		errs = append(errs, c.add(name, eventDecoder[E]{}))
	}
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *EventCodec[E]) addStruct(name string, from reflect.Type, to func(any) (E, error)) error {
	if from == nil {
		return failed(ErrInvalidArgument, "the value or upcaster of the event type %q is nil", name)
	}
	shape, err := strictjson.ShapeOf(from)
	if err != nil {
		return failed(ErrInvalidArgument, "%v", err)
	}
	return c.add(name, eventDecoder[E]{shape, to})
}

func (c *EventCodec[E]) add(name string, decoder eventDecoder[E]) error {
	if _, taken := c.decoders[name]; taken || name == "" || isTombstone(name) {
		return failed(ErrInvalidArgument, "the event type %q is empty, reserved or repeated", name)
	}
	c.decoders[name] = decoder
	return nil
}

func isTombstone(eventType string) bool {
	return eventType == SystemEventTypeErased || eventType == SystemEventTypePlaceholder
}

// Encode returns an event with the value's type and JSON. It returns [ErrInvalidArgument] for an
// unregistered struct, or a value that would not decode to an equal one; the error names the field.
func (c *EventCodec[E]) Encode(value E) (NewEvent, error) {
	event, _, err := c.roundTrip(value)
	return event, err
}

// roundTrip also returns the value that readers of the event will get.
func (c *EventCodec[E]) roundTrip(value E) (event NewEvent, decoded E, err error) {
	name, registered := c.names[reflect.TypeOf(value)]
	if !registered {
		return event, decoded, failed(ErrInvalidArgument, "%T is not in the codec's Types", value)
	}
	data, err := c.decoders[name].shape.Encode(value)
	if err == nil {
		decoded, err = c.convert(c.decoders[name], data)
	}
	if err == nil {
		err = strictjson.Compare(value, decoded)
	}
	if err != nil {
		return event, decoded, failed(ErrInvalidArgument, "%T cannot be encoded: %v", value, err)
	}
	return NewEvent{Data: data, Type: name}, decoded, nil
}

// Decode returns an event's value; ok is false for an ignored or erased event. Its error is an
// [EventDecodeError].
func (c *EventCodec[E]) Decode(event Event) (value E, ok bool, err error) {
	var stream StreamID
	if source := event.attributes().Source; source != nil {
		stream = source.StreamID
	}
	return c.decode(event, stream)
}

func (c *EventCodec[E]) decode(event Event, stream StreamID) (value E, ok bool, err error) {
	decoder, known := c.decoders[event.Type()]
	if !known && !c.ignoreUnknown && !isTombstone(event.Type()) {
		return value, false, undecodable(ErrorReasonUnknownType, event, stream,
			"the type is unknown; add it to Types, Upcasters or Ignore")
	}
	if decoder.shape == nil {
		return value, false, nil
	}
	if value, err = c.convert(decoder, event.Data); err != nil {
		return value, false, undecodable(ErrorReasonInvalidData, event, stream, err.Error())
	}
	return value, true, nil
}

func (c *EventCodec[E]) convert(decoder eventDecoder[E], data []byte) (none E, err error) {
	decoded, err := decoder.shape.Decode(data)
	if err != nil {
		return none, err
	}
	if decoder.convert == nil {
		return decoded.(E), nil
	}
	value, err := decoder.convert(decoded)
	if _, registered := c.names[reflect.TypeOf(value)]; err != nil || !registered {
		return none, errors.New("its upcaster failed, or returned an unregistered struct")
	}
	return value, nil
}

// EventDecodeError reports an event that cannot be decoded. It matches [ErrInvalidArgument], and
// omits the parser's error, which can contain event data.
type EventDecodeError struct {
	// Reason says why.
	Reason ErrorReason
	// Stream is the event's stream; 0 if it is not known.
	Stream StreamID
	// Offset is the event's offset.
	Offset Offset
	// EventType is the event's type; empty if it has none.
	EventType string

	problem string
}

func undecodable(reason ErrorReason, event Event, stream StreamID, problem string) error {
	return &EventDecodeError{reason, stream, event.Offset, event.Type(), problem}
}

// Error names the event and the problem.
func (e *EventDecodeError) Error() string { return e.Unwrap().Error() }

// Unwrap returns an [Error] with the code [ErrInvalidArgument].
func (e *EventDecodeError) Unwrap() error {
	err := failed(ErrInvalidArgument, "the event of type %q at offset %d cannot be decoded: %s",
		e.EventType, e.Offset, e.problem)
	err.Reason = e.Reason
	return err
}
