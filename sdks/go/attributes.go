package kimberlite

import (
	"encoding/binary"
	"encoding/json"
	"math/bits"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// NewEvent is an event for [Client.AppendEvents]: its data, and any of the attributes. A zero value
// means that the event lacks the attribute. Type, Subject and EventID have up to
// [LimitAttributeBytes] each, without control characters.
type NewEvent struct {
	// Data is its bytes.
	Data []byte
	// Type is what has happened, such as "visit.created".
	Type string
	// Subject is whom or what it is about, such as "patient/7".
	Subject string
	// EventID is the writer's id for it.
	EventID string
	// Time is when it happened, in the years 1678 to 2261. It is stored to the nanosecond.
	Time time.Time
	// Metadata is the text of a JSON object, of up to [LimitMetadataBytes]. It is stored unchanged.
	Metadata string
}

// SetMetadata sets the metadata to a map, as package json writes it; a nil map removes it.
func (e *NewEvent) SetMetadata(metadata map[string]any) error {
	if metadata == nil {
		e.Metadata = ""
		return nil
	}
	text, err := json.Marshal(metadata)
	if err != nil {
		unfit := failed(ErrInvalidArgument, "metadata cannot be written as JSON: it holds NaN, "+
			"an infinity, itself, or a value such as a function")
		unfit.cause = err
		return unfit
	}
	// This comes second, because package json refuses a map that holds itself.
	if !validText(metadata) {
		return failed(ErrInvalidUTF8, "metadata holds text that is not valid UTF-8")
	}
	e.Metadata = string(text)
	return nil
}

// validText returns whether the strings in a value of JSON's own types are UTF-8. Package json
// would replace the other bytes silently.
func validText(value any) bool {
	switch value := value.(type) {
	case string:
		return utf8.ValidString(value)
	case []any:
		for _, element := range value {
			if !validText(element) {
				return false
			}
		}
	case map[string]any:
		for name, member := range value {
			if !utf8.ValidString(name) || !validText(member) {
				return false
			}
		}
	}
	return true
}

// Attributes are those of an event that was read; a zero value means that it lacks one. The texts
// of events that were read together share memory; to avoid that, copy them with strings.Clone.
type Attributes struct {
	// Type is what has happened.
	Type string
	// Subject is whom or what it is about.
	Subject string
	// EventID is the writer's id for it.
	EventID string
	// Time is when it happened, in UTC.
	Time time.Time
	// Metadata is the text of a JSON object, exactly as it was appended.
	Metadata string
	// Source is nil unless the event is from a [Filter] or a follower.
	Source *Source `json:",omitempty"`
}

var noAttributes Attributes

func (e Event) attributes() *Attributes {
	if e.Attributes == nil {
		return &noAttributes
	}
	return e.Attributes
}

// Type returns what has happened; empty if the event has no type.
func (e Event) Type() string { return e.attributes().Type }

// Subject returns whom or what the event is about; empty if it has no subject.
func (e Event) Subject() string { return e.attributes().Subject }

// EventID returns the writer's id for the event; empty if it has none.
func (e Event) EventID() string { return e.attributes().EventID }

// Time returns when the event happened, in UTC; the zero time if its writer gave none.
// [Event.Timestamp] is when it was committed.
func (e Event) Time() time.Time { return e.attributes().Time }

// Metadata returns the text of the event's JSON object; empty if it has none.
func (e Event) Metadata() string { return e.attributes().Metadata }

// MetadataMap returns the event's metadata as a new map; nil if it has none. Numbers are of the
// type json.Number, so that they keep their digits.
func (e Event) MetadataMap() (map[string]any, error) {
	if e.Metadata() == "" {
		return nil, nil
	}
	var metadata map[string]any
	decoder := json.NewDecoder(strings.NewReader(e.Metadata()))
	decoder.UseNumber()
	if err := decoder.Decode(&metadata); err != nil {
		unfit := failed(ErrInvalidArgument, "the event's metadata cannot be read as a JSON object")
		unfit.cause = err
		return nil, unfit
	}
	return metadata, nil
}

// ToNewEvent returns the event's data and attributes, to append them to another stream. It does not
// copy the data.
func (e Event) ToNewEvent() NewEvent {
	a := e.attributes()
	return NewEvent{e.Data, a.Type, a.Subject, a.EventID, a.Time, a.Metadata}
}

// attributesOf returns the attributes of each event in one of the library's pages; nil if no event
// has any. They are copies even for a borrowed page, because programs expect a string to last.
func attributesOf(page uintptr, count int) ([]*Attributes, error) {
	var out struct {
		columns native.Attributes
		detail  uintptr
	}
	code := native.PageAttributes(page, &out.columns, &out.detail)
	if code != 0 || out.columns.Attributes == 0 {
		return nil, taken(code, out.detail)
	}
	values := native.Text(out.columns.Data, out.columns.DataLen)
	ends := native.Slice[uint32](out.columns.Ends, uintptr(out.columns.Columns)*uintptr(count))
	all, present := make([]Attributes, count), make([]*Attributes, count)
	start := uint32(0)
	for set := out.columns.Attributes; set != 0; set &= set - 1 {
		attribute := bits.TrailingZeros32(set)
		for i, end := range ends[:count] {
			if end > start && all[i].set(attribute, values[start:end]) {
				present[i] = &all[i]
			}
			start = end
		}
		ends = ends[count:]
	}
	return present, nil
}

// set sets an attribute to its stored value; it returns false for one of a later version.
func (a *Attributes) set(attribute int, value string) bool {
	switch attribute {
	case native.AttributeType:
		a.Type = value
	case native.AttributeSubject:
		a.Subject = value
	case native.AttributeEventID:
		a.EventID = value
	case native.AttributeTime:
		a.Time = time.Unix(0, int64(binary.LittleEndian.Uint64([]byte(value)))).UTC()
	case native.AttributeMetadata:
		a.Metadata = value
	default:
		return false
	}
	return true
}
