package kimberlite

import (
	"encoding"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/kimberlitedb/kimberlite-go/internal/marshaled"
	"github.com/kimberlitedb/kimberlite-go/internal/native"
	"github.com/kimberlitedb/kimberlite-go/internal/strictjson"
)

// scanner is the Scanner of package database/sql, such as an sql.NullString.
type scanner interface{ Scan(src any) error }

// Scan copies the current row to the variables that the arguments point to, one for each column.
// They can be integers, floating-point numbers, booleans, strings, []byte, [time.Time], any, types
// with a Scan method as in package database/sql, or pointers to these, which become nil for NULL.
// Text and bytes can both be copied to string and []byte; a number can be copied to any type that
// holds it exactly. A time is read from ISO 8601 text, or from an integer in the unit with which
// the column's name ends (_ns, _us, _ms), or else in seconds, like timestamp.
//
// A type with an UnmarshalText or UnmarshalJSON method, such as an enum, is read from text as in an
// event, and an integer type also from its number.
//
// A decimal is a string with its exact digits. It can also be copied to an
// [encoding.TextUnmarshaler] such as big.Rat, to the nearest float64, or to an integer if it is
// whole.
func (r *Rows) Scan(dest ...any) error {
	if r == nil || r.row == 0 {
		return failed(ErrInvalidArgument,
			"there is no current row; call Next first, and Scan only if it returns true")
	}
	if len(dest) != len(r.columns) {
		return failed(ErrInvalidArgument, "Scan got %d destinations for %d columns",
			len(dest), len(r.columns))
	}
	for i, to := range dest {
		if err := r.scan(i, to); err != nil {
			return err
		}
	}
	return nil
}

// scan copies one cell.
func (r *Rows) scan(column int, to any) error {
	if r.scanDirectly(column, to) {
		return nil
	}
	value := r.value(column)
	target := reflect.ValueOf(to)
	if target.Kind() != reflect.Pointer || target.IsNil() {
		err := fmt.Errorf("the destination is a %T, but it must be a non-nil pointer", to)
		return r.unfit(column, err)
	}
	return r.unfit(column, r.assign(target.Elem(), value, column))
}

// scanDirectly copies a value to the usual type for it, which needs neither reflection nor extra
// memory.
func (r *Rows) scanDirectly(column int, to any) bool {
	at := (r.row-1)*len(r.columns) + column
	kind, value := r.cells.types[at], r.cells.values[at]
	isBytes := kind == native.ParamString || kind == native.ParamBytes
	switch to := to.(type) {
	case *int64:
		if kind == native.ParamInt64 && to != nil {
			*to = int64(value)
			return true
		}
	case *time.Time:
		if moment, err := r.time(column); err == nil && to != nil {
			*to = moment
			return true
		}
	case *string:
		if isBytes && to != nil {
			*to = string(r.bytes(value))
			return true
		}
	case *[]byte:
		if isBytes && to != nil {
			*to = append([]byte{}, r.bytes(value)...)
			return true
		}
	}
	return false
}

// unfit adds the column to an error.
func (r *Rows) unfit(column int, err error) error {
	if err == nil {
		return nil
	}
	return &Error{
		Code:   ErrInvalidArgument,
		Detail: fmt.Sprintf("column %d (%s): %v", column, r.columns[column].Name, err),
		cause:  err,
	}
}

var timeType = reflect.TypeFor[time.Time]()

// isNullable recognizes the types of package database/sql that hold an optional value.
func isNullable(to reflect.Type) bool {
	return to.Kind() == reflect.Struct && to.PkgPath() == "database/sql" &&
		strings.HasPrefix(to.Name(), "Null")
}

// wantsTime recognizes those that hold a time.
func wantsTime(to reflect.Type) bool { return isNullable(to) && to.Field(0).Type == timeType }

// assignStored reads a type that has a form of its own in events, such as an enum's name.
func assignStored(to reflect.Value, value any) bool {
	if text, isText := value.(string); isText && to.Type() == reflect.TypeFor[time.Duration]() {
		nanoseconds, ok := strictjson.ParseDuration(text)
		return ok && assignInt(to, nanoseconds)
	}
	parsed, ok := marshaled.Parse(to.Type(), value)
	if ok {
		to.Set(parsed)
	}
	return ok
}

