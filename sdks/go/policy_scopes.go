package kimberlite

import "context"

// SetStreamPolicy sets the retention policy of one stream, which replaces options.Stream and
// options.StreamName. Unlike [Client.SetPolicy], it cannot cover the whole tenant by accident:
// stream 0 is rejected.
func (c *Client) SetStreamPolicy(
	ctx context.Context,
	stream StreamID,
	options SetPolicyOptions,
) (SetPolicyResult, error) {
	options.Stream, options.StreamName = &stream, nil
	return c.SetPolicy(ctx, options)
}

// SetPrefixPolicy sets the retention policy of the streams whose names start with prefix, which
// replaces options.Prefix. An empty prefix is rejected.
func (c *Client) SetPrefixPolicy(
	ctx context.Context,
	prefix string,
	options SetPolicyOptions,
) (SetPolicyResult, error) {
	options.Prefix = &prefix
	return c.SetPolicy(ctx, options)
}
