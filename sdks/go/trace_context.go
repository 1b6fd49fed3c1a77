package kimberlite

import (
	"cmp"
	"math/bits"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// writeID includes the batch's size because different databases issue the same keys.
type writeID struct {
	key   AppendKey
	bytes int
}

// contextCache holds the traceparent of the newest writes whose outcome was unknown.
type contextCache struct {
	mutex  sync.Mutex
	values map[writeID]string
	order  []writeID
}

const maxRetryContexts = 65536

// retryContexts is shared by all clients, because a retry may use a new one.
var retryContexts = contextCache{values: map[writeID]string{}}

func (c *contextCache) get(id writeID) string {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	return c.values[id]
}

func (c *contextCache) put(id writeID, traceparent string) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if _, known := c.values[id]; !known {
		if traceparent == "" {
			return
		}
		c.order = append(c.order, id)
	}
	c.values[id] = traceparent
	if len(c.order) > maxRetryContexts {
		delete(c.values, c.order[0])
		c.order = c.order[1:]
	}
}

// columnLengths returns the index at which a column's lengths belong, and a copy of them.
func (b *batch) columnLengths(attribute int) (int, []uint32) {
	first := (1 + bits.OnesCount32(b.attributes&(1<<attribute-1))) * b.count
	lengths := make([]uint32, b.count)
	if b.attributes&(1<<attribute) != 0 {
		copy(lengths, b.lengths[first:])
	}
	return first, lengths
}

// addTraceparent rewrites the metadata, which is the last column, unless it would exceed a limit.
func (b *batch) addTraceparent(traceparent string) {
	member := `"traceparent":` + strconv.Quote(traceparent)
	_, ids := b.columnLengths(native.AttributeEventID)
	first, sizes := b.columnLengths(native.AttributeMetadata)
	start := len(b.data)
	for _, size := range sizes {
		start -= int(size)
	}
	// Clipping forces a copy, because the data may be the caller's.
	data, rest := slices.Clip(b.data[:start]), string(b.data[start:])
	for i, size := range sizes {
		metadata := rest[:size]
		// An idempotent repeat of an event with an id must have identical content.
		if ids[i] == 0 {
			metadata = withMember(metadata, member)
		}
		data, rest, sizes[i] = append(data, metadata...), rest[size:], length32(len(metadata))
	}
	if len(data) > len(b.data) && len(data) <= LimitBatchBytes {
		b.data, b.lengths = data, append(b.lengths[:first], sizes...)
		b.attributes |= 1 << native.AttributeMetadata
	}
}

// withMember inserts the traceparent before the closing brace. Invalid JSON stays invalid.
func withMember(metadata, member string) string {
	object := cmp.Or(metadata, "{}")
	brace := strings.LastIndexByte(object, '}')
	// An escaped letter could spell the same name.
	if brace < 0 || strings.Contains(object, `"traceparent"`) ||
		strings.Contains(object, `\u006`) || strings.Contains(object, `\u007`) {
		return metadata
	}
	if !strings.HasSuffix(strings.TrimSpace(object[:brace]), "{") {
		member = "," + member
	}
	if len(object)+len(member) > LimitMetadataBytes {
		return metadata
	}
	return object[:brace] + member + object[brace:]
}
