package kimberlite

import (
	"fmt"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Source says where an event of a [Filter] or a follower is, and who wrote it. The events of one
// append share it. Methods such as [Event.Stream] work for every event.
type Source struct {
	// StreamID is its stream.
	StreamID StreamID
	// Stream is the name of its stream.
	Stream string
	// Position is the position of its append, which other events may share.
	Position Position
	// WrittenBy is the principal of the writer's token; empty if the database did not record it.
	WrittenBy string
	// ActingFor is the person for whom it was written, as the writer claims; empty for none.
	ActingFor string
	// Purpose is why it was written, as the writer claims; empty for none.
	Purpose string
}

var noSource Source

func (e Event) source() *Source {
	if source := e.attributes().Source; source != nil {
		return source
	}
	return &noSource
}

// StreamID returns the event's stream; 0 if it has no [Source].
func (e Event) StreamID() StreamID { return e.source().StreamID }

// Stream returns the name of the event's stream; empty if it has no [Source].
func (e Event) Stream() string { return e.source().Stream }

// Position returns the position of the event's append; 0 if it has no [Source].
func (e Event) Position() Position { return e.source().Position }

// WrittenBy returns [Source.WrittenBy]; empty if the event has no source.
func (e Event) WrittenBy() string { return e.source().WrittenBy }

// ActingFor returns [Source.ActingFor]; empty if the event has no source.
func (e Event) ActingFor() string { return e.source().ActingFor }

// Purpose returns [Source.Purpose]; empty if the event has no source.
func (e Event) Purpose() string { return e.source().Purpose }

// Identity returns the event's stream id, offset and commit time in nanoseconds, separated by
// hyphens; empty if it has no [Source]. No other event has this identity, even after a restore or
// in a recreated stream.
func (e Event) Identity() string {
	if e.StreamID() == 0 {
		return ""
	}
	return fmt.Sprintf("%d-%d-%d", e.StreamID(), e.Offset, nanosecondsOf(e.Timestamp))
}

// NextPlace returns the place right after the event, to follow from or to commit. If it has no
// [Source], only the offset is set.
func (e Event) NextPlace() Place { return Place{e.Position(), e.StreamID(), e.Offset + 1} }

// originColumns has the offset, position and source of each event of a page, or is empty.
type originColumns struct {
	offsets   []Offset
	positions []Position
	// numbers are indexes into sources, which are always in Go's memory.
	numbers []uint32
	sources []Source
}

// originsOf returns a view of the origins of one of the library's pages.
func originsOf(page uintptr) (originColumns, error) {
	var out struct {
		origins native.Origins
		detail  uintptr
	}
	code := native.PageOrigins(page, &out.origins, &out.detail)
	return originColumns{
		offsets:   native.Slice[Offset](out.origins.Offsets, out.origins.Count),
		positions: native.Slice[Position](out.origins.Positions, out.origins.Count),
		numbers:   native.Slice[uint32](out.origins.Sources, out.origins.Count),
		sources:   sourcesOf(&out.origins),
	}, taken(code, out.detail)
}

// decode gives the events from an index on their offsets and sources.
func (o *originColumns) decode(events []Event, all []Attributes, from int) {
	if len(o.offsets) == 0 {
		return
	}
	numbers, positions := o.numbers[from:], o.positions[from:]
	var source *Source
	for i := range events {
		if i == 0 || numbers[i] != numbers[i-1] || positions[i] != positions[i-1] {
			next := o.sources[numbers[i]]
			next.Position, source = positions[i], &next
		}
		all[i].Source = source
		events[i].Offset, events[i].Attributes = o.offsets[from+i], &all[i]
	}
}

// sourcesOf returns the sources of a page, without positions.
func sourcesOf(origins *native.Origins) []Source {
	text, start := native.Text(origins.Text, origins.TextLen), uint32(0)
	sources := make([]Source, origins.SourceCount)
	for i, id := range native.Slice[StreamID](origins.StreamIDs, origins.SourceCount) {
		source := &sources[i]
		source.StreamID = id
		texts := [...]*string{&source.Stream, &source.WrittenBy, &source.ActingFor, &source.Purpose}
		ends := native.Slice[uint32](origins.TextEnds, uintptr((i+1)*len(texts)))[i*len(texts):]
		for t, to := range texts {
			*to, start = text[start:ends[t]], ends[t]
		}
	}
	return sources
}
