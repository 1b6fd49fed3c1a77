package kimberlite

import (
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Page contains events that were read together; at the end of the stream it is empty. It stores
// them as columns and creates [Event] values on access, so keeping pages takes less memory than
// keeping events.
type Page struct {
	// FirstOffset is the offset of the first event.
	FirstOffset Offset
	// ResumeOffset is where the next read continues. Pass it as [ReadParams.FromOffset], or as
	// [ReadParams.BeforeOffset] when reading backwards.
	ResumeOffset Offset
	// StreamEndOffset is the stream's next offset at the time of the read.
	StreamEndOffset Offset
	// Position is the position that the page reflects.
	Position Position

	data       []byte
	ends       []uint32
	timestamps []uint64
	attributes attributeColumns
	origins    originColumns
	// loan is nil if the columns are in Go's memory.
	loan *loan
}

// Len returns the number of events.
func (p *Page) Len() int { return len(p.ends) }

// Event returns the event at an index, starting at 0. Like indexing a slice, it panics if the index
// is out of range.
func (p *Page) Event(index int) Event {
	var one [1]Event
	p.decode(one[:], index)
	return one[0]
}

// Events returns all events.
func (p *Page) Events() []Event {
	events := make([]Event, p.Len())
	p.decode(events, 0)
	return events
}

// decode fills a slice with the events from an index on.
func (p *Page) decode(events []Event, from int) {
	if len(events) == 0 {
		return
	}
	if p.loan != nil {
		p.loan.acquire()
		defer p.loan.release()
	}
	start, nanoseconds := startOf(p.ends, from), p.timestamps[from]
	timestamp := moment(nanoseconds)
	for i := range events {
		event, end := &events[i], p.ends[from+i]
		if next := p.timestamps[from+i]; next != nanoseconds {
			nanoseconds, timestamp = next, moment(next)
		}
		event.Offset, event.Timestamp = p.FirstOffset+Offset(from+i), timestamp
		// The limited capacity prevents an append to the data from overwriting the next event.
		event.Data, event.Attributes, start = p.data[start:end:end], nil, end
	}
	if p.attributes.set != 0 || len(p.origins.offsets) > 0 {
		attributes := make([]Attributes, len(events))
		p.decodeAttributes(events, attributes, from)
		p.origins.decode(events, attributes, from)
	}
}

// startOf returns where a value begins, given where each value ends.
func startOf(ends []uint32, index int) uint32 {
	if index == 0 {
		return 0
	}
	return ends[index-1]
}

// MarshalJSON returns the fields and the events.
func (p Page) MarshalJSON() ([]byte, error) {
	type fields Page
	return json.Marshal(struct {
		fields
		Events []Event
	}{fields(p), p.Events()})
}

// Retain keeps a page that was read with [ReadParams.Borrow] valid, without copying it, until
// release is called. Call it in the loop's body. The page can then be used on any goroutine, even
// after the client is closed. The garbage collector does not release it, because it cannot see
// slices of [Event.Data]. For other pages, Retain does nothing.
func (p *Page) Retain() (release func()) {
	if p.loan == nil {
		return func() {}
	}
	p.loan.acquire()
	return sync.OnceFunc(p.loan.release)
}

// loan counts the users of a page in the library's memory, and frees it after the last.
type loan struct {
	address uintptr
	users   atomic.Int64
}

func newLoan(address uintptr) *loan {
	l := &loan{address: address}
	l.users.Store(1)
	return l
}

func (l *loan) acquire() {
	for {
		users := l.users.Load()
		if users == 0 {
			panic("kimberlite: a borrowed page was used after its release; see Page.Retain")
		}
		if l.users.CompareAndSwap(users, users+1) {
			return
		}
	}
}

func (l *loan) release() {
	if l.users.Add(-1) == 0 {
		native.PageFree(l.address)
	}
}

// viewed returns a page in the library's memory, which is valid until that is freed.
func viewed(address uintptr, hasOrigins bool) (page Page, err error) {
	from := native.At[native.Page](address)
	page = Page{
		FirstOffset:     Offset(from.FirstOffset),
		ResumeOffset:    Offset(from.NextOffset),
		StreamEndOffset: Offset(from.EndOffset),
		Position:        Position(from.Position),
		data:            native.Slice[byte](from.Data, from.DataLen),
		ends:            native.Slice[uint32](from.Ends, from.Count),
		timestamps:      native.Slice[uint64](from.Timestamps, from.Count),
	}
	page.attributes, err = attributesOf(address, from.Count)
	if err == nil && hasOrigins {
		page.origins, err = originsOf(address)
	}
	if err != nil {
		return Page{}, err
	}
	return page, nil
}

// copied returns a copy of a page in Go's memory, which outlives the library's page.
func copied(address uintptr, hasOrigins bool) (Page, error) {
	page, err := viewed(address, hasOrigins)
	page.data = slices.Clone(page.data)
	page.ends = slices.Clone(page.ends)
	page.timestamps = slices.Clone(page.timestamps)
	page.attributes.data = slices.Clone(page.attributes.data)
	page.attributes.ends = slices.Clone(page.attributes.ends)
	page.origins.offsets = slices.Clone(page.origins.offsets)
	page.origins.positions = slices.Clone(page.origins.positions)
	page.origins.numbers = slices.Clone(page.origins.numbers)
	return page, err
}
