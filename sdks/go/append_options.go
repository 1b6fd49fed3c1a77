package kimberlite

import (
	"runtime"
	"slices"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// AppendOption is an option of an append or a transaction, such as [ExpectedOffset], [Key],
// [Idempotent] or [Conditions].
type AppendOption struct {
	expected Offset
	key      *AppendKey
	repeat   *Repeat
	// conditions is a pointer so that options remain comparable.
	conditions *[]SubjectCondition
	// generated numbers the options of generated_options.go from 1. Their value is number or text.
	generated int
	number    uint64
	text      string
}

// ExpectedOffset appends only if this is the stream's next offset. Otherwise the append returns
// [ErrOffsetMismatch], whose [Error.Value] is the actual next offset.
func ExpectedOffset(offset Offset) AppendOption { return AppendOption{expected: offset} }

// Key makes a write safe to retry. A retry with the same key and events returns the result of the
// first attempt if that committed, and otherwise appends them. Use the [Error.AppendKey] of a
// failed call, or number the appends of a producer from [Client.OpenProducer].
func Key(key AppendKey) AppendOption { return AppendOption{key: &key} }

// Repeat says whether an [Idempotent] write found its events already stored.
type Repeat uint8

const (
	// RepeatNo means that the write appended its events.
	RepeatNo Repeat = native.RepeatNo
	// RepeatYes means that they were already stored.
	RepeatYes Repeat = native.RepeatYes
	// RepeatUnknown means that the server did not report it.
	RepeatUnknown Repeat = native.RepeatUnknown
)

// ReportRepeat stores whether a successful write was a repeat. This is not a field of the result,
// so that the result of a repeat equals the original. With nil, it has no effect.
func ReportRepeat(repeat *Repeat) AppendOption {
	if repeat == nil {
		return Conditions()
	}
	return AppendOption{repeat: repeat}
}

// Conditions appends only if all conditions hold, and otherwise returns [ErrOffsetMismatch]. If the
// option is repeated, all its conditions apply.
func Conditions(conditions ...SubjectCondition) AppendOption {
	conditions = slices.Clone(conditions)
	return AppendOption{conditions: &conditions}
}

// keyed, as a blank field, prevents unkeyed literals, so that a struct can gain fields.
type keyed struct{}

// SubjectCondition requires that a stream has no event for a subject at or after an offset.
type SubjectCondition struct {
	_ keyed
	// Subject is the subject to check.
	Subject string
	// SinceOffset is the [Page.ResumeOffset] of the forward read that the write is based on, or the
	// [Page.StreamEndOffset] of a backwards read from the end. With 0, the subject must be new.
	SinceOffset Offset
	// Stream is the stream to check. It defaults to an append's stream; transactions require it.
	Stream StreamID
}

// appendSettings is the combination of a call's options.
type appendSettings struct {
	appendStrings
	repeat     *Repeat
	native     native.AppendOptions
	conditions []SubjectCondition
}

func combine(options []AppendOption) (s appendSettings, err error) {
	for _, option := range options {
		switch {
		case option.key != nil:
			if option.key.ProducerID == 0 {
				return s, failed(ErrInvalidArgument, "key.ProducerID is 0; it must be at least 1")
			}
			s.native.Flags |= native.AppendWithKey
			s.native.KeyProducerID = option.key.ProducerID
			s.native.KeySequence = option.key.Sequence
		case option.generated != 0:
			s.set(option)
		case option.repeat != nil:
			s.native.Flags |= native.AppendReportRepeat
			s.repeat = option.repeat
		case option.conditions != nil:
			s.conditions = append(s.conditions, *option.conditions...)
		case option.expected == native.AnyOffset:
			return s, failed(ErrInvalidArgument,
				"the expected offset is %d, but no stream is that long", option.expected)
		default:
			s.native.Flags |= native.AppendExpectOffset
			s.native.ExpectedOffset = uint64(option.expected)
		}
	}
	return s, nil
}

// pinned returns the options for the library, which are valid until the pinner is released.
func (s *appendSettings) pinned(pinner *runtime.Pinner, attributes uint32) *native.AppendOptions {
	conditions := make([]native.SubjectCondition, len(s.conditions))
	for i, condition := range s.conditions {
		conditions[i] = native.SubjectCondition{
			StreamID:    uint64(condition.Stream),
			SinceOffset: uint64(condition.SinceOffset),
			Subject:     pinText(pinner, condition.Subject),
			SubjectLen:  uintptr(len(condition.Subject)),
		}
	}
	options := s.native
	options.Size, options.Attributes = uint32(unsafe.Sizeof(options)), attributes
	options.Conditions = pinSlice(pinner, conditions)
	options.ConditionCount = uintptr(len(conditions))
	s.pin(pinner, &options)
	return &options
}
