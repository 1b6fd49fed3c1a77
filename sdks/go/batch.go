package kimberlite

import (
	"encoding/binary"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// batch is a batch of events, packed for the library: the data of each, then a column of values for
// each attribute in the set.
type batch struct {
	// data is the buffer, or the caller's only event.
	data       []byte
	lengths    []uint32
	count      int
	attributes uint32
	buffer     []byte
}

// batches can be reused, because the library copies the events before the submission returns.
var batches = sync.Pool{New: func() any { return new(batch) }}

// keptBytes is the size up to which a batch is reused; keeping a larger one would waste memory.
const keptBytes = 1 << 20

func newBatch(count int) *batch {
	b := batches.Get().(*batch)
	*b = batch{lengths: b.lengths[:0], count: count, buffer: b.buffer[:0]}
	return b
}

func (b *batch) release() {
	b.data = nil
	if cap(b.buffer) <= keptBytes {
		batches.Put(b)
	}
}

func (b *batch) addLength(length int) { b.lengths = append(b.lengths, length32(length)) }

// packData packs events without attributes.
func packData(events [][]byte) *batch {
	b, total := newBatch(len(events)), 0
	for _, event := range events {
		total += len(event)
		b.addLength(len(event))
	}
	if len(events) == 1 {
		b.data = events[0]
		return b
	}
	data := slices.Grow(b.buffer, total)
	for _, event := range events {
		data = append(data, event...)
	}
	b.data, b.buffer = data, data
	return b
}

// packEvents packs events with their attributes.
func packEvents(events []NewEvent) (*batch, error) {
	b, total := newBatch(len(events)), len(events)*binary.Size(int64(0))
	for i := range events {
		e := &events[i]
		total += len(e.Data) + len(e.Type) + len(e.Subject) + len(e.EventID) + len(e.Metadata)
	}
	b.buffer = slices.Grow(b.buffer, total)
	for i := range events {
		b.buffer = append(b.buffer, events[i].Data...)
		b.addLength(len(events[i].Data))
	}
	b.addTexts(native.AttributeType, events, func(e *NewEvent) string { return e.Type })
	b.addTexts(native.AttributeSubject, events, func(e *NewEvent) string { return e.Subject })
	b.addTexts(native.AttributeEventID, events, func(e *NewEvent) string { return e.EventID })
	if err := b.addTimes(events); err != nil {
		return nil, err
	}
	b.addTexts(native.AttributeMetadata, events, func(e *NewEvent) string { return e.Metadata })
	b.data = b.buffer
	return b, nil
}

func (b *batch) addTexts(attribute int, events []NewEvent, text func(*NewEvent) string) {
	start := len(b.buffer)
	for i := range events {
		value := text(&events[i])
		b.buffer = append(b.buffer, value...)
		b.addLength(len(value))
	}
	b.endColumn(attribute, start)
}

// The times that fit into 64 bits of nanoseconds.
var firstTime, lastTime = time.Unix(0, math.MinInt64), time.Unix(0, math.MaxInt64)

func (b *batch) addTimes(events []NewEvent) error {
	start := len(b.buffer)
	for i := range events {
		before := len(b.buffer)
		if at := events[i].Time; !at.IsZero() {
			if at.Before(firstTime) || at.After(lastTime) {
				return failed(ErrInvalidArgument, "event %d's time does not fit into 64 bits of "+
					"nanoseconds; it must lie in the years 1678 to 2261", i)
			}
			b.buffer = binary.LittleEndian.AppendUint64(b.buffer, uint64(at.UnixNano()))
		}
		b.addLength(len(b.buffer) - before)
	}
	b.endColumn(native.AttributeTime, start)
	return nil
}

// endColumn keeps the column that begins at start in the buffer, unless no event has a value in it.
func (b *batch) endColumn(attribute, start int) {
	if len(b.buffer) > start {
		b.attributes |= 1 << attribute
	} else {
		b.lengths = b.lengths[:len(b.lengths)-b.count]
	}
}
