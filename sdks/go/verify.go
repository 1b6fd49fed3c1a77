package kimberlite

import (
	"context"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Verification is the result of verifying a stream's hash chain.
type Verification struct {
	// Valid is whether every block matches the chain.
	Valid bool
	// Count is the number of events verified.
	Count uint64
	// FirstBadOffset is the first offset of the block that does not match the chain, if the stream
	// is not valid.
	FirstBadOffset Offset
	// Head is the last hash of the chain that was verified.
	Head Hash
	// Position is the position that the result reflects.
	Position Position
}

// Verify verifies the stream's hash chain on the server.
func (c *Client) Verify(ctx context.Context, stream StreamID) (Verification, error) {
	return c.verify(ctx, "verify", stream, native.SubmitVerify, false)
}

// VerifyLocally reads the stream up to its current end and verifies its hash chain in this process.
// It trusts the server only for the stream's name, class and head: the result is invalid if events
// are withheld or if the chain ends with another head.
func (c *Client) VerifyLocally(ctx context.Context, stream StreamID) (Verification, error) {
	return c.verify(ctx, "verify_locally", stream, native.SubmitVerifyLocally, true)
}

// submitVerify is the function for either kind of verification.
type submitVerify func(
	client, queue uintptr, stream uint64, options *native.CallOptions,
	tag uint64, operation *uint64, detail *uintptr,
) uint32

func (c *Client) verify(
	ctx context.Context, name string, stream StreamID, submit submitVerify, stepwise bool,
) (Verification, error) {
	call, err := c.beginTraced(ctx, TracedCall{Operation: name, Stream: stream})
	if err != nil {
		return Verification{}, err
	}
	defer call.Release()
	call.Stepwise = stepwise
	code := submit(c.handle, call.Queue(), uint64(stream),
		&call.Options, call.Tag, &call.Operation, &call.Detail)
	if err := c.finish(ctx, call, code); err != nil {
		return Verification{}, err
	}
	found := native.At[native.Verification](call.Completion.Result)
	verification := Verification{
		Valid:    found.Valid != 0,
		Count:    found.Count,
		Head:     found.Head,
		Position: Position(found.Position),
	}
	if found.FirstBadOffset != native.NoOffset {
		verification.FirstBadOffset = Offset(found.FirstBadOffset)
	}
	return verification, nil
}
