package kimberlite

import (
	"context"
	"encoding/json"
	"iter"
	"slices"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// ReadOptions are the options of a read.
type ReadOptions struct {
	// FromOffset is the offset of the first event.
	FromOffset Offset
	// MaxEvents is the maximum number of events; 0 means 1,000.
	MaxEvents int
	// MaxBytes is the approximate maximum number of bytes, but at least one event is read; 0 means
	// [LimitReadBytes].
	MaxBytes int
	// MinPosition makes the read wait for a position that another call returned.
	MinPosition Position
	// Stale allows older data, from a member that lags behind.
	Stale bool
}

// Page contains events that were read together; at the end of the stream it is empty. The [Event]
// values are created when they are accessed.
type Page struct {
	// FirstOffset is the offset of the first event.
	FirstOffset Offset
	// NextOffset is where the next read continues: after the last event, and any that a filter left
	// out.
	NextOffset Offset
	// EndOffset is the stream's next offset at the time of the read.
	EndOffset Offset
	// Position is the position that the page reflects; 0 for a page of a subscription.
	Position Position

	data       []byte
	ends       []uint32
	lengths    []uint32
	timestamps []uint64
	// attributes has an element for each event, or none if no event has attributes.
	attributes []*Attributes
	// offsets has an element for each event of a filter or a follower, or none.
	offsets []Offset
}

// Len returns the number of events.
func (p *Page) Len() int { return len(p.ends) }

// Event returns the event at an index, starting at 0. Like indexing a slice, it panics beyond the
// last one.
func (p *Page) Event(index int) Event {
	end := p.ends[index]
	// The limited capacity prevents an append to this event's data from overwriting the next event.
	data := p.data[end-p.lengths[index] : end : end]
	var attributes *Attributes
	if index < len(p.attributes) {
		attributes = p.attributes[index]
	}
	offset := p.FirstOffset + Offset(index)
	if index < len(p.offsets) {
		offset = p.offsets[index]
	}
	return Event{offset, moment(p.timestamps[index]), data, attributes}
}

// Events returns all events.
func (p *Page) Events() []Event {
	events := make([]Event, p.Len())
	// Filling the events in place is faster than copying each from Event.
	for i := range events {
		event, end := &events[i], p.ends[i]
		event.Offset = p.FirstOffset + Offset(i)
		event.Timestamp = moment(p.timestamps[i])
		event.Data = p.data[end-p.lengths[i] : end : end]
	}
	for i, attributes := range p.attributes {
		events[i].Attributes = attributes
	}
	for i, offset := range p.offsets {
		events[i].Offset = offset
	}
	return events
}

// MarshalJSON returns the fields and the events.
func (p Page) MarshalJSON() ([]byte, error) {
	return json.Marshal(struct {
		FirstOffset, NextOffset, EndOffset Offset
		Position                           Position
		Events                             []Event
	}{p.FirstOffset, p.NextOffset, p.EndOffset, p.Position, p.Events()})
}

// Read reads events in order; it returns none at the end of the stream. A read sees every append
// that was acknowledged before it began. It returns [ErrOffsetOutOfRange] if the offset is beyond
// the end. To read more than one page, use [Client.Events].
func (c *Client) Read(ctx context.Context, stream StreamID, options ReadOptions) ([]Event, error) {
	page, err := c.ReadPage(ctx, stream, options)
	return page.Events(), err
}

// ReadPage reads like [Client.Read], and also returns the stream's end and the position.
func (c *Client) ReadPage(ctx context.Context, stream StreamID, options ReadOptions) (Page, error) {
	return c.read(ctx, stream, nil, options)
}

// ReadFiltered reads like [Client.ReadPage] the events that pass a filter; the page is empty only
// if none follows. Continue at its [Page.NextOffset].
func (c *Client) ReadFiltered(
	ctx context.Context, stream StreamID, filter Filter, options ReadOptions,
) (Page, error) {
	packed, err := filter.packed("", nil)
	if err != nil {
		return Page{}, err
	}
	return c.read(ctx, stream, packed, options)
}

// read reads a page; the filter is nil for a plain read.
func (c *Client) read(
	ctx context.Context, stream StreamID, filter *packedFilter, options ReadOptions,
) (Page, error) {
	call, err := c.begin(ctx)
	if err != nil {
		return Page{}, err
	}
	defer call.Release()
	reflects(call, options.MinPosition, options.Stale)
	id, from := uint64(stream), uint64(options.FromOffset)
	events, bytes := count(options.MaxEvents, native.ReadEvents), count(options.MaxBytes, 0)
	code := filter.lend(func(filter *native.Filter) uint32 {
		if filter == nil {
			return native.SubmitReadPage(c.handle, call.Queue(), id, from, events, bytes,
				&call.Options, call.Tag, &call.Operation, &call.Detail)
		}
		return native.SubmitReadFiltered(c.handle, call.Queue(), id, from, filter, events, bytes,
			&call.Options, call.Tag, &call.Operation, &call.Detail)
	})
	if err := c.finish(ctx, call, code); err != nil {
		return Page{}, err
	}
	return copied(call.Completion.Result, filter != nil)
}

// reflects sets which state of the database a call may see.
func reflects(call *native.Call, position Position, stale bool) {
	call.Options.MinPosition = uint64(position)
	if stale {
		call.Options.Flags = native.CallStale
	}
}

// count converts a number for the library: 0 becomes the default. The library has no negative
// numbers, so they become 0, which it refuses where a number is required.
func count(number, usual int) uint64 {
	if number == 0 {
		return uint64(usual)
	}
	return uint64(max(number, 0))
}

// viewed returns a page in the library's memory, which is valid until that is freed; it is empty if
// the address is 0.
func viewed(address uintptr, filtered bool) (Page, error) {
	if address == 0 {
		return Page{}, nil
	}
	from := native.At[native.Page](address)
	attributes, err := attributesOf(address, int(from.Count))
	if err != nil {
		return Page{}, err
	}
	page := Page{
		FirstOffset: Offset(from.FirstOffset),
		NextOffset:  Offset(from.NextOffset),
		EndOffset:   Offset(from.EndOffset),
		Position:    Position(from.Position),
		data:        native.Slice[byte](from.Data, from.DataLen),
		ends:        native.Slice[uint32](from.Ends, from.Count),
		lengths:     native.Slice[uint32](from.Lens, from.Count),
		timestamps:  native.Slice[uint64](from.Timestamps, from.Count),
		attributes:  attributes,
	}
	if filtered {
		err = page.addOrigins(address)
	}
	return page, err
}

// copied returns a copy of a page in Go's memory, which outlives the library's page.
func copied(address uintptr, filtered bool) (Page, error) {
	page, err := viewed(address, filtered)
	page.data = slices.Clone(page.data)
	page.ends = slices.Clone(page.ends)
	page.lengths = slices.Clone(page.lengths)
	page.timestamps = slices.Clone(page.timestamps)
	return page, err
}

// IterOptions are the options of an iteration over events.
type IterOptions struct {
	// FromOffset is the offset of the first event.
	FromOffset Offset
	// PageEvents is the number of events to read at a time; 0 means 10,000.
	PageEvents int
	// Borrow lets the loop's body use each page in the library's memory, instead of a copy. Events
	// and pages are then only valid until the body ends: using one later, also in a goroutine,
	// reads other data or crashes the program. To keep data, copy it with bytes.Clone. Attributes
	// are always copies.
	Borrow bool
}

// Events iterates over the events from an offset to the end of the stream, page by page. An error
// is returned as the last pair.
//
//	for event, err := range client.Events(ctx, visits, kimberlite.IterOptions{}) {
func (c *Client) Events(
	ctx context.Context, stream StreamID, options IterOptions,
) iter.Seq2[Event, error] {
	return eventsOf(c.Pages(ctx, stream, options))
}

// EventsFiltered is like [Client.Events], for the events that pass a filter.
func (c *Client) EventsFiltered(
	ctx context.Context, stream StreamID, filter Filter, options IterOptions,
) iter.Seq2[Event, error] {
	return eventsOf(c.PagesFiltered(ctx, stream, filter, options))
}

func eventsOf(pages iter.Seq2[Page, error]) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		for page, err := range pages {
			if err != nil {
				yield(Event{}, err)
				return
			}
			for i := range page.Len() {
				if !yield(page.Event(i), nil) {
					return
				}
			}
		}
	}
}

