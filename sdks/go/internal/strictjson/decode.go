package strictjson

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"unicode/utf8"
)

// Decode converts a JSON object to the shape's type, and calls its Validate method if it has one.
func (s *Shape) Decode(data []byte) (any, error) {
	var object map[string]any
	if !utf8.Valid(data) || !parse(data, &object) || object == nil {
		return nil, errors.New("the data is not a JSON object")
	}
	if err := s.check(object); err != nil {
		return nil, err
	}
	pointer := reflect.New(s.goType)
	if !parse(data, pointer.Interface()) {
		return nil, fmt.Errorf("a field of %s has the wrong type or an invalid value", s.goType)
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

// check finds missing values. Values of the wrong type are left to encoding/json.
func (s *Shape) check(node any) error {
	object, _ := node.(map[string]any)
	list, isList := node.([]any)
	switch {
	case node == nil:
		if s.kind != reflect.Pointer && s.kind != reflect.Interface {
			return errors.New("a required value is missing or null")
		}
	case s.kind == reflect.Pointer:
		return s.element.check(node)
	case s.kind == reflect.Struct && object != nil:
		return s.checkFields(object)
	case s.kind == reflect.Array && isList && len(list) != s.goType.Len():
		return fmt.Errorf("the array must have %d items", s.goType.Len())
	case s.element != nil:
		for _, item := range object {
			list = append(list, item)
		}
		for _, item := range list {
			if err := s.element.check(item); err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *Shape) checkFields(object map[string]any) error {
	for name := range object {
		// encoding/json would let this unchecked member overwrite the field.
		if field := s.field(name); field != nil && field.name != name {
			return fmt.Errorf("%s: the data spells this name in another case", field.name)
		}
	}
	for _, field := range s.fields {
		if node := object[field.name]; node != nil || !field.optional {
			if err := field.shape.check(node); err != nil {
				return fmt.Errorf("%s: %w", field.name, err)
			}
		}
	}
	return nil
}
