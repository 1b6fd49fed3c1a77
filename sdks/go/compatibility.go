package kimberlite

// This file keeps programs written for earlier releases compiling. Everything in it forwards to an
// options form. Its structs cannot gain fields, because programs may use unkeyed literals.

import (
	"context"
	"iter"
)

// AppendResult is superseded by [Client.AppendEvents].
func (c *Client) AppendResult(
	ctx context.Context, stream StreamID, events [][]byte, options ...AppendOption,
) (AppendResult, error) {
	return c.append(ctx, byID(stream), packData(events), options)
}

// AppendWithKey is superseded by the option [Key].
func (c *Client) AppendWithKey(
	ctx context.Context, key AppendKey, stream StreamID, events [][]byte, options ...AppendOption,
) (AppendResult, error) {
	return c.append(ctx, byID(stream), packData(events), append([]AppendOption{Key(key)}, options...))
}

// AppendEventsWithKey is superseded by the option [Key].
func (c *Client) AppendEventsWithKey(
	ctx context.Context, key AppendKey, stream StreamID, events []NewEvent, options ...AppendOption,
) (AppendResult, error) {
	return c.AppendEvents(ctx, stream, events, append([]AppendOption{Key(key)}, options...)...)
}

// TransactWithKey is superseded by [Client.TransactWith].
func (c *Client) TransactWithKey(
	ctx context.Context, key AppendKey, steps ...Step,
) (TransactResult, error) {
	return c.TransactWith(ctx, steps, Key(key))
}

// ReadPage is superseded by [Client.ReadWith].
func (c *Client) ReadPage(ctx context.Context, stream StreamID, options ReadOptions) (Page, error) {
	return c.ReadWith(ctx, stream, options.params(nil))
}

// ReadFiltered is superseded by [Client.ReadWith].
func (c *Client) ReadFiltered(
	ctx context.Context, stream StreamID, filter Filter, options ReadOptions,
) (Page, error) {
	return c.ReadWith(ctx, stream, options.params(&filter))
}

// IterOptions is superseded by [ReadParams].
type IterOptions struct {
	// FromOffset is [ReadParams.FromOffset].
	FromOffset Offset
	// PageEvents is [ReadParams.MaxEvents].
	PageEvents int
	// Borrow is [ReadParams.Borrow].
	Borrow bool
}

func (o IterOptions) params(filter *Filter) ReadParams {
	return ReadParams{
		FromOffset: o.FromOffset, MaxEvents: o.PageEvents, Borrow: o.Borrow, Filter: filter,
	}
}

// Events is superseded by [Client.EventsWith].
func (c *Client) Events(
	ctx context.Context, stream StreamID, options IterOptions,
) iter.Seq2[Event, error] {
	return c.EventsWith(ctx, stream, options.params(nil))
}

// EventsFiltered is superseded by [Client.EventsWith].
func (c *Client) EventsFiltered(
	ctx context.Context, stream StreamID, filter Filter, options IterOptions,
) iter.Seq2[Event, error] {
	return c.EventsWith(ctx, stream, options.params(&filter))
}

// Pages is superseded by [Client.PagesWith].
func (c *Client) Pages(
	ctx context.Context, stream StreamID, options IterOptions,
) iter.Seq2[Page, error] {
	return c.PagesWith(ctx, stream, options.params(nil))
}

// PagesFiltered is superseded by [Client.PagesWith].
func (c *Client) PagesFiltered(
	ctx context.Context, stream StreamID, filter Filter, options IterOptions,
) iter.Seq2[Page, error] {
	return c.PagesWith(ctx, stream, options.params(&filter))
}

// SubscribeFiltered is superseded by [Client.SubscribeWith].
func (c *Client) SubscribeFiltered(
	ctx context.Context, stream StreamID, from Offset, filter Filter,
) (*Subscription, error) {
	return c.SubscribeWith(ctx, stream, SubscribeParams{FromOffset: from, Filter: &filter})
}

// FollowOptions is superseded by [SubscribeParams].
type FollowOptions struct {
	// From is [SubscribeParams.From].
	From Place
	// Prefix is [SubscribeParams.Prefix].
	Prefix string
	// DataClasses is [SubscribeParams.DataClasses].
	DataClasses []DataClass
	// Types is [Filter.Types].
	Types []string
	// Subjects is [Filter.Subjects].
	Subjects []string
}

func (o FollowOptions) params() SubscribeParams {
	return SubscribeParams{
		From: o.From, Prefix: o.Prefix, DataClasses: o.DataClasses,
		Filter: &Filter{o.Types, o.Subjects},
	}
}

// Follow is superseded by [Client.FollowWith].
func (c *Client) Follow(ctx context.Context, options FollowOptions) (*Subscription, error) {
	return c.FollowWith(ctx, options.params())
}

// Reader is superseded by [Client.ReaderWith].
func (c *Client) Reader(
	ctx context.Context, name string, options FollowOptions,
) (*NamedReader, error) {
	return c.ReaderWith(ctx, name, options.params())
}