// Pages is like [Client.Events], but returns whole pages.
func (c *Client) Pages(
	ctx context.Context, stream StreamID, options IterOptions,
) iter.Seq2[Page, error] {
	return c.pages(ctx, stream, nil, options)
}

// PagesFiltered is like [Client.Pages], for the events that pass a filter.
func (c *Client) PagesFiltered(
	ctx context.Context, stream StreamID, filter Filter, options IterOptions,
) iter.Seq2[Page, error] {
	packed, err := filter.packed("", nil)
	if err != nil {
		return func(yield func(Page, error) bool) { yield(Page{}, err) }
	}
	return c.pages(ctx, stream, packed, options)
}

func (c *Client) pages(
	ctx context.Context, stream StreamID, filter *packedFilter, options IterOptions,
) iter.Seq2[Page, error] {
	return func(yield func(Page, error) bool) {
		reader, err := c.newReader(ctx, stream, filter, options)
		if err != nil {
			yield(Page{}, err)
			return
		}
		defer native.ReaderClose(reader, nil)
		for {
			page, err := c.nextPage(ctx, reader)
			if err != nil {
				yield(Page{}, err)
				return
			}
			if page == 0 || !yieldPage(page, options.Borrow, filter != nil, yield) {
				return
			}
		}
	}
}

