package strictjson

import (
	"bytes"
	"encoding/json"
	"reflect"
)

// Encode converts a value of the shape's type to JSON. Nil slices and maps are written as empty
// ones, because readers in other languages reject null.
func (s *Shape) Encode(value any) ([]byte, error) {
	// Only an addressable value uses the methods of its pointer type.
	copied := addressable(reflect.ValueOf(value))
	data, err := json.Marshal(copied.Addr().Interface())
	if err != nil {
		return nil, s.unencodable(copied, maxPathSteps)
	}
	var tree any
	if bytes.Contains(data, []byte("null")) && parse(data, &tree) {
		return json.Marshal(s.withoutNil(tree))
	}
	return data, nil
}

// unencodable finds the field that makes an addressable value fail, at most depth levels down.
func (s *Shape) unencodable(value reflect.Value, depth int) *fieldError {
	fails := func(part reflect.Value) bool {
		_, err := json.Marshal(exposed(part).Addr().Interface())
		return err != nil
	}
	switch {
	case depth == 0:
	case s.kind == reflect.Pointer && !value.IsNil():
		return s.element.unencodable(value.Elem(), depth-1)
	case s.kind == reflect.Struct:
		for _, field := range s.fields {
			if part := value.FieldByIndex(field.index); fails(part) {
				return field.shape.unencodable(part, depth-1).under("." + field.name)
			}
		}
	case s.kind == reflect.Slice || s.kind == reflect.Array:
		for i := range value.Len() {
			if fails(value.Index(i)) {
				return s.element.unencodable(value.Index(i), depth-1).atIndex(i)
			}
		}
	}
	return problem("has no JSON form: it holds NaN or a cycle, or its marshaler failed")
}

func (s *Shape) withoutNil(node any) any {
	object, _ := node.(map[string]any)
	list, _ := node.([]any)
	switch {
	case node == nil && s.kind == reflect.Slice:
		return reflect.MakeSlice(s.goType, 0, 0).Interface()
	case node == nil && s.kind == reflect.Map:
		return map[string]any{}
	case node != nil && s.kind == reflect.Pointer:
		return s.element.withoutNil(node)
	case s.element != nil:
		for name, item := range object {
			object[name] = s.element.withoutNil(item)
		}
		for i, item := range list {
			list[i] = s.element.withoutNil(item)
		}
	}
	for _, field := range s.fields {
		if member, present := object[field.name]; present {
			object[field.name] = field.shape.withoutNil(member)
		}
	}
	return node
}
