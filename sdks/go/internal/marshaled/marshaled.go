// Package marshaled converts between SQL values and types that choose their own form in JSON, such
// as an enum with a MarshalText method.
package marshaled

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
)

// Writes reports whether a type chooses its own JSON.
func Writes(from reflect.Type) bool {
	pointer := reflect.PointerTo(from)
	return pointer.Implements(reflect.TypeFor[json.Marshaler]()) ||
		pointer.Implements(reflect.TypeFor[encoding.TextMarshaler]())
}

// Reads reports whether a type parses its own JSON.
func Reads(to reflect.Type) bool {
	pointer := reflect.PointerTo(to)
	return pointer.Implements(reflect.TypeFor[json.Unmarshaler]()) ||
		pointer.Implements(reflect.TypeFor[encoding.TextUnmarshaler]())
}

// Scalar returns the string, [json.Number] or bool that a value's own marshaler writes, or nil if
// it has none or writes something else.
func Scalar(value reflect.Value) (scalar any) {
	if !Writes(value.Type()) {
		return nil
	}
	// An enum's marshaler often indexes a list of names, and panics for an undeclared number.
	defer func() { _ = recover() }()
	copied := reflect.New(value.Type())
	copied.Elem().Set(value)
	data, err := json.Marshal(copied.Interface())
	if err != nil || holdsJSON(value, data) {
		return nil
	}
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	_ = decoder.Decode(&scalar)
	switch scalar.(type) {
	case string, json.Number, bool:
		return scalar
	}
	return nil
}

// Parse returns the value that a type's own unmarshaler reads from a string, number or bool. It
// drops the unmarshaler's error, which could quote the data.
func Parse(to reflect.Type, scalar any) (value reflect.Value, ok bool) {
	if !Reads(to) {
		return value, false
	}
	pointer := reflect.New(to)
	data, err := json.Marshal(scalar)
	ok = err == nil && json.Unmarshal(data, pointer.Interface()) == nil
	return pointer.Elem(), ok && !holdsJSON(pointer.Elem(), data)
}

// Rescales reports whether a numeric type writes other numbers than it holds, as cents do that
// become 19.90. Only its unmarshaler can then convert a stored number.
func Rescales(numeric reflect.Type) bool {
	one := reflect.ValueOf(1)
	if kind := numeric.Kind(); kind < reflect.Int || kind > reflect.Float64 || !Reads(numeric) {
		return false
	}
	written, err := strconv.ParseFloat(fmt.Sprint(Scalar(one.Convert(numeric))), 64)
	return err == nil && written != 1
}

// ParseNumber is like [Parse], and also offers a number as its string.
func ParseNumber(to reflect.Type, scalar any) (value reflect.Value, ok bool) {
	if value, ok = Parse(to, scalar); ok {
		return value, true
	}
	data, _ := json.Marshal(scalar)
	return Parse(to, string(data))
}

// holdsJSON recognizes types such as [json.RawMessage], which only contain the JSON text.
func holdsJSON(value reflect.Value, data []byte) bool {
	if value.Kind() == reflect.String {
		return value.String() == string(data)
	}
	return value.Kind() == reflect.Slice && value.Type().Elem().Kind() == reflect.Uint8 &&
		bytes.Equal(value.Bytes(), data)
}