// yieldPage passes one of the library's pages to a loop's body, and then frees it. It returns whether
// the loop continues.
func yieldPage(address uintptr, borrow, filtered bool, yield func(Page, error) bool) bool {
	if borrow {
		// Deferred, because the body may panic.
		defer native.PageFree(address)
		page, err := viewed(address, filtered)
		return yield(page, err) && err == nil
	}
	page, err := copied(address, filtered)
	native.PageFree(address)
	return yield(page, err) && err == nil
}

// newReader creates the library's reader of a stream, without sending a request yet. The context
// limits the whole iteration, and its deadline applies to each page; without one, the client's
// applies.
func (c *Client) newReader(
	ctx context.Context, stream StreamID, filter *packedFilter, options IterOptions,
) (uintptr, error) {
	if err := c.check(ctx); err != nil {
		return 0, err
	}
	var reader, detail uintptr
	within := native.CallOptions{TimeoutMS: native.TimeoutMS(ctx)}
	id, from := uint64(stream), uint64(options.FromOffset)
	events := count(options.PageEvents, native.PageEvents)
	code := filter.lend(func(filter *native.Filter) uint32 {
		if filter == nil {
			return native.ReaderNew(c.handle, id, from, events, &within, &reader, &detail)
		}
		return native.ReaderNewFiltered(c.handle, id, from, filter, events,
			&within, &reader, &detail)
	})
	return reader, taken(code, detail)
}

// nextPage returns the address of the reader's next page, which the caller must free; 0 at the end.
func (c *Client) nextPage(ctx context.Context, reader uintptr) (uintptr, error) {
	call, err := c.begin(ctx)
	if err != nil {
		return 0, err
	}
	defer call.Release()
	call.Stepwise = true
	err = c.finish(ctx, call, native.SubmitReaderNext(reader, call.Queue(),
		call.Tag, &call.Operation, &call.Detail))
	return call.Adopt(), err
}
