package kimberlite

import (
	"context"
	"iter"
	"runtime"
)

// AppendNamed is [Client.AppendEvents] by stream name. The client caches the name's id.
func (c *Client) AppendNamed(
	ctx context.Context, name string, events []NewEvent, options ...AppendOption,
) (AppendResult, error) {
	packed, err := packEvents(events)
	if err != nil {
		return AppendResult{}, err
	}
	return c.append(ctx, byName(name), packed, options)
}

// ReadNamed is [Client.ReadWith] by stream name.
func (c *Client) ReadNamed(ctx context.Context, name string, params ReadParams) (Page, error) {
	return c.read(ctx, byName(name), params)
}

// EventsNamed is [Client.EventsWith] by stream name.
func (c *Client) EventsNamed(
	ctx context.Context, name string, params ReadParams,
) iter.Seq2[Event, error] {
	return eventsOf(ctx, c.PagesNamed(ctx, name, params))
}

// PagesNamed is [Client.PagesWith] by stream name.
func (c *Client) PagesNamed(
	ctx context.Context, name string, params ReadParams,
) iter.Seq2[Page, error] {
	return c.pages(ctx, byName(name), params)
}

// streamArgument is the stream of a read or an append: an id, or 0 and a name.
type streamArgument struct {
	id      StreamID
	name    string
	isNamed bool
}

func byID(id StreamID) streamArgument { return streamArgument{id: id} }

func byName(name string) streamArgument { return streamArgument{name: name, isNamed: true} }

// pinnedName returns NULL for an id.
func (s streamArgument) pinnedName(pinner *runtime.Pinner) (address, length uintptr) {
	if !s.isNamed {
		return 0, 0
	}
	return pinText(pinner, s.name), uintptr(len(s.name))
}
