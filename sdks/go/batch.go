package kimberlite

import (
	"encoding/binary"
	"math"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// batch is a batch of events, packed for the library: the data of each, then a column of values for
// each attribute in the set.
type batch struct {
	// data is one of the buffers, or the caller's only event.
	data       []byte
	lengths    []uint32
	count      int
	attributes uint32
	buffer     []byte
	// sendBuffer is the address of the library's buffer for a large batch, or 0.
	sendBuffer uintptr
}

// batches can be reused, because the library needs no Go memory after the submission returns.
var batches = sync.Pool{New: func() any { return new(batch) }}

// keptBytes is the size up to which a batch is reused; keeping a larger one would waste memory.
const keptBytes = 1 << 20

func newBatch(count int) *batch {
	b := batches.Get().(*batch)
	*b = batch{lengths: b.lengths[:0], count: count, buffer: b.buffer[:0]}
	return b
}

// sendBufferBytes is the size from which the library sends its own buffer without copying it.
const sendBufferBytes = 16 << 10

// reserve returns memory for the packed events. If the library has none, the append reports why.
func (b *batch) reserve(size int) []byte {
	if size >= sendBufferBytes && native.Load() == nil &&
		native.BufferReserve(uintptr(size), &b.sendBuffer, nil) == 0 {
		return native.Slice[byte](b.sendBuffer, uintptr(size))
	}
	b.buffer = slices.Grow(b.buffer, size)
	return b.buffer[:size]
}

// isInSendBuffer is false for small batches.
func (b *batch) isInSendBuffer() bool {
	return b.sendBuffer != 0 && unsafe.SliceData(b.data) == native.At[byte](b.sendBuffer)
}

// release must be called exactly once, because the garbage collector does not free a send buffer.
func (b *batch) release() {
	b.data = nil
	if b.sendBuffer != 0 {
		native.BufferReserve(0, &b.sendBuffer, nil)
	}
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
	data, end := b.reserve(total), 0
	for _, event := range events {
		end += copy(data[end:], event)
	}
	b.data = data
	return b
}

// packEvents packs events with attributes. One pass sizes the columns, and another fills them.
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
	b.data = b.reserve(data + types + subjects + ids + times + metadata)[:data]
	// The columns are views of both slices, which must not move.
	b.lengths = slices.Grow(b.lengths, maxColumns*len(events))
	dataColumn := column{data: b.data, lengths: b.nextLengths()}
	typeColumn := b.nextColumn(native.AttributeType, types)
	subjectColumn := b.nextColumn(native.AttributeSubject, subjects)
	idColumn := b.nextColumn(native.AttributeEventID, ids)
	timeColumn := b.nextColumn(native.AttributeTime, times)
	metadataColumn := b.nextColumn(native.AttributeMetadata, metadata)
	for i := range events {
		e := &events[i]
		put(&dataColumn, i, e.Data)
		put(&typeColumn, i, e.Type)
		put(&subjectColumn, i, e.Subject)
		put(&idColumn, i, e.EventID)
		put(&metadataColumn, i, e.Metadata)
	}
	if err := timeColumn.putTimes(events); err != nil {
		b.release()
		return nil, err
	}
	return b, nil
}

const maxColumns = 6

// column is the part of a batch that holds the data or one attribute.
type column struct {
	data    []byte
	lengths []uint32
	end     int
}

// nextColumn adds a column whose values have this total size, unless it is empty.
func (b *batch) nextColumn(attribute, size int) column {
	if size == 0 {
		return column{}
	}
	b.attributes |= 1 << attribute
	start := len(b.data)
	b.data = b.data[:start+size]
	return column{data: b.data[start:], lengths: b.nextLengths()}
}

// put stores an event's value, unless the batch does not have the column.
func put[T string | []byte](c *column, index int, value T) {
	if index < len(c.lengths) {
		c.lengths[index] = length32(len(value))
		c.end += copy(c.data[c.end:], value)
	}
}

const timeBytes = 8

// The times that fit into 64 bits of nanoseconds.
var firstTime, lastTime = time.Unix(0, math.MinInt64), time.Unix(0, math.MaxInt64)

func (c *column) putTimes(events []NewEvent) error {
	for i := range c.lengths {
		value := make([]byte, 0, timeBytes)
		if at := events[i].Time; !at.IsZero() {
			if at.Before(firstTime) || at.After(lastTime) {
				return failed(ErrInvalidArgument, "event %d's time does not fit into 64 bits of "+
					"nanoseconds; it must lie in the years 1678 to 2261", i)
			}
			value = binary.LittleEndian.AppendUint64(value, uint64(at.UnixNano()))
		}
		put(c, i, value)
	}
	return nil
}
