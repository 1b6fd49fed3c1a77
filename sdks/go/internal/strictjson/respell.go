package strictjson

import (
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

// maxProbeBytes limits the path in a probe, so that probing takes linear time.
const maxProbeBytes = 1024

// move replaces a key of an object.
type move struct {
	object   map[string]any
	from, to string
	value    any
}

// respell renames the keys that a type with its own UnmarshalJSON ignores, but would read in
// another language's spelling. Only that method knows the type's keys, so respell calls it with
// probes. It returns whether the node has changed.
func (s *Shape) respell(node any) bool {
	if s.goType == reflect.TypeFor[json.RawMessage]() {
		return false
	}
	moves := s.misspelled(node, "", "", nil)
	if len(moves) == 0 {
		return false
	}
	// The type may read these keys after all, depending on a version that the probes lacked.
	original := string(marshal(node))
	for _, m := range moves {
		delete(m.object, m.from)
	}
	areIgnored := s.decodesAlike(original, string(marshal(node)))
	for _, m := range moves {
		if areIgnored {
			m.object[m.to] = m.value
		} else {
			m.object[m.from] = m.value
		}
	}
	return areIgnored
}

// misspelled adds the moves within a node. The JSON before and after it puts a probe in its place.
func (s *Shape) misspelled(node any, before, after string, moves []move) []move {
	if len(before) > maxProbeBytes {
		return moves
	}
	list, _ := node.([]any)
	for _, item := range list {
		moves = s.misspelled(item, before+"[", "]"+after, moves)
	}
	object, _ := node.(map[string]any)
	forms := map[string]int{}
	for key := range object {
		forms[Fold(key)]++
	}
	member := func(key string) string { return before + "{" + string(marshal(key)) + ":" }
	unknown := before + `{"?":`
	for key, value := range object {
		reads := func(name string) bool { return s.reads(member(name), unknown, "}"+after, value) }
		if others := spellings(key); len(others) > 0 && forms[Fold(key)] == 1 && !reads(key) {
			if i := slices.IndexFunc(others, reads); i >= 0 {
				moves, key = append(moves, move{object, key, others[i], value}), others[i]
			}
		}
		moves = s.misspelled(value, member(key), "}"+after, moves)
	}
	return moves
}

// reads reports whether the type treats a key unlike an unknown one, for a value of the wrong type
// or for the stored scalar. Both keys come with the JSON before them.
func (s *Shape) reads(key, unknown, after string, value any) bool {
	differs := func(probe any) bool {
		rest := string(marshal(probe)) + after
		return !s.decodesAlike(key+rest, unknown+rest)
	}
	switch value.(type) {
	case []any, map[string]any:
		return differs([]any{true})
	}
	return differs([]any{true}) || differs(value)
}

// decodesAlike reports whether two documents give the same value and the same error.
func (s *Shape) decodesAlike(first, second string) bool {
	decode := func(data string) (outcome [2]any) {
		// The type's method may rely on a key that a probe lacks.
		defer func() { _ = recover() }()
		value := reflect.New(s.goType).Interface()
		return [2]any{value, fmt.Sprint(json.Unmarshal([]byte(data), value))}
	}
	return reflect.DeepEqual(decode(first), decode(second))
}

var (
	wordStart   = regexp.MustCompile(`([a-z\d])([A-Z])|([A-Z])([A-Z][a-z])`)
	numberStart = regexp.MustCompile(`([a-z])(\d)`)
	separator   = regexp.MustCompile(`_+.`)
)

// spellings returns the other forms of a key in camelCase, snake_case and kebab-case.
func spellings(key string) []string {
	snake := wordStart.ReplaceAllString(strings.ReplaceAll(key, "-", "_"), "$1${3}_$2$4")
	snake = strings.ToLower(snake)
	camel := separator.ReplaceAllStringFunc(snake, func(start string) string {
		return strings.ToUpper(strings.TrimLeft(start, "_"))
	})
	numbered := numberStart.ReplaceAllString(snake, "${1}_$2")
	forms := slices.Compact([]string{camel, snake, numbered, strings.ReplaceAll(snake, "_", "-")})
	return slices.DeleteFunc(forms, func(form string) bool { return form == key })
}
