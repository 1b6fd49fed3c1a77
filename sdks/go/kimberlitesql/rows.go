package kimberlitesql

import (
	"cmp"
	"database/sql"
	"database/sql/driver"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/kimberlitedb/kimberlite-go"
)

type rows struct {
	result *kimberlite.Rows
	names  []string
	types  []string
	span   *querySpan
}

// newRows uses the declared types if the server could not describe the query.
func newRows(result *kimberlite.Rows, described []string, span *querySpan) *rows {
	r := &rows{result: result, span: span}
	for i, column := range result.Columns() {
		kind := column.DeclaredType
		if i < len(described) {
			kind = strings.ToUpper(described[i])
		}
		r.names, r.types = append(r.names, column.Name), append(r.types, kind)
	}
	return r
}

func (r *rows) Columns() []string { return slices.Clone(r.names) }

func (r *rows) Close() error {
	r.span.abandon()
	return r.result.Close()
}

func (r *rows) Next(row []driver.Value) error {
	if !r.result.Next() {
		return cmp.Or(r.span.finish(r.result.Err()), io.EOF)
	}
	for i, value := range r.result.Values() {
		ok := true
		switch r.types[i] {
		case "TIMESTAMP":
			value, ok = timeOf(value, 1)
		case "TIMESTAMP_NS":
			value, ok = timeOf(value, 1e9)
		case "CALENDAR_DATE":
			value, ok = dateOf(value)
		case "BOOLEAN":
			if number, isNumber := value.(int64); isNumber {
				value = number != 0
			}
		}
		if !ok {
			return r.span.finish(
				invalid("the time in column %q is outside the years 1 to 9999", r.names[i]))
		}
		row[i] = value
	}
	return nil
}

func (r *rows) ColumnTypeDatabaseTypeName(index int) string {
	name, _, _ := strings.Cut(r.types[index], "(")
	return name
}

func (r *rows) ColumnTypePrecisionScale(index int) (precision, scale int64, ok bool) {
	_, err := fmt.Sscanf(r.types[index], "DECIMAL(%d,%d)", &precision, &scale)
	return precision, scale, err == nil
}

// ColumnTypeScanType returns nullable types, because an outer join can make any column NULL.
func (r *rows) ColumnTypeScanType(index int) reflect.Type {
	switch r.ColumnTypeDatabaseTypeName(index) {
	case "TIMESTAMP", "TIMESTAMP_NS", "CALENDAR_DATE":
		return reflect.TypeFor[sql.NullTime]()
	case "BOOLEAN":
		return reflect.TypeFor[sql.NullBool]()
	case "INTEGER":
		return reflect.TypeFor[sql.NullInt64]()
	case "REAL":
		return reflect.TypeFor[sql.NullFloat64]()
	case "TEXT", "JSON", "DATE", "TIME", "DATETIME", "DECIMAL":
		return reflect.TypeFor[sql.NullString]()
	case "BLOB":
		return reflect.TypeFor[[]byte]()
	}
	return reflect.TypeFor[any]()
}
