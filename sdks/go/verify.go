package kimberlite

import "github.com/kimberlitedb/kimberlite-go/internal/native"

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

func readVerification(r record) Verification {
	found := Verification{Valid: r.number() != 0, Count: r.number()}
	if bad := r.number(); bad != native.NoOffset {
		found.FirstBadOffset = Offset(bad)
	}
	found.Head, found.Position = Hash(r.data()), Position(r.number())
	return found
}
