package kimberlite

import (
	"context"
	"iter"
	"runtime"
	// generated: go_imports(read_options)
	"time"
	// /generated
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// ReadOptions are the arguments of [Client.Read]. [ReadParams] has all options.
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

// ReadParams are the options of [Client.ReadWith], [Client.EventsWith] and [Client.PagesWith]. The
// zero value reads from the beginning.
type ReadParams struct {
	_ keyed
	// FromOffset is the offset of the first event. It must be 0 when reading backwards.
	FromOffset Offset
	// MaxEvents is the maximum number of events per page; 0 means 1,000, or 10,000 for iterators.
	MaxEvents int
	// MaxBytes is the approximate size limit of a page, which holds at least one event; 0 means
	// [LimitReadBytes].
	MaxBytes int
	// Filter selects events by type and subject; nil selects all.
	Filter *Filter

	// generated: go_fields(read_options)

	// Backwards returns the newest events first, each with its origin.
	Backwards bool
	// BeforeOffset sets the exclusive upper bound of a read with Backwards; by default the end of
	// the stream.
	BeforeOffset *Offset
	// SkipExpired skips expired events instead of failing with [ErrRemoved].
	SkipExpired bool
	// LastTimestamp gives the commit time of the last event that the application has read from the
	// stream. The read fails with [ErrOffsetOutOfRange] if the stream was recreated or restored,
	// and no longer has that event. The zero value means unset.
	LastTimestamp time.Time
	// AsOf omits the events after this position. Removed events stay removed. 0 means unset; no
	// result has that position.
	AsOf uint64
	// WholeHistory fails with [ErrRemoved] if an erasure took some events of the subjects and left
	// others; a forward read checks only those from its start on. Without subjects, a forward read
	// fails if earlier events were erased after its first one was appended, and a backward read if
	// any event before its start was removed.
	WholeHistory bool
	// HistoryPosition fails a forward read with [ErrRemoved] if events before its start were
	// removed after this position. With subjects, only their erasures count, and the read must
	// start directly after the last event that was read.
	HistoryPosition uint64
	// AsOfTime omits the events that were committed after this time. It cannot be combined with
	// AsOf. The zero value means unset.
	AsOfTime time.Time

	// /generated

	// MinPosition makes the read wait for a position that another call returned.
	MinPosition Position
	// Stale allows older data, from a member that lags behind.
	Stale bool
	// Borrow makes an iterator use the library's memory instead of a copy. A page is then valid
	// until the loop's body ends, or longer with [Page.Retain]; accessing it afterwards panics.
	// Slices of [Event.Data] have the same lifetime, but Go cannot check them: copy those that you
	// keep with bytes.Clone. Attributes are always copies, as is the page of [Client.ReadWith].
	Borrow bool
}

// readRequest is a snapshot of [ReadParams], which later changes to their pointers do not affect.
type readRequest struct {
	stream     streamArgument
	options    native.ReadOptions
	filter     *packedFilter
	hasOrigins bool
}

func (p *ReadParams) request(stream streamArgument, defaultEvents int) (r readRequest, err error) {
	r.stream = stream
	r.options = native.ReadOptions{
		Size:       uint32(unsafe.Sizeof(r.options)),
		FromOffset: uint64(p.FromOffset),
		MaxEvents:  count(p.MaxEvents, defaultEvents),
		MaxBytes:   count(p.MaxBytes, 0),
	}
	p.pack(&r.options)
	r.hasOrigins = p.Backwards || p.Filter != nil
	r.filter, err = p.Filter.packed("", OneOf[DataClass]{})
	return r, err
}

// pinned returns the options for the library, which are valid until the pinner is released.
func (r *readRequest) pinned(pinner *runtime.Pinner) *native.ReadOptions {
	options := r.options
	options.Filter = r.filter.pinned(pinner)
	options.StreamName, options.StreamNameLen = r.stream.pinnedName(pinner)
	return &options
}

// Read reads events in order; it returns none at the end of the stream. A read sees every append
// that was acknowledged before it began. It returns [ErrOffsetOutOfRange] if the offset is beyond
// the end. To read more than one page, use [Client.EventsWith].
func (c *Client) Read(ctx context.Context, stream StreamID, options ReadOptions) ([]Event, error) {
	page, err := c.ReadWith(ctx, stream, ReadParams{
		FromOffset: options.FromOffset, MaxEvents: options.MaxEvents, MaxBytes: options.MaxBytes,
		MinPosition: options.MinPosition, Stale: options.Stale,
	})
	return page.Events(), err
}

// ReadWith reads one page, like [Client.Read]. The page is empty only if no matching event remains.
// Continue at its [Page.ResumeOffset].
func (c *Client) ReadWith(ctx context.Context, stream StreamID, params ReadParams) (Page, error) {
	return c.read(ctx, byID(stream), params)
}

func (c *Client) read(ctx context.Context, stream streamArgument, params ReadParams) (Page, error) {
	request, err := params.request(stream, native.ReadEvents)
	if err != nil {
		return Page{}, err
	}
	call, err := c.beginTraced(ctx, TracedCall{Operation: "read", Stream: stream.id})
	if err != nil {
		return Page{}, err
	}
	defer call.Release()
	reflects(&call.Options, params.MinPosition, params.Stale)
	var pinner runtime.Pinner
	code := native.SubmitStreamRead(c.handle, call.Queue(), uint64(stream.id),
		request.pinned(&pinner), &call.Options, call.Tag, &call.Operation, &call.Detail)
	pinner.Unpin()
	if err := c.finish(ctx, call, code); err != nil {
		return Page{}, err
	}
	return copied(call.Completion.Result, request.hasOrigins)
}

// reflects sets which state of the database a call may see.
func reflects(options *native.CallOptions, position Position, stale bool) {
	options.MinPosition = uint64(position)
	if stale {
		options.Flags = native.CallStale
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

// decodedEvents is how many events an iterator decodes at a time, which fit the processor's cache.
const decodedEvents = 128

// EventsWith iterates over events to the end of the stream, or backwards to its beginning. An
// error, including the end of the context, is returned as the last pair.
//
//	for event, err := range client.EventsWith(ctx, visits, kimberlite.ReadParams{}) {
func (c *Client) EventsWith(
	ctx context.Context, stream StreamID, params ReadParams,
) iter.Seq2[Event, error] {
	return eventsOf(ctx, c.PagesWith(ctx, stream, params))
}

func eventsOf(ctx context.Context, pages iter.Seq2[Page, error]) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		for page, err := range pages {
			if err != nil {
				yield(Event{}, err)
				return
			}
			if !yieldEvents(ctx, &page, yield) {
				return
			}
		}
	}
}

// yieldEvents passes a page's events to a loop's body, and returns whether the loop continues.
func yieldEvents(ctx context.Context, page *Page, yield func(Event, error) bool) bool {
	var decoded [decodedEvents]Event
	for from := 0; from < page.Len(); from += decodedEvents {
		events := decoded[:min(decodedEvents, page.Len()-from)]
		page.decode(events, from)
		for i := range events {
			if ctx.Err() != nil {
				yield(Event{}, contextError(ctx, "the context ended before the last event"))
				return false
			}
			if !yield(events[i], nil) {
				return false
			}
		}
	}
	return true
}

// PagesWith is like [Client.EventsWith], but returns whole pages.
func (c *Client) PagesWith(
	ctx context.Context, stream StreamID, params ReadParams,
) iter.Seq2[Page, error] {
	return c.pages(ctx, byID(stream), params)
}

func (c *Client) pages(
	ctx context.Context, stream streamArgument, params ReadParams,
) iter.Seq2[Page, error] {
	request, err := params.request(stream, native.PageEvents)
	if err != nil {
		return func(yield func(Page, error) bool) { yield(Page{}, err) }
	}
	var within native.CallOptions
	reflects(&within, params.MinPosition, params.Stale)
	return func(yield func(Page, error) bool) {
		reader, err := c.newReader(ctx, stream.id, &request, within)
		if err != nil {
			yield(Page{}, err)
			return
		}
		defer native.ReaderClose(reader, nil)
		for {
			page, err := c.nextPage(ctx, stream.id, reader)
			if err != nil {
				yield(Page{}, err)
				return
			}
			if page == 0 || !yieldPage(page, params.Borrow, request.hasOrigins, yield) {
				return
			}
		}
	}
}

// yieldPage passes one of the library's pages to a loop's body, and releases it. It returns whether
// the loop continues.
func yieldPage(address uintptr, borrow, hasOrigins bool, yield func(Page, error) bool) bool {
	if borrow {
		page, err := viewed(address, hasOrigins)
		page.loan = newLoan(address)
		// Deferred, because the body may panic.
		defer page.loan.release()
		return yield(page, err) && err == nil
	}
	page, err := copied(address, hasOrigins)
	native.PageFree(address)
	return yield(page, err) && err == nil
}

// newReader creates the library's reader of a stream. The context limits the whole iteration, and
// its deadline applies to each page; without one, the client's applies.
func (c *Client) newReader(
	ctx context.Context, stream StreamID, request *readRequest, within native.CallOptions,
) (uintptr, error) {
	if err := c.check(ctx); err != nil {
		return 0, err
	}
	within.TimeoutMS = native.TimeoutMS(ctx)
	var pinner runtime.Pinner
	defer pinner.Unpin()
	var reader, detail uintptr
	code := native.ReaderOpen(c.handle, uint64(stream), request.pinned(&pinner),
		&within, &reader, &detail)
	return reader, taken(code, detail)
}

// nextPage returns the address of the reader's next page, which the caller must free; 0 at the end.
func (c *Client) nextPage(ctx context.Context, stream StreamID, reader uintptr) (uintptr, error) {
	call, err := c.beginTraced(ctx, TracedCall{Operation: "read", Stream: stream})
	if err != nil {
		return 0, err
	}
	defer call.Release()
	call.Stepwise = true
	err = c.finish(ctx, call, native.SubmitReaderNext(reader, call.Queue(),
		call.Tag, &call.Operation, &call.Detail))
	return call.Adopt(), err
}
