package kimberlite

import (
	"context"
	"encoding/binary"
	"slices"
	"time"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// Ptr returns a pointer to a value, for options such as [PlaceHoldOptions.Subject]. They are
// pointers so that an accidentally empty value is an error, rather than the same as omitting it.
func Ptr[T any](value T) *T { return &value }

// atMostOne returns the options of a call that may omit them.
func atMostOne[T any](options []T) (chosen T, err error) {
	if len(options) > 1 {
		return chosen, failed(ErrInvalidArgument, "pass one options value, not %d", len(options))
	}
	if len(options) == 1 {
		chosen = options[0]
	}
	return chosen, nil
}

// record is the encoded arguments or result of an administrative call. Results are read in order;
// fields that the library lacks are zero.
type record []byte

func (r *record) put(name string, kind byte, number uint64) {
	*r = append(append(*r, byte(len(name))), name...)
	*r = binary.LittleEndian.AppendUint64(append(*r, kind), number)
}

func (r *record) putNumber(name string, value uint64) { r.put(name, native.FieldNumber, value) }

func (r *record) putFlag(name string, value bool) {
	if value {
		r.putNumber(name, 1)
	} else {
		r.putNumber(name, 0)
	}
}

func (r *record) putText(name, value string) {
	r.put(name, native.FieldBytes, uint64(len(value)))
	*r = append(*r, value...)
}

// putDuration rounds away from zero, so that the library rejects every negative duration.
func (r *record) putDuration(name string, value time.Duration) {
	r.putNumber(name, uint64(value/time.Millisecond+max(-1, min(1, value%time.Millisecond))))
}

func (r *record) number() uint64 {
	if len(*r) == 0 {
		return 0
	}
	value := (*r)[2+int((*r)[0]):]
	*r = value[8:]
	return binary.LittleEndian.Uint64(value)
}

// invoke runs a generated call. A stepwise one may send several requests, which the context's
// deadline limits together.
func (c *Client) invoke(
	ctx context.Context, traced TracedCall, number uint32, args record, stepwise bool,
) (record, error) {
	call, err := c.beginTraced(ctx, traced)
	if err != nil {
		return nil, err
	}
	defer call.Release()
	call.Stepwise = stepwise
	err = c.finish(ctx, call, native.SubmitInvoke(c.handle, call.Queue(), number,
		unsafe.SliceData(args), uintptr(len(args)),
		&call.Options, call.Tag, &call.Operation, &call.Detail))
	if err != nil {
		return nil, err
	}
	return copyRecord(call.Completion.Result), nil
}

func invokeOffline(number uint32, args record) (record, error) {
	if err := native.Load(); err != nil {
		return nil, loadError(err)
	}
	var result, detail uintptr
	data, length := unsafe.SliceData(args), uintptr(len(args))
	if code := native.InvokeOffline(number, data, length, &result, &detail); code != 0 {
		return nil, taken(code, detail)
	}
	defer native.RecordFree(result)
	return copyRecord(result), nil
}

func copyRecord(address uintptr) record {
	result := native.At[native.Record](address)
	return slices.Clone(native.Slice[byte](result.Data, result.DataLen))
}

func (r *record) data() record {
	length := r.number()
	data := (*r)[:length:length]
	*r = (*r)[length:]
	return data
}

func readList[T any](list record, read func(*record) T) []T {
	elements := []T{}
	for len(list) > 0 {
		elements = append(elements, read(&list))
	}
	return elements
}
