package kimberlite

import (
	"context"
	"time"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// StreamInfo is information about a stream.
type StreamInfo struct {
	// ID identifies the stream in other calls.
	ID StreamID
	// Name is the stream's name.
	Name string
	// DataClass decides what is audited.
	DataClass DataClass
	// NextOffset is the offset of the next event: the number of events, including expired ones.
	NextOffset Offset
	// DataBytes is the size of its event data, in bytes.
	DataBytes uint64
	// Created is when it was created, in UTC.
	Created time.Time
	// LastAppend is when its newest event was committed; the zero time if it has no events.
	LastAppend time.Time
	// Head is the last hash of its chain.
	Head Hash
}

// CreateStream creates a stream, or returns the id of the existing one with the same name and
// class. The data class decides what is audited: for [DataClassPHI], every read and query. It
// returns [ErrStreamExists] if a stream of that name has another data class.
func (c *Client) CreateStream(ctx context.Context, name string, class DataClass) (StreamID, error) {
	return c.CreateStreamWith(ctx, name, class, StreamParams{})
}

// StreamParams are the options of [Client.CreateStreamWith].
type StreamParams struct {
	_ keyed
	// ExactName checks the case of an existing stream's name on a server of 0.1.1 too. Later
	// databases always reject another case with [ErrStreamExists].
	ExactName bool
}

// CreateStreamWith is [Client.CreateStream] with options.
func (c *Client) CreateStreamWith(
	ctx context.Context, name string, class DataClass, params StreamParams,
) (StreamID, error) {
	var flags uint32
	if params.ExactName {
		flags = native.CreateExactName
	}
	call, err := c.beginTraced(ctx, TracedCall{Operation: "create_stream"})
	if err != nil {
		return 0, err
	}
	defer call.Release()
	err = c.finish(ctx, call, native.SubmitStreamCreate(c.handle, call.Queue(),
		unsafe.StringData(name), uintptr(len(name)), uint8(class), flags,
		&call.Options, call.Tag, &call.Operation, &call.Detail))
	return StreamID(call.Completion.Values[0]), err
}

// StreamInfo returns information about a stream, given its id.
func (c *Client) StreamInfo(ctx context.Context, stream StreamID) (StreamInfo, error) {
	call, err := c.beginTraced(ctx, TracedCall{Operation: "stream_info", Stream: stream})
	if err != nil {
		return StreamInfo{}, err
	}
	defer call.Release()
	err = c.finish(ctx, call, native.SubmitStreamInfo(c.handle, call.Queue(), uint64(stream),
		&call.Options, call.Tag, &call.Operation, &call.Detail))
	return copyStreamInfo(call), err
}

// StreamByName returns information about a stream, given its name, which is not case-sensitive.
func (c *Client) StreamByName(ctx context.Context, name string) (StreamInfo, error) {
	call, err := c.beginTraced(ctx, TracedCall{Operation: "stream_info"})
	if err != nil {
		return StreamInfo{}, err
	}
	defer call.Release()
	err = c.finish(ctx, call, native.SubmitStreamByName(c.handle, call.Queue(),
		unsafe.StringData(name), uintptr(len(name)),
		&call.Options, call.Tag, &call.Operation, &call.Detail))
	return copyStreamInfo(call), err
}

// copyStreamInfo returns a call's stream; it is empty if the call failed.
func copyStreamInfo(call *native.Call) StreamInfo {
	if call.Completion.Result == 0 {
		return StreamInfo{}
	}
	info := native.At[native.StreamInfo](native.At[native.StreamList](call.Completion.Result).Streams)
	return StreamInfo{
		ID:         StreamID(info.StreamID),
		Name:       native.Text(info.Name, info.NameLen),
		DataClass:  DataClass(info.DataClass),
		NextOffset: Offset(info.NextOffset),
		DataBytes:  info.DataBytes,
		Created:    moment(info.CreatedNS),
		LastAppend: moment(info.LastTimestampNS),
		Head:       info.Head,
	}
}

func readStreamInfo(r record) StreamInfo {
	return StreamInfo{
		ID:         StreamID(r.number()),
		Name:       string(r.data()),
		DataClass:  DataClass(r.number()),
		NextOffset: Offset(r.number()),
		Created:    moment(r.number()),
		LastAppend: moment(r.number()),
		DataBytes:  r.number(),
		Head:       Hash(r.data()),
	}
}
