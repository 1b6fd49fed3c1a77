package strictjson

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"time"
	"unicode/utf8"
)

// Decode converts a JSON object to the shape's type, and calls its Validate method if it has one.
func (s *Shape) Decode(data []byte) (any, error) {
	var object map[string]any
	if !utf8.Valid(data) || !parse(data, &object) || object == nil {
		return nil, errors.New("the data is not a JSON object")
	}
	var pass preparation
	if _, err := pass.value(s, object); err != nil {
		return nil, err
	}
	if pass.changed {
		data = marshal(object)
	}
	pointer := reflect.New(s.goType)
	if !parse(data, pointer.Interface()) {
		_, err := (&preparation{triesValues: true}).value(s, object)
		return nil, cmp.Or(err, problem("is not a valid "+s.goType.String()))
	}
	value, receiver := pointer.Elem().Interface(), pointer.Interface()
	if s.kind == reflect.Pointer {
		receiver = value
	}
	if checked, ok := receiver.(interface{ Validate() error }); ok && checked.Validate() != nil {
		return nil, fmt.Errorf("the Validate method of %s failed", s.goType)
	}
	return value, nil
}

// parse keeps the digits of numbers in untyped fields.
func parse(data []byte, into any) bool {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	if decoder.Decode(into) != nil {
		return false
	}
	_, err := decoder.Token()
	return err == io.EOF
}

// marshal encodes a tree that parse returned, which cannot fail.
func marshal(node any) []byte {
	data, _ := json.Marshal(node)
	return data
}

// preparation is a pass over parsed JSON. It finds missing values, and rewrites the names and
// durations of other SDKs for encoding/json.
type preparation struct {
	// triesValues makes it decode each value alone, to find the one that encoding/json rejected.
	triesValues bool
	changed     bool
}

// value returns the node, which it changes in place unless it is a scalar.
func (p *preparation) value(s *Shape, node any) (any, *fieldError) {
	object, isObject := node.(map[string]any)
	list, isList := node.([]any)
	switch {
	case node == nil:
		if s.kind != reflect.Pointer && s.kind != reflect.Interface {
			return nil, problem("is required, but missing or null")
		}
	case s.kind == reflect.Pointer:
		return p.value(s.element, node)
	case s.kind == reflect.Struct && isObject:
		return node, p.fields(s, object)
	case s.kind == reflect.Map && isObject:
		return node, p.entries(s, object)
	case s.kind == reflect.Array && isList && len(list) != s.goType.Len():
		return nil, problem(fmt.Sprintf("must have %d items", s.goType.Len()))
	case (s.kind == reflect.Slice || s.kind == reflect.Array) && isList:
		for i, item := range list {
			var err *fieldError
			if list[i], err = p.value(s.element, item); err != nil {
				return nil, err.atIndex(i)
			}
		}
	case p.triesValues:
		return node, try(s, node)
	case s.kind == reflect.Invalid && (isObject || isList):
		p.changed = s.respell(node) || p.changed
	case s.goType == reflect.TypeFor[time.Duration]():
		if text, isText := node.(string); isText {
			if nanoseconds, ok := ParseDuration(text); ok {
				p.changed = true
				return nanoseconds, nil
			}
		}
	}
	return node, nil
}

func try(s *Shape, node any) *fieldError {
	if parse(marshal(node), reflect.New(s.goType).Interface()) {
		return nil
	}
	return problem("has the wrong type or an invalid value")
}

func (p *preparation) entries(s *Shape, object map[string]any) (err *fieldError) {
	for key, item := range object {
		if object[key], err = p.value(s.element, item); err != nil {
			return err.under(anyKey)
		}
	}
	if p.triesValues {
		// The values are valid, so only a key can fail.
		for key := range object {
			err = cmp.Or(err, try(s, map[string]any{key: nil}))
		}
	}
	return err
}

func (p *preparation) fields(s *Shape, object map[string]any) (err *fieldError) {
	if err := p.rename(s, object); err != nil {
		return err
	}
	for _, field := range s.fields {
		switch node := object[field.name]; {
		case node == nil && field.optional:
		case node == nil:
			_, err = p.value(field.shape, nil)
		case p.triesValues && field.quoted:
			err = try(s, map[string]any{field.name: node})
		default:
			object[field.name], err = p.value(field.shape, node)
		}
		if err != nil {
			return err.under("." + field.name)
		}
	}
	return nil
}

// rename gives each absent field the key that differs only in case, "_" and "-".
func (p *preparation) rename(s *Shape, object map[string]any) *fieldError {
	var renamed map[string]any
	for key, node := range object {
		named := s.field(key)
		if named != nil && named.name == key {
			continue
		}
		folded, matches := Fold(key), 0
		for _, field := range s.fields {
			if _, present := object[field.name]; present || field.folded != folded {
				continue
			}
			matches++
			if _, taken := renamed[field.name]; taken || matches > 1 {
				return problem("has an ambiguous name in the data").under("." + field.name)
			}
			if renamed == nil {
				renamed = map[string]any{}
			}
			renamed[field.name] = node
		}
		if named != nil && matches == 0 {
			// encoding/json ignores case, so this unchecked key would overwrite the field.
			return problem("has an ambiguous name in the data").under("." + named.name)
		}
		if matches > 0 {
			delete(object, key)
			p.changed = true
		}
	}
	maps.Copy(object, renamed)
	return nil
}
