package kimberlite

import (
	"encoding/hex"
	"time"
)

// StreamID identifies a stream of a tenant.
type StreamID uint64

// Offset is an event's number within its stream, counted from 0 without gaps.
type Offset uint64

// Position is a point in the database's history: an opaque number that only grows. Pass one that a
// call returned to another call, as [ReadOptions.MinPosition] or with [AtPosition].
type Position uint64

// Hash is a hash of a stream's chain.
type Hash [32]byte

// String returns the hash in hexadecimal digits.
func (h Hash) String() string { return hex.EncodeToString(h[:]) }

// Event is one event of a stream.
type Event struct {
	// Offset is its offset in the stream.
	Offset Offset
	// Timestamp is when it was committed, in UTC.
	Timestamp time.Time
	// Data is its bytes. Events that were read together share memory, so keeping one keeps the
	// memory of all; to avoid that, copy the data with bytes.Clone.
	Data []byte
	// Attributes is nil if it has none, and no [Source] either. Methods such as [Event.Type] work
	// for every event.
	Attributes *Attributes `json:",omitempty" kimberlite:"-"`
}
