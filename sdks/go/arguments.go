package kimberlite

import (
	"database/sql"
	"database/sql/driver"
	"fmt"
	"math"
	"math/big"
	"reflect"
	"strconv"
	"time"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// arguments are the parameters of a statement, packed for the library.
type arguments struct {
	values []native.QueryParam
	// bytes contains the text and bytes that the values point to, in one block that does not move.
	bytes []byte
}

// Named returns the argument for the parameter :name, @name or $name. It is the same as
// [sql.Named]. Either all arguments of a statement are named, or none.
func Named(name string, value any) sql.NamedArg { return sql.Named(name, value) }

func pack(args []any) (*arguments, error) {
	packed := &arguments{values: make([]native.QueryParam, 0, len(args))}
	for i, arg := range args {
		if named, ok := arg.(sql.NamedArg); ok {
			packed.addBytes(packed.next(), native.ParamName, []byte(named.Name))
			arg = named.Value
		}
		value, label, err := bind(arg)
		if err == nil && !packed.add(packed.next(), value) {
			err = fmt.Errorf("%s", instead(value))
		}
		if err != nil {
			unfit := failed(ErrInvalidArgument, "args[%d] is a %T: %v", i, arg, err)
			unfit.cause = err
			return nil, unfit
		}
		if _, isDuration := value.(time.Duration); isDuration {
			packed.values[len(packed.values)-1].Type = native.ParamNanoseconds
		}
		if label != "" {
			packed.addBytes(packed.next(), native.ParamLabel, []byte(label))
		}
	}
	packed.resolve()
	return packed, nil
}

// next appends an entry, which is valid until the next call.
func (a *arguments) next() *native.QueryParam {
	a.values = append(a.values, native.QueryParam{})
	return &a.values[len(a.values)-1]
}

// plain follows pointers and calls valuers until it has an SQL value, and formats a time as text.
func plain(arg any) (any, error) {
	switch known := arg.(type) {
	case nil, int, int64, string, []byte, bool, float64:
		return arg, nil
	case time.Time:
		text, ok := timeText(known)
		if !ok {
			return nil, fmt.Errorf("it is outside the years 0 to %d", lastYear)
		}
		return text, nil
	case driver.Valuer:
		value, err := value(known)
		if text, ok := value.(string); ok && err == nil {
			return number(known, text)
		}
		if _, again := value.(driver.Valuer); again || err != nil {
			return value, err
		}
		return plain(value)
	}
	if pointer := reflect.ValueOf(arg); pointer.Kind() == reflect.Pointer {
		if pointer.IsNil() {
			return nil, nil
		}
		return plain(pointer.Elem().Interface())
	}
	if own := reflect.ValueOf(arg); own.Kind() == reflect.Float32 {
		// JSON has the shortest digits: 0.1, not 0.10000000149011612.
		return strconv.ParseFloat(strconv.FormatFloat(own.Float(), 'g', -1, 32), 64)
	}
	return arg, nil
}

// decimal is the common interface of decimal number types, such as the popular one of shopspring.
// Their Value method returns text, which never equals a number in SQL or JSON.
type decimal interface{ InexactFloat64() float64 }

// number converts a decimal to the number that JSON and SQL write with the same digits, and returns
// the text of any other valuer unchanged.
func number(valuer driver.Valuer, text string) (any, error) {
	if _, ok := valuer.(decimal); !ok {
		return text, nil
	}
	exact, ok := new(big.Rat).SetString(text)
	if !ok {
		return text, nil
	}
	if number, isExact := sqlNumber(exact); isExact {
		return number, nil
	}
	return nil, fmt.Errorf("SQL has no exact equivalent; round it to 15 digits, or pass its " +
		"text if the data holds text")
}

// sqlNumber returns the int64 or float64 that has a number's digits, if there is one.
func sqlNumber(exact *big.Rat) (number any, isExact bool) {
	if exact.IsInt() && exact.Num().IsInt64() {
		return exact.Num().Int64(), true
	}
	nearest, _ := exact.Float64()
	back, ok := new(big.Rat).SetString(strconv.FormatFloat(nearest, 'g', -1, 64))
	return nearest, ok && back.Cmp(exact) == 0
}

// instead says what to use instead of a value that SQL has no type for.
func instead(value any) string {
	switch kind := reflect.TypeOf(value).Kind(); kind {
	case reflect.Slice, reflect.Array:
		return "an argument is one value. For a list, write IN (SELECT value FROM json_each(?)) " +
			"and pass the result of json.Marshal as a string"
	case reflect.Uint, reflect.Uint64, reflect.Uintptr:
		return "it is above 2^63 - 1, the largest SQL integer; pass it as a string"
	}
	return "use nil, an integer, a floating-point number, a bool, a string, []byte or a time.Time"
}

// value calls a valuer; a nil pointer means NULL, as in package database/sql.
func value(valuer driver.Valuer) (driver.Value, error) {
	if pointer := reflect.ValueOf(valuer); pointer.Kind() == reflect.Pointer && pointer.IsNil() {
		return nil, nil
	}
	return valuer.Value()
}

// add packs one value; it returns false if SQL has no type for it.
func (a *arguments) add(to *native.QueryParam, arg any) bool {
	switch arg := arg.(type) {
	case nil:
		to.Type = native.ParamNull
		return true
	case []byte:
		a.addBytes(to, native.ParamBytes, arg)
		return true
	case string:
		a.addText(to, arg)
		return true
	}
	value := reflect.ValueOf(arg)
	switch {
	case value.Kind() == reflect.Bool:
		to.Type = native.ParamBool
		if value.Bool() {
			to.Value[0] = 1
		}
	case value.CanInt():
		to.Type, to.Value[0] = native.ParamInt64, uint64(value.Int())
	case value.CanUint() && value.Uint() <= math.MaxInt64:
		to.Type, to.Value[0] = native.ParamInt64, value.Uint()
	case value.CanFloat():
		to.Type, to.Value[0] = native.ParamFloat64, math.Float64bits(value.Float())
	case value.Kind() == reflect.String:
		a.addText(to, value.String())
	case value.Kind() == reflect.Slice && value.Type().Elem().Kind() == reflect.Uint8:
		a.addBytes(to, native.ParamBytes, value.Bytes())
	default:
		return false
	}
	return true
}

func (a *arguments) addText(to *native.QueryParam, text string) {
	a.addBytes(to, native.ParamText, unsafe.Slice(unsafe.StringData(text), len(text)))
}

// addBytes records the offset of the bytes, until the block is complete and has an address.
func (a *arguments) addBytes(to *native.QueryParam, kind uint32, data []byte) {
	to.Type = kind
	to.Value = [2]uint64{uint64(len(a.bytes)), uint64(len(data))}
	a.bytes = append(a.bytes, data...)
}

func (a *arguments) resolve() {
	start := uint64(uintptr(unsafe.Pointer(unsafe.SliceData(a.bytes))))
	for i := range a.values {
		switch a.values[i].Type {
		case native.ParamText, native.ParamBytes, native.ParamName, native.ParamLabel:
			a.values[i].Value[0] += start
		}
	}
}
