package kimberlitesql

import (
	"database/sql"
	"reflect"

	"github.com/kimberlitedb/kimberlite-go/internal/marshaled"
)

// Enum returns a destination for Scan that reads an enum from its number or from its name, because
// package database/sql does not call UnmarshalText or UnmarshalJSON. For a column that can be NULL,
// pass the address of a pointer.
//
//	var status Status
//	err := row.Scan(kimberlitesql.Enum(&status))
func Enum[T any](dest *T) sql.Scanner { return enum[T]{dest} }

type enum[T any] struct{ dest *T }

func (e enum[T]) Scan(src any) error {
	if e.dest == nil {
		return invalid("the destination of Enum is nil")
	}
	to := reflect.ValueOf(e.dest).Elem()
	if to.Kind() == reflect.Pointer {
		if src == nil {
			to.SetZero()
			return nil
		}
		to.Set(reflect.New(to.Type().Elem()))
		to = to.Elem()
	}
	if src != nil && marshaled.Rescales(to.Type()) {
		if value, ok := marshaled.ParseNumber(to.Type(), src); ok {
			to.Set(value)
			return nil
		}
	} else if number, isNumber := src.(int64); isNumber {
		switch {
		case to.CanInt() && !to.OverflowInt(number):
			to.SetInt(number)
			return nil
		case to.CanUint() && number >= 0 && !to.OverflowUint(uint64(number)):
			to.SetUint(uint64(number))
			return nil
		}
	}
	if name, isName := src.(string); isName {
		if value, ok := marshaled.Parse(to.Type(), name); ok {
			to.Set(value)
			return nil
		}
	}
	return invalid("a %T does not fit into a %s", src, to.Type())
}
