package kimberlite

import (
	"cmp"
	"context"
	"encoding"
	"fmt"
	"iter"
	"reflect"
	"slices"
	"strings"

	"github.com/kimberlitedb/kimberlite-go/internal/marshaled"
	"github.com/kimberlitedb/kimberlite-go/internal/strictjson"
)

// QueryAs runs one SELECT statement and returns its rows as values of a type. Each exported field
// of a struct gets the column of the same name, ignoring case, "_" and "-", or the one in its tag:
// `kimberlite:"reason"`, or `kimberlite:"-"` for none. A column that names only an unexported field
// is an error. A map[string]any gets every column by its name, as in JSON. Any other type gets the
// only column. See [Rows.Scan] for the supported conversions.
//
//	type Visit struct {
//		ID     kimberlite.Offset
//		Reason string
//	}
//	visits, err := kimberlite.QueryAs[Visit](ctx, client,
//		"SELECT id, data ->> '$.reason' AS reason FROM visits")
func QueryAs[T any](ctx context.Context, client *Client, sql string, args ...any) ([]T, error) {
	rows, err := client.Query(ctx, sql, args...)
	if err != nil {
		return nil, err
	}
	return CollectRows[T](rows)
}

// CollectRows returns all remaining rows like [QueryAs], and closes them.
func CollectRows[T any](rows *Rows) ([]T, error) {
	all := []T{}
	for row, err := range RowsAs[T](rows) {
		if err != nil {
			return nil, err
		}
		all = append(all, row)
	}
	return all, nil
}

// RowsAs iterates over rows, converted like those of [QueryAs], and closes them. An error is
// returned as the last pair.
func RowsAs[T any](rows *Rows) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		defer rows.Close()
		var none T
		fields, err := fieldsOf(reflect.TypeFor[T](), rows.Columns())
		if err != nil {
			yield(none, err)
			return
		}
		for rows.Next() {
			var row T
			if err := rows.into(reflect.ValueOf(&row).Elem(), fields); err != nil {
				yield(none, err)
				return
			}
			if !yield(row, nil) {
				return
			}
		}
		if err := rows.Err(); err != nil {
			yield(none, err)
		}
	}
}

// field is the destination of a column; without an index, that is the whole value.
type field struct {
	column int
	index  []int
	name   string
}

func (r *Rows) into(row reflect.Value, fields []field) error {
	if row.Type() == mapType {
		values := make(map[string]any, len(r.columns))
		for column := range r.columns {
			values[r.columns[column].Name] = r.value(column)
		}
		row.Set(reflect.ValueOf(values))
		return nil
	}
	for _, field := range fields {
		to, err := row, error(nil)
		if field.index != nil {
			to, err = row.FieldByIndexErr(field.index)
		}
		if err == nil {
			err = r.assign(to, r.value(field.column), field.column)
		}
		if err != nil {
			if field.index != nil {
				err = fmt.Errorf("field %s: %w", field.name, err)
			}
			return r.unfit(field.column, err)
		}
	}
	return nil
}

// fieldsOf finds a column for every field of a type. Columns without a field are ignored.
func fieldsOf(row reflect.Type, columns []Column) ([]field, error) {
	if row == mapType {
		return nil, different(columns)
	}
	if row.Kind() != reflect.Struct || row == timeType ||
		reflect.PointerTo(row).Implements(reflect.TypeFor[scanner]()) ||
		len(columns) == 1 && strings.HasPrefix(columns[0].DeclaredType, "DECIMAL(") &&
			reflect.PointerTo(row).Implements(reflect.TypeFor[encoding.TextUnmarshaler]()) {
		if len(columns) != 1 {
			return nil, failed(ErrInvalidArgument,
				"a %s holds one column, but the query returns %d", row, len(columns))
		}
		return []field{{}}, nil
	}
	fields, err := structFields(row, columns)
	if err != nil && len(columns) == 1 && marshaled.Reads(row) {
		// A struct such as a date is one value.
		return []field{{}}, nil
	}
	return fields, err
}

