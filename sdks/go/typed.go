package kimberlite

import (
	"context"
	"iter"
	"reflect"
	"strings"
)

// QueryAs runs one SELECT statement and returns its rows as values of a type. Each exported field
// of a struct gets the column of the same name, ignoring case and underscores, or the one in its
// tag: `kimberlite:"reason"`, or `kimberlite:"-"` for none. A map[string]any gets every column by
// its name, as in JSON. Any other type gets the only column. See [Rows.Scan] for the supported
// conversions.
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
		reflect.PointerTo(row).Implements(reflect.TypeFor[scanner]()) {
		if len(columns) != 1 {
			return nil, failed(ErrInvalidArgument,
				"a %s holds one column, but the query returns %d", row, len(columns))
		}
		return []field{{}}, nil
	}
	var fields []field
	for _, wanted := range reflect.VisibleFields(row) {
		name, tagged := wanted.Tag.Lookup("kimberlite")
		if !wanted.IsExported() || wanted.Anonymous || name == "-" {
			continue
		}
		if !tagged {
			name = wanted.Name
		}
		column := -1
		for i := range columns {
			if folded(columns[i].Name) != folded(name) {
				continue
			}
			if column >= 0 {
				return nil, twice(columns[i])
			}
			column = i
		}
		if column < 0 {
			return nil,
				failed(ErrInvalidArgument, "the query returns no column for the field %s of %s; "+
					"rename one to %s with AS", wanted.Name, row, name)
		}
		fields = append(fields, field{column, wanted.Index})
	}
	if len(fields) == 0 {
		return nil, failed(ErrInvalidArgument, "%s has no exported field for a column", row)
	}
	return fields, nil
}

var mapType = reflect.TypeFor[map[string]any]()

// different refuses repeated names, because a map holds only one value for each.
func different(columns []Column) error {
	names := make(map[string]bool, len(columns))
	for _, column := range columns {
		if names[column.Name] {
			return twice(column)
		}
		names[column.Name] = true
	}
	return nil
}

func twice(column Column) error {
	return failed(ErrInvalidArgument, "the query returns %s more than once; "+
		"give each column its own name with AS", column.Name)
}

// folded returns a name in the form that is compared.
func folded(name string) string {
	return strings.ToLower(strings.ReplaceAll(name, "_", ""))
}
