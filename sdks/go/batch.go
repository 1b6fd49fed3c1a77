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

// nextLengths adds the lengths of one column, which the caller must fill in.
func (b *batch) nextLengths() []uint32 {
	start := len(b.lengths)
	b.lengths = slices.Grow(b.lengths, b.count)[:start+b.count]
	return b.lengths[start:]
}

// packData packs events without attributes.
func packData(events [][]byte) *batch {
	b, total := newBatch(len(events)), 0
	lengths := b.nextLengths()
	for i, event := range events {
		total += len(event)
		lengths[i] = length32(len(event))
	}
	if len(events) == 1 {
		b.data = events[0]
		return b
	}
	data, end := slices.Grow(b.buffer, total)[:total], 0
	for _, event := range events {
		end += copy(data[end:], event)
	}
	b.data, b.buffer = data, data
	return b
}

// packEvents packs events with their attributes. It only visits the columns that have a value.
func packEvents(events []NewEvent) (*batch, error) {
	var data, types, subjects, ids, times, metadata int
	for i := range events {
		e := &events[i]
		data, types, subjects = data+len(e.Data), types+len(e.Type), subjects+len(e.Subject)
		ids, metadata = ids+len(e.EventID), metadata+len(e.Metadata)
		if !e.Time.IsZero() {
			times += timeBytes
		}
	}
	b := newBatch(len(events))
	b.buffer = slices.Grow(b.buffer, data+types+subjects+ids+times+metadata)[:data]
	room, lengths, end := b.buffer, b.nextLengths(), 0
	for i := range events {
		lengths[i] = length32(len(events[i].Data))
		end += copy(room[end:], events[i].Data)
	}
	b.addTexts(native.AttributeType, types, events)
	b.addTexts(native.AttributeSubject, subjects, events)
	b.addTexts(native.AttributeEventID, ids, events)
	if times > 0 {
		if err := b.addTimes(events); err != nil {
			return nil, err
		}
	}
	b.addTexts(native.AttributeMetadata, metadata, events)
	b.data = b.buffer
	return b, nil
}

// addTexts adds a column whose values have this total size, unless it is empty.
func (b *batch) addTexts(attribute, size int, events []NewEvent) {
	if size == 0 {
		return
	}
	b.attributes |= 1 << attribute
	end := len(b.buffer)
	room, lengths := b.buffer[:end+size], b.nextLengths()
	for i := range events {
		value := events[i].text(attribute)
		lengths[i] = length32(len(value))
		end += copy(room[end:], value)
	}
	b.buffer = room
}

func (e *NewEvent) text(attribute int) string {
	switch attribute {
	case native.AttributeType:
		return e.Type
	case native.AttributeSubject:
		return e.Subject
	case native.AttributeEventID:
		return e.EventID
	}
	return e.Metadata
}

const timeBytes = 8

// The times that fit into 64 bits of nanoseconds.
var firstTime, lastTime = time.Unix(0, math.MinInt64), time.Unix(0, math.MaxInt64)

func (b *batch) addTimes(events []NewEvent) error {
	b.attributes |= 1 << native.AttributeTime
	lengths := b.nextLengths()
	for i := range events {
		before := len(b.buffer)
		if at := events[i].Time; !at.IsZero() {
			if at.Before(firstTime) || at.After(lastTime) {
				return failed(ErrInvalidArgument, "event %d's time does not fit into 64 bits of "+
					"nanoseconds; it must lie in the years 1678 to 2261", i)
			}
			b.buffer = binary.LittleEndian.AppendUint64(b.buffer, uint64(at.UnixNano()))
		}
		lengths[i] = length32(len(b.buffer) - before)
	}
	return nil
}