func structFields(row reflect.Type, columns []Column) ([]field, error) {
	var fields []field
	visible, hidden := rowFields(row)
	for _, wanted := range visible {
		column, err := columnOf(wanted, columns)
		if err != nil {
			return nil, err
		}
		if column < 0 {
			return nil,
				failed(ErrInvalidArgument, "the query returns no column for the field %s of %s; "+
					"rename one to %s with AS", wanted.Name, row, columnName(wanted))
		}
		fields = append(fields, field{column, wanted.Index, wanted.Name})
	}
	for _, wanted := range hidden {
		column, err := columnOf(wanted, columns)
		isTaken := func(other field) bool { return other.column == column }
		switch {
		case err != nil:
			return nil, err
		case column < 0 || slices.ContainsFunc(fields[:len(visible)], isTaken):
		case !wanted.IsExported():
			return nil, failed(ErrInvalidArgument, "the column %s cannot be copied to the field "+
				`%s of %s; export the field, or tag it kimberlite:"-"`,
				columns[column].Name, wanted.Name, row)
		default:
			fields = append(fields, field{column, wanted.Index, wanted.Name})
		}
	}
	if len(fields) == 0 {
		return nil, failed(ErrInvalidArgument, "%s has no exported field for a column", row)
	}
	return fields, nil
}

// rowFields lists a struct's fields, including those of embedded structs. The visible ones need a
// column. The hidden ones are unexported, embedded values, or have a name that clashes.
func rowFields(row reflect.Type) (visible, hidden []reflect.StructField) {
	var add func(parents []reflect.Type, index []int)
	add = func(parents []reflect.Type, index []int) {
		from := parents[len(parents)-1]
		for i := range from.NumField() {
			one := from.Field(i)
			one.Index = append(slices.Clip(index), i)
			inner := one.Type
			if inner.Kind() == reflect.Pointer {
				inner = inner.Elem()
			}
			switch promoted, _ := row.FieldByName(one.Name); {
			case columnName(one) == "-" || one.Name == "_":
			case one.Anonymous && inner.Kind() == reflect.Struct && inner != timeType:
				if !slices.Contains(parents, inner) {
					add(append(parents, inner), one.Index)
				}
			case one.IsExported() && !one.Anonymous && slices.Equal(promoted.Index, one.Index):
				visible = append(visible, one)
			case one.IsExported() || index == nil || one.PkgPath == row.PkgPath():
				hidden = append(hidden, one)
			}
		}
	}
	add([]reflect.Type{row}, nil)
	return visible, hidden
}

func columnName(wanted reflect.StructField) string {
	return cmp.Or(wanted.Tag.Get("kimberlite"), wanted.Name)
}

// columnOf returns the column with a field's exact name, or else with another spelling, or -1.
func columnOf(wanted reflect.StructField, columns []Column) (int, error) {
	name, found := columnName(wanted), -1
	hasExact := slices.ContainsFunc(columns, func(c Column) bool { return c.Name == name })
	for i, column := range columns {
		if column.Name != name && (hasExact || folded(column.Name) != folded(name)) {
			continue
		}
		if found >= 0 {
			return 0, failed(ErrInvalidArgument, "the query returns %s more than once for the "+
				"field %s; give each column its own name with AS", column.Name, wanted.Name)
		}
		found = i
	}
	return found, nil
}

var mapType = reflect.TypeFor[map[string]any]()

// different refuses repeated names, because a map holds only one value for each.
func different(columns []Column) error {
	names := make(map[string]bool, len(columns))
	for _, column := range columns {
		if names[column.Name] {
			return failed(ErrInvalidArgument, "the query returns %s more than once; "+
				"give each column its own name with AS", column.Name)
		}
		names[column.Name] = true
	}
	return nil
}

// folded returns a name in the form that is compared.
func folded(name string) string {
	return strings.ToLower(strictjson.Fold(name))
}