// assign converts a column's value if that is possible without loss.
func (r *Rows) assign(to reflect.Value, value any, column int) error {
	if to.Kind() == reflect.Pointer {
		if value == nil {
			to.SetZero()
			return nil
		}
		if to.IsNil() {
			to.Set(reflect.New(to.Type().Elem()))
		}
		return r.assign(to.Elem(), value, column)
	}
	if isTime := to.Type() == timeType; (isTime || wantsTime(to.Type())) && value != nil {
		moment, err := r.time(column)
		if err != nil {
			return err
		}
		if isTime {
			to.Set(reflect.ValueOf(moment))
			return nil
		}
		value = moment
	}
	if value != nil && marshaled.Rescales(to.Type()) {
		parsed, ok := marshaled.ParseNumber(to.Type(), value)
		if !ok {
			return fmt.Errorf("a %T does not fit into a %s", value, to.Type())
		}
		to.Set(parsed)
		return nil
	}
	digits, isText := value.(string)
	if isText && strings.HasPrefix(r.columns[column].DeclaredType, "DECIMAL(") && to.CanAddr() {
		_, isScanner := to.Addr().Interface().(scanner)
		if parser, ok := to.Addr().Interface().(encoding.TextUnmarshaler); ok && !isScanner {
			// The parser's own error could quote the value.
			if parser.UnmarshalText([]byte(digits)) != nil {
				return fmt.Errorf("a decimal does not fit into a %s", to.Type())
			}
			return nil
		}
		value = decimalFor(to, digits)
	}
	if isNullable(to.Type()) && !wantsTime(to.Type()) && marshaled.Reads(to.Field(0).Type()) {
		if to.SetZero(); value == nil {
			return nil
		}
		to.FieldByName("Valid").SetBool(true)
		return r.assign(to.Field(0), value, column)
	}
	if to.CanAddr() {
		if scanner, ok := to.Addr().Interface().(scanner); ok {
			if to.Kind() == reflect.Struct && to.Type().PkgPath() == "database/sql" {
				return scanNullable(to, scanner, value)
			}
			return scanner.Scan(value)
		}
	}
	fits := false
	switch value := value.(type) {
	case nil:
		if fits = to.Kind() == reflect.Interface || to.Kind() == reflect.Slice; fits {
			to.SetZero()
		}
	case int64:
		fits = assignInt(to, value) || assignStored(to, value)
	case float64:
		isInteger := to.CanInt() || to.CanUint()
		fits = assignFloat(to, value) || !isInteger && assignStored(to, value)
	case bool:
		fits = to.Kind() == reflect.Bool
		if fits {
			to.SetBool(value)
		}
	case string:
		fits = assignStored(to, value) || assignBytes(to, []byte(value))
	case []byte:
		fits = assignBytes(to, value)
	}
	if !fits && value != nil && to.Kind() == reflect.Interface &&
		reflect.TypeOf(value).AssignableTo(to.Type()) {
		to.Set(reflect.ValueOf(value))
		fits = true
	}
	switch {
	case fits:
		return nil
	case value == nil:
		return fmt.Errorf("the value is NULL; use a pointer to a %s", to.Type())
	}
	return fmt.Errorf("a %T does not fit into a %s", value, to.Type())
}

// decimalFor converts a decimal's digits to a number if that is what the destination holds.
func decimalFor(to reflect.Value, digits string) any {
	if to.Kind() == reflect.Struct && to.Type().PkgPath() == "database/sql" && to.NumField() > 0 {
		to = to.Field(0)
	} else if _, isScanner := to.Addr().Interface().(scanner); isScanner {
		return digits
	}
	whole, fraction, _ := strings.Cut(digits, ".")
	if number, err := strconv.ParseFloat(digits, 64); err == nil && to.CanFloat() {
		return number
	}
	number, err := strconv.ParseInt(whole, 10, 64)
	if err == nil && strings.Trim(fraction, "0") == "" && (to.CanInt() || to.CanUint()) {
		return number
	}
	return digits
}

// scanNullable fills a type such as sql.NullFloat64. Its own Scan method rounds numbers, and puts
// the value in its errors.
func scanNullable(to reflect.Value, scanner scanner, value any) error {
	fits := scanner.Scan(value) == nil
	if held := to.Field(0); fits && held.CanFloat() {
		switch value := value.(type) {
		case int64:
			fits = assignInt(held, value)
		case float64:
			fits = assignFloat(held, value)
		}
	}
	if !fits {
		return fmt.Errorf("a %T does not fit into a %s", value, to.Type())
	}
	return nil
}

// assignFloat accepts a float32 that is exact or has the same decimal digits, such as 0.1.
func assignFloat(to reflect.Value, value float64) bool {
	if to.Kind() == reflect.Float32 && float64(float32(value)) != value {
		digits := strconv.FormatFloat(float64(float32(value)), 'g', -1, 32)
		if digits != strconv.FormatFloat(value, 'g', -1, 64) {
			return false
		}
	}
	if to.CanFloat() {
		to.SetFloat(value)
	}
	return to.CanFloat()
}

// assignInt converts an integer to any number type that holds it, and 0 and 1 to booleans.
func assignInt(to reflect.Value, value int64) bool {
	switch {
	case to.CanInt() && !to.OverflowInt(value):
		to.SetInt(value)
	case to.CanUint() && value >= 0 && !to.OverflowUint(uint64(value)):
		to.SetUint(uint64(value))
	case to.CanFloat() && float64(value) < 1<<63 && int64(float64(value)) == value &&
		(to.Kind() == reflect.Float64 || float64(float32(value)) == float64(value)):
		to.SetFloat(float64(value))
	case to.Kind() == reflect.Bool && value>>1 == 0:
		to.SetBool(value == 1)
	default:
		return false
	}
	return true
}

func assignBytes(to reflect.Value, data []byte) bool {
	switch {
	case to.Kind() == reflect.String:
		to.SetString(string(data))
	case to.Kind() == reflect.Slice && to.Type().Elem().Kind() == reflect.Uint8:
		to.SetBytes(data)
	default:
		return false
	}
	return true
}
