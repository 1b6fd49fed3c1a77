// Package strictjson adds the checks that encoding/json lacks, so that a missing or null field
// never becomes a zero value, and no value changes when it is stored. Its errors name declared
// fields, but never contain data.
package strictjson

import (
	"cmp"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Shape describes the JSON of a Go type.
type Shape struct {
	goType reflect.Type
	// kind is Invalid for a type that decodes itself.
	kind    reflect.Kind
	element *Shape
	fields  []field
}

type field struct {
	name     string
	folded   string
	index    []int
	optional bool
	quoted   bool
	shape    *Shape
}

// ShapeOf describes a type. It rejects types with fields that JSON would lose.
func ShapeOf(goType reflect.Type) (*Shape, error) {
	return shapes{}.of(goType)
}

// shapes holds the types seen so far, because a type can refer to itself.
type shapes map[reflect.Type]*Shape

func (known shapes) of(goType reflect.Type) (shape *Shape, err error) {
	if shape = known[goType]; shape != nil {
		return shape, nil
	}
	shape = &Shape{goType: goType}
	known[goType] = shape
	pointer := reflect.PointerTo(goType)
	if pointer.Implements(reflect.TypeFor[json.Unmarshaler]()) ||
		pointer.Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) {
		return shape, nil
	}
	switch shape.kind = goType.Kind(); shape.kind {
	case reflect.Pointer, reflect.Slice, reflect.Array, reflect.Map:
		shape.element, err = known.of(goType.Elem())
	case reflect.Struct:
		err = known.addFields(shape, goType, nil)
	}
	return shape, err
}

func (known shapes) addFields(shape *Shape, from reflect.Type, parent []int) (err error) {
	for i := 0; i < from.NumField() && err == nil; i++ {
		declared, index := from.Field(i), append(slices.Clip(parent), i)
		tag := strings.Split(declared.Tag.Get("json"), ",")
		name, embedded := cmp.Or(tag[0], declared.Name), declared.Anonymous && tag[0] == ""
		switch kind := declared.Type.Kind(); {
		case isExcluded(declared):
		case embedded && kind == reflect.Struct:
			err = known.addFields(shape, declared.Type, index)
		case embedded && kind == reflect.Pointer:
			err = fmt.Errorf("%s embeds a pointer; embed the struct, or name the field", from)
		case !declared.IsExported():
			err = fmt.Errorf(`%s.%s would not be stored; export it, or tag it json:"-"`,
				from, declared.Name)
		case shape.field(name) != nil:
			err = fmt.Errorf("%s has two fields named %s", shape.goType, name)
		default:
			added := field{name: name, index: index, optional: slices.ContainsFunc(tag[1:], omits)}
			added.folded, added.quoted = Fold(name), slices.Contains(tag[1:], "string")
			added.shape, err = known.of(declared.Type)
			shape.fields = append(shape.fields, added)
		}
	}
	return err
}

func isExcluded(declared reflect.StructField) bool {
	return declared.Tag.Get("json") == "-" || declared.Name == "_"
}

// Fold removes "_" and "-" and lowercases ASCII, so that each language's form of a name is equal.
func Fold(name string) string {
	return strings.Map(func(r rune) rune {
		switch {
		case r == '_' || r == '-':
			return -1
		case 'A' <= r && r <= 'Z':
			return r - 'A' + 'a'
		}
		return r
	}, name)
}

func omits(option string) bool { return option == "omitempty" || option == "omitzero" }

// field ignores case, as encoding/json does.
func (s *Shape) field(name string) *field {
	for i := range s.fields {
		if strings.EqualFold(s.fields[i].name, name) {
			return &s.fields[i]
		}
	}
	return nil
}
