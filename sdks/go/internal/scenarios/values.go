package main

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"reflect"
	"strconv"
	"time"

	kimberlite "github.com/kimberlitedb/kimberlite-go"
)

type list = []any

// arguments are the arguments of a call, or a record among them. An absent one reads as zero.
type arguments map[string]any

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

func each[T, R any](items []T, convert func(T) R) []R {
	converted := make([]R, len(items))
	for i, item := range items {
		converted[i] = convert(item)
	}
	return converted
}

// listOf converts a list; it returns nil if the list is absent.
func listOf[T any](a arguments, key string, convert func(any) T) []T {
	if !a.has(key) {
		return nil
	}
	return each(a[key].(list), convert)
}

func text(value any) string { return value.(string) }

func record(value any) arguments { return value.(map[string]any) }

func number[T ~uint8 | ~uint32 | ~uint64](value any) T {
	if value == nil {
		return 0
	}
	return T(must(strconv.ParseUint(string(value.(json.Number)), 10, 64)))
}

func (a arguments) has(key string) bool { return a[key] != nil }

func (a arguments) number(key string) uint64 { return number[uint64](a[key]) }

func (a arguments) signed(key string) int64 { return must(a[key].(json.Number).Int64()) }

func (a arguments) stream(key string) kimberlite.StreamID {
	return number[kimberlite.StreamID](a[key])
}

func (a arguments) offset(key string) kimberlite.Offset { return number[kimberlite.Offset](a[key]) }

func (a arguments) text(key string) string {
	value, _ := a[key].(string)
	return value
}

func (a arguments) duration(key string) time.Duration {
	return time.Duration(a.signed(key)) * time.Millisecond
}

func (a arguments) time(key string) time.Time {
	if !a.has(key) {
		return time.Time{}
	}
	return time.Unix(0, a.signed(key))
}

// count returns a number. In Go, 0 means the default, so an explicit 0 becomes a negative number.
func (a arguments) count(key string) int {
	if value := a.number(key); value != 0 {
		return int(value)
	}
	return -1
}

// parameter converts a SQL parameter or an event's data.
func parameter(value any) any {
	switch value := value.(type) {
	case json.Number:
		return must(value.Int64())
	case map[string]any:
		if digits, ok := value["float"].(string); ok {
			return must(strconv.ParseFloat(digits, 64))
		}
		unit := must(hex.DecodeString(text(value["hex"])))
		return bytes.Repeat(unit, int(number[uint64](value["times"])))
	}
	return value
}

// encode converts a result to JSON values. A struct becomes the list of its exported fields.
func encode(value any) any {
	switch value := value.(type) {
	case []byte:
		return map[string]string{"hex": hex.EncodeToString(value)}
	case float64:
		return map[string]string{"float": strconv.FormatFloat(value, 'g', -1, 64)}
	case time.Time:
		if value.IsZero() {
			return 0
		}
		return value.UnixNano()
	}
	fields := list{}
	switch value := reflect.ValueOf(value); value.Kind() {
	case reflect.Slice:
		for i := range value.Len() {
			fields = append(fields, encode(value.Index(i).Interface()))
		}
		return fields
	case reflect.Struct:
		for i := range value.NumField() {
			if value.Type().Field(i).IsExported() {
				fields = append(fields, encode(value.Field(i).Interface()))
			}
		}
		return fields
	}
	return value
}

// optional returns nil for a zero value.
func optional[T comparable](value T) any {
	if value == *new(T) {
		return nil
	}
	return value
}

func contents(e kimberlite.NewEvent) list {
	return list{
		e.Data, optional(e.Type), optional(e.Subject), optional(e.EventID), optional(e.Time),
		optional(e.Metadata),
	}
}

func (a arguments) stored(events []kimberlite.Event) list {
	return each(events, func(e kimberlite.Event) any {
		if a.has("count_only") {
			return nil
		}
		given := kimberlite.NewEvent{
			Data: e.Data, Type: e.Type(), Subject: e.Subject(), EventID: e.EventID(), Time: e.Time(),
			Metadata: e.Metadata(),
		}
		return list{
			contents(given), e.Offset, e.Timestamp, optional(e.Stream()), e.Position(),
			optional(e.WrittenBy()), optional(e.ActingFor()), optional(e.Purpose()),
		}
	})
}

// events returns the events to append. It also returns their data alone if none has an attribute.
func (a arguments) events() (events []kimberlite.NewEvent, plain [][]byte) {
	isPlain := true
	for _, given := range listOf(a, "events", record) {
		event := kimberlite.NewEvent{
			Data: parameter(given["data"]).([]byte), Type: given.text("type"),
			Subject: given.text("subject"), EventID: given.text("event_id"),
			Time: given.time("time_ns"), Metadata: given.text("metadata"),
		}
		isPlain = isPlain && len(given) == len([]string{"data", "copies"})
		for range given.number("copies") {
			events, plain = append(events, event), append(plain, event.Data)
		}
	}
	if !isPlain {
		return events, nil
	}
	return events, plain
}
