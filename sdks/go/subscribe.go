package kimberlite

import (
	"context"
	"runtime"
	// generated: go_imports(subscribe_options)
	"time"
	// /generated
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// SubscribeParams are the options of [Client.SubscribeWith], [Client.FollowWith] and
// [Client.ReaderWith]. The zero value selects all events from the beginning.
type SubscribeParams struct {
	_ keyed
	// FromOffset is where a subscription to one stream begins.
	FromOffset Offset
	// From is where a subscription to all streams begins. See also [FromNow].
	From Place
	// Filter selects events by type and subject; nil selects all.
	Filter *Filter
	// Prefix selects streams by the beginning of their names, ignoring ASCII case. It takes a
	// string constant, or a variable through [StartingWith].
	Prefix streamPrefix
	// DataClasses selects streams by class. Set it with [Only].
	DataClasses OneOf[DataClass]

	// generated: go_fields(subscribe_options)

	// SkipExpired skips expired events instead of failing with [ErrRemoved].
	SkipExpired bool
	// LastTimestamp gives the commit time of the last event that the application processed.
	// Subscribing fails with [ErrOffsetOutOfRange] if the database no longer has that history. The
	// zero value means unset.
	LastTimestamp time.Time
	// FromNow starts after the existing events, in place of an offset or a place. An existing named
	// reader or group resumes as usual.
	FromNow bool
	// UntilNow ends a subscription to all streams after the events that exist when it is opened.
	// Loops over it then end normally.
	UntilNow bool
	// UntilPosition ends it after the events of this position instead, with or without UntilNow; 0
	// means unset. A future position is [ErrOffsetOutOfRange].
	UntilPosition uint64
	// RemovalNotices also delivers a removal notice, in order with the events, whenever events of
	// the selected streams are erased or expire.
	RemovalNotices bool
	// AcceptGap lets a named reader or group continue without the passed events of streams or types
	// that its filter or grants did not include then. By default, it fails with
	// [ErrOffsetOutOfRange].
	AcceptGap bool

	// /generated

	// OnState is called when the subscription catches up, falls behind or is disconnected. It runs
	// within [Subscription.Next] or [Subscription.Events], on the caller's goroutine.
	OnState func(SubscriptionState)
}

// Subscribe delivers the events from an offset on, then each new event as it is committed. The
// context only applies to the call itself, not to the subscription.
func (c *Client) Subscribe(
	ctx context.Context, stream StreamID, from Offset,
) (*Subscription, error) {
	return c.SubscribeWith(ctx, stream, SubscribeParams{FromOffset: from})
}

// SubscribeWith is [Client.Subscribe] with options.
func (c *Client) SubscribeWith(
	ctx context.Context, stream StreamID, params SubscribeParams,
) (*Subscription, error) {
	return c.subscribeTo(ctx, byID(stream), params)
}

// SubscribeNamed is [Client.SubscribeWith] by stream name.
func (c *Client) SubscribeNamed(
	ctx context.Context, name string, params SubscribeParams,
) (*Subscription, error) {
	return c.subscribeTo(ctx, byName(name), params)
}

func (c *Client) subscribeTo(
	ctx context.Context, stream streamArgument, params SubscribeParams,
) (*Subscription, error) {
	if params.From != (Place{}) || params.Prefix != "" || params.DataClasses.isSet {
		return nil, failed(ErrInvalidArgument,
			"From, Prefix and DataClasses do not apply to one stream; use FromOffset or FollowWith")
	}
	var pinner runtime.Pinner
	defer pinner.Unpin()
	options := native.SubscribeOptions{
		StreamID: uint64(stream.id), FromOffset: uint64(params.FromOffset),
	}
	options.StreamName, options.StreamNameLen = stream.pinnedName(&pinner)
	return c.subscribe(ctx, "subscribe", &pinner, &options, params)
}

// FollowWith delivers the events of all streams, including those created later, in the order of
// their places. Each has a [Source]. The context only applies to the call itself.
func (c *Client) FollowWith(ctx context.Context, params SubscribeParams) (*Subscription, error) {
	return c.follow(ctx, nil, params)
}

// ReaderWith follows all streams from the place that the database stores under a name, which
// [NamedReader.Commit] advances. Only a new reader begins at [SubscribeParams.From], which must be
// a position without a stream or offset. A reader has one owner at a time: this waits until the
// previous owner closes it or loses its lease, and returns [ErrReaderTaken] at the deadline.
func (c *Client) ReaderWith(
	ctx context.Context, name string, params SubscribeParams,
) (*NamedReader, error) {
	if params.From != (Place{Position: params.From.Position}) {
		return nil, failed(ErrInvalidArgument,
			"From has a stream or an offset, but a new reader begins at a position; set only that")
	}
	s, err := c.follow(ctx, &name, params)
	if err != nil {
		return nil, err
	}
	return &NamedReader{s}, nil
}

func (c *Client) follow(
	ctx context.Context, name *string, params SubscribeParams,
) (*Subscription, error) {
	if params.FromOffset != 0 {
		return nil, failed(ErrInvalidArgument, "FromOffset only applies to one stream; use From")
	}
	if params.Filter == nil {
		params.Filter = &Filter{}
	}
	var pinner runtime.Pinner
	defer pinner.Unpin()
	options := native.SubscribeOptions{
		Flags: native.SubscribeAllStreams, From: pin(&pinner, params.From.native()),
	}
	operation := "follow"
	if name != nil {
		operation = "open_reader"
		options.Name, options.NameLen = pinText(&pinner, *name), uintptr(len(*name))
	}
	return c.subscribe(ctx, operation, &pinner, &options, params)
}

func (c *Client) subscribe(
	ctx context.Context, name string, pinner *runtime.Pinner,
	options *native.SubscribeOptions, params SubscribeParams,
) (*Subscription, error) {
	filter, err := params.Filter.packed(params.Prefix, params.DataClasses)
	if err != nil {
		return nil, err
	}
	call, err := c.beginTraced(ctx, TracedCall{Operation: name, Stream: StreamID(options.StreamID)})
	if err != nil {
		return nil, err
	}
	defer call.Release()
	params.pack(options)
	options.Size, options.Filter = uint32(unsafe.Sizeof(*options)), filter.pinned(pinner)
	err = c.finish(ctx, call, native.SubmitSubscriptionOpen(c.handle, call.Queue(), options,
		&call.Options, call.Tag, &call.Operation, &call.Detail))
	if err != nil {
		return nil, err
	}
	s := &Subscription{
		client: c, handle: call.Adopt(),
		hasOrigins: filter != nil || params.RemovalNotices,
		hasLease:   options.Name != 0, onState: params.OnState,
	}
	s.refreshPlace()
	runtime.SetFinalizer(s, (*Subscription).forgotten)
	return s, nil
}
