package kimberlite

import (
	"database/sql/driver"
	"encoding/json"
	"errors"
	"math/big"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/kimberlitedb/kimberlite-go/internal/marshaled"
)

// bind returns the SQL value that equals what an event stores for an argument, and its label, if
// any. A label equals only that exact string, and makes < and > fail on a string that is no number.
func bind(arg any) (value any, label string, err error) {
	value, err = plain(arg)
	own := unwrapped(arg)
	if err != nil || value == nil || !own.IsValid() || own.Type() == timeType {
		return value, "", err
	}
	// SQL compares times and decimals by their value, in any notation.
	_, isDecimal := arg.(decimal)
	if valuer, isValuer := arg.(driver.Valuer); isValuer && (isDecimal || holdsTime(valuer)) {
		return value, "", nil
	}
	switch known := own.Interface().(type) {
	case time.Duration:
		return known, "", nil
	case DataClass:
		// The column data_class has this name.
		return value, known.String(), nil
	}
	if !marshaled.Writes(own.Type()) {
		return value, "", checkValuer(own, value)
	}
	switch written := marshaled.Scalar(own).(type) {
	case json.Number:
		return storedNumber(written), "", nil
	case bool:
		return written, "", nil
	case string:
		value, label = storedString(own, value, written)
		return value, label, nil
	}
	if digitsOf(own) != "" {
		return nil, "", errors.New("its marshaler writes no string, number or bool; " +
			"pass the value that the events store")
	}
	return value, "", nil
}

// unwrapped returns the value inside pointers and the nullable types of package database/sql.
func unwrapped(arg any) reflect.Value {
	own := reflect.ValueOf(arg)
	for own.Kind() == reflect.Pointer || own.IsValid() && isNullable(own.Type()) {
		if own.Kind() == reflect.Pointer {
			own = own.Elem()
		} else {
			own = own.Field(0)
		}
	}
	return own
}

func storedNumber(written json.Number) any {
	if exact, ok := new(big.Rat).SetString(written.String()); ok {
		if number, isExact := sqlNumber(exact); isExact {
			return number
		}
	}
	// A string compares as the number that it spells, and keeps all digits.
	return written.String()
}

// storedString returns the value and the label for a type that writes itself as a string.
func storedString(own reflect.Value, value any, written string) (any, string) {
	// meaning reports whether the type reads a string as this value, and as any value.
	meaning := func(text string) (isOwn, isValid bool) {
		read, isValid := marshaled.Parse(own.Type(), text)
		return isValid && reflect.DeepEqual(read.Interface(), own.Interface()), isValid
	}
	digits := digitsOf(own)
	if digits == "" {
		// No codec stores a masked string, because it cannot be read back.
		if isOwn, _ := meaning(written); !isOwn && reflect.ValueOf(value).Kind() == reflect.String {
			return value, ""
		}
		return written, ""
	}
	day := written[:min(len(written), len(time.DateOnly))]
	if _, err := time.Parse(time.DateOnly, day); err == nil {
		// A label would keep SQL from comparing it as a time.
		return written, ""
	}
	if _, isNumber := new(big.Rat).SetString(written); isNumber && written != digits {
		if marshaled.Rescales(own.Type()) {
			// An amount is ordered as the number that it spells.
			return storedNumber(json.Number(written)), written
		}
		return written, ""
	}
	// An enum also equals its number. A string with digits, such as "$19.90" for 1990 cents, has a
	// number of its own, and in hexadecimal, the digits of "a" name another value.
	isOwn, isValid := meaning(digits)
	isName := !strings.ContainsAny(written, "0123456789") && (isOwn || !isValid)
	number, err := strconv.ParseInt(digits, 10, 64)
	if err == nil && (isName || written == digits) {
		return number, written
	}
	return written, written
}

// checkValuer rejects a number or string whose Value method returns something else. Events have the
// former, but the method says that SQL should get the latter.
func checkValuer(own reflect.Value, value any) error {
	pointer := reflect.PointerTo(own.Type())
	stored, isScalar := textOf(own)
	if !isScalar || !pointer.Implements(reflect.TypeFor[driver.Valuer]()) {
		return nil
	}
	sent, _ := textOf(reflect.ValueOf(value))
	if bytes, isBytes := value.([]byte); isBytes {
		sent = string(bytes)
	}
	// A Value method widens a float32.
	isWidened := own.CanFloat() && value == any(own.Float())
	if sent == stored || isWidened {
		return nil
	}
	return errors.New("its Value method returns another value than events store for it; " +
		"convert it to its underlying type, or pass the result of Value")
}

// textOf returns a string, or the digits of a number.
func textOf(value reflect.Value) (text string, ok bool) {
	if value.Kind() == reflect.String {
		return value.String(), true
	}
	text = digitsOf(value)
	return text, text != ""
}

func holdsTime(valuer driver.Valuer) bool {
	held, _ := value(valuer)
	_, isTime := held.(time.Time)
	return isTime
}

// digitsOf formats a number without its type's String method, and returns "" for other values.
func digitsOf(value reflect.Value) string {
	switch {
	case value.CanInt():
		return strconv.FormatInt(value.Int(), 10)
	case value.CanUint():
		return strconv.FormatUint(value.Uint(), 10)
	case value.CanFloat():
		return strconv.FormatFloat(value.Float(), 'f', -1, value.Type().Bits())
	}
	return ""
}
