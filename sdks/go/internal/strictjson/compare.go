package strictjson

import (
	"bytes"
	"encoding/json"
	"fmt"
	"reflect"
	"time"
	"unicode/utf8"
	"unsafe"
)

var timeType = reflect.TypeFor[time.Time]()

// Compare returns an error that names the first field in which two values of one type differ.
// Nil and empty slices and maps are equal, and so are times with the same instant and offset.
func Compare(written, read any) error {
	before, after := reflect.ValueOf(written), reflect.ValueOf(read)
	// Flat structs need no visit of their fields' tags.
	if before.Comparable() && written == read {
		return nil
	}
	return comparison{}.values(addressable(before), addressable(after)).orNil()
}

// comparison holds the pairs of pointers and maps seen so far, because a type that decodes itself
// can build a cycle.
type comparison map[visit]bool

type visit struct {
	goType        reflect.Type
	written, read unsafe.Pointer
}

func addressable(value reflect.Value) reflect.Value {
	copied := reflect.New(value.Type()).Elem()
	copied.Set(value)
	return copied
}

// values compares two addressable values of one type.
func (seen comparison) values(written, read reflect.Value) *fieldError {
	kind := written.Kind()
	if kind == reflect.Pointer || kind == reflect.Map {
		pair := visit{written.Type(), written.UnsafePointer(), read.UnsafePointer()}
		if pair.written == pair.read || seen[pair] {
			return nil
		}
		seen[pair] = true
	}
	switch kind {
	case reflect.Pointer, reflect.Interface:
		before, after := written.Elem(), read.Elem()
		switch {
		case !before.IsValid() || !after.IsValid():
			return changedUnless(before.IsValid() == after.IsValid())
		case before.Type() != after.Type() && isPlain(before):
			return changedUnless(isValidUTF8(before) &&
				bytes.Equal(marshal(before.Interface()), marshal(after.Interface())))
		case before.Type() != after.Type():
			return problem(fmt.Sprintf("has the type %s, but would be read as %s; declare its type",
				before.Type(), after.Type()))
		case kind == reflect.Interface:
			before, after = addressable(before), addressable(after)
		}
		return seen.values(before, after)
	case reflect.Struct:
		return seen.structs(written, read)
	case reflect.Slice, reflect.Array, reflect.Map:
		return seen.items(written, read)
	case reflect.Func:
		return changedUnless(written.Pointer() == read.Pointer())
	}
	return changedUnless(written.Equal(read))
}

// isPlain reports whether JSON shows the whole meaning of a value: a built-in number, string or
// boolean, or a list or map of these. Bytes would be read as their Base64 string.
func isPlain(value reflect.Value) bool {
	goType := value.Type()
	if goType.PkgPath() != "" {
		return false
	}
	switch kind := goType.Kind(); kind {
	case reflect.Interface:
		return value.IsNil() || isPlain(value.Elem())
	case reflect.Slice, reflect.Array, reflect.Map:
		for _, item := range value.Seq2() {
			if !isPlain(item) {
				return false
			}
		}
		if kind == reflect.Map {
			return goType.Key() == reflect.TypeFor[string]()
		}
		return goType.Elem().Kind() != reflect.Uint8
	default:
		return kind == reflect.String || (kind >= reflect.Bool && kind <= reflect.Float64)
	}
}

// isValidUTF8 checks all strings in a plain value. Encoding replaces invalid bytes.
func isValidUTF8(value reflect.Value) bool {
	switch value.Kind() {
	case reflect.String:
		return utf8.ValidString(value.String())
	case reflect.Interface:
		return isValidUTF8(value.Elem())
	case reflect.Slice, reflect.Array, reflect.Map:
		for key, item := range value.Seq2() {
			if !isValidUTF8(key) || !isValidUTF8(item) {
				return false
			}
		}
	}
	return true
}

func changedUnless(equal bool) *fieldError {
	if equal {
		return nil
	}
	return problem("would be read as a different value")
}

func (seen comparison) items(written, read reflect.Value) *fieldError {
	switch {
	case written.Type() == reflect.TypeFor[json.RawMessage]() && written.Len() > 0:
		// Encoding changes its white space and escapes.
		var before, after any
		return changedUnless(parse(written.Bytes(), &before) && parse(read.Bytes(), &after) &&
			reflect.DeepEqual(before, after))
	case written.Len() != read.Len():
		return changedUnless(false)
	case written.Kind() == reflect.Map:
		for key, item := range written.Seq2() {
			other := read.MapIndex(key)
			if !other.IsValid() {
				return problem("would be read with different keys")
			}
			if err := seen.values(addressable(item), addressable(other)); err != nil {
				return err.under(anyKey)
			}
		}
	case written.Type().Elem().Kind() == reflect.Uint8:
		return changedUnless(bytes.Equal(written.Bytes(), read.Bytes()))
	default:
		for i := range written.Len() {
			if err := seen.values(written.Index(i), read.Index(i)); err != nil {
				return err.atIndex(i)
			}
		}
	}
	return nil
}

func (seen comparison) structs(written, read reflect.Value) *fieldError {
	goType := written.Type()
	if goType.ConvertibleTo(timeType) {
		before := written.Convert(timeType).Interface().(time.Time)
		after := read.Convert(timeType).Interface().(time.Time)
		_, offsetBefore := before.Zone()
		_, offsetAfter := after.Zone()
		return changedUnless(before.Equal(after) && offsetBefore == offsetAfter)
	}
	for i := range goType.NumField() {
		declared := goType.Field(i)
		if isExcluded(declared) {
			continue
		}
		if err := seen.values(exposed(written.Field(i)), exposed(read.Field(i))); err != nil {
			if isSameNumber(written, read) {
				return nil
			}
			return err.under("." + declared.Name)
		}
	}
	return nil
}

// exposed makes an unexported field readable. A type that encodes itself can lose those too.
func exposed(field reflect.Value) reflect.Value {
	return reflect.NewAt(field.Type(), field.Addr().UnsafePointer()).Elem()
}

// isSameNumber uses the Cmp method of an opaque type such as a decimal, which has several
// representations of one value.
func isSameNumber(written, read reflect.Value) bool {
	for _, declared := range reflect.VisibleFields(written.Type()) {
		if declared.IsExported() {
			return false
		}
	}
	if method := written.Addr().MethodByName("Cmp"); method.IsValid() {
		for _, other := range []reflect.Value{read, read.Addr()} {
			in, out := []reflect.Type{other.Type()}, []reflect.Type{reflect.TypeFor[int]()}
			if method.Type() == reflect.FuncOf(in, out, false) {
				return method.Call([]reflect.Value{other})[0].IsZero()
			}
		}
	}
	return false
}
