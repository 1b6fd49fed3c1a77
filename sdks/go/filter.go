package kimberlite

import (
	"cmp"
	"math"
	"runtime"
	"slices"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// OneOf is the condition that a value is in a list. Create it with [Only]. The zero value sets no
// condition.
type OneOf[T any] struct {
	values []T
	isSet  bool
}

// Only returns the condition that a value is one of these. If there are none, as in a nil slice,
// a call fails with [ErrInvalidArgument] instead of selecting everything.
func Only[T any](values ...T) OneOf[T] {
	return OneOf[T]{values: slices.Clone(values), isSet: true}
}

func (o OneOf[T]) isEmpty() bool { return o.isSet && len(o.values) == 0 }

// streamPrefix is unexported, so that a constant can be assigned to it, but a string variable,
// which may happen to be empty, needs [StartingWith].
type streamPrefix string

// emptyPrefix is a prefix that was given but is empty. No stream name has this character.
const emptyPrefix streamPrefix = "\x00"

// StartingWith converts a variable for [SubscribeParams.Prefix] or [ConsumeParams.Prefix]. If it
// is empty, a call fails with [ErrInvalidArgument] instead of selecting every stream.
func StartingWith(prefix string) streamPrefix {
	return cmp.Or(streamPrefix(prefix), emptyPrefix)
}

// Filter selects the events that have one of its types and one of its subjects; each list has up
// to [LimitFilterValues]:
//
//	kimberlite.Filter{Subjects: kimberlite.Only(patients...)}
//
// The events that pass have a [Source], even for the zero Filter, and their offsets have gaps.
type Filter struct {
	// Types are the types of which an event must have one.
	Types OneOf[string]
	// Subjects are the subjects of which an event must have one.
	Subjects OneOf[string]
}

// packedFilter is a filter for the library, with the memory that it points to.
type packedFilter struct {
	native  native.Filter
	text    []byte
	lengths []uint32
}

// packed packs the filter, and the conditions of a follower on streams.
func (f *Filter) packed(prefix streamPrefix, classes OneOf[DataClass]) (*packedFilter, error) {
	switch {
	case f == nil:
		return nil, nil
	case f.Types.isEmpty():
		return nil, emptyCondition("Types")
	case f.Subjects.isEmpty():
		return nil, emptyCondition("Subjects")
	case classes.isEmpty():
		return nil, emptyCondition("DataClasses")
	case prefix == emptyPrefix:
		return nil, emptyCondition("Prefix")
	}
	p := &packedFilter{text: []byte(prefix), native: native.Filter{
		PrefixLen:    length32(len(prefix)),
		TypeCount:    length32(len(f.Types.values)),
		SubjectCount: length32(len(f.Subjects.values)),
	}}
	for i, class := range classes.values {
		bit := uint32(1) << class
		if bit == 0 {
			return nil, failed(ErrInvalidDataClass, "DataClasses[%d] is %s", i, class)
		}
		p.native.DataClasses |= bit
	}
	for _, list := range [][]string{f.Types.values, f.Subjects.values} {
		for _, text := range list {
			p.text, p.lengths = append(p.text, text...), append(p.lengths, length32(len(text)))
		}
	}
	return p, nil
}

func emptyCondition(name string) error {
	return failed(ErrInvalidArgument, "%s is empty; omit it to select all", name)
}

// length32 converts a length. One above 32 bits exceeds every limit, and still does after this.
func length32(length int) uint32 { return uint32(min(uint64(length), math.MaxUint32)) }

// pinned returns the filter's address, which is valid until the pinner is released; 0 for nil.
func (p *packedFilter) pinned(pinner *runtime.Pinner) uintptr {
	if p == nil {
		return 0
	}
	// This is a copy, because goroutines may share an iterator and its filter.
	filter := p.native
	filter.Text, filter.TextLen = pinSlice(pinner, p.text), uintptr(len(p.text))
	filter.Lens = pinSlice(pinner, p.lengths)
	return pin(pinner, &filter)
}
