package kimberlite

import (
	"fmt"
	"math"
	"time"
	"unsafe"

	"github.com/kimberlitedb/kimberlite-go/internal/native"
)

// lastYear is the last year that SQL's functions support.
const lastYear = 9999

// timeText formats a time so that SQL can compare it with the column timestamp: ISO 8601 in UTC,
// with as many digits as in every SDK. It returns false for a time that SQL does not support.
func timeText(moment time.Time) (string, bool) {
	moment = moment.UTC()
	layout := "2006-01-02T15:04:05.000000Z"
	if moment.Nanosecond()%int(time.Microsecond) != 0 {
		layout = "2006-01-02T15:04:05.000000000Z"
	}
	return moment.Format(layout), moment.Year() >= 0 && moment.Year() <= lastYear
}

// time converts a cell of the current row to a time in UTC.
func (r *Rows) time(column int) (time.Time, error) {
	times, err := r.times(column)
	if err != nil {
		return time.Time{}, err
	}
	if found := times[r.row-1]; found[1] >= 0 {
		return time.Unix(found[0], found[1]).UTC(), nil
	}
	switch value := r.value(column).(type) {
	case string:
		err = fmt.Errorf("the text is not a time such as 2026-01-02T03:04:05Z")
	case int64:
		err = fmt.Errorf("the integer is not a time in seconds; "+
			"name its unit with AS: %s_ms, %[1]s_us or %[1]s_ns", r.columns[column].Name)
	default:
		err = fmt.Errorf("a %T is not a time", value)
	}
	return time.Time{}, err
}

// times converts a column of the current batch when it is first needed.
func (r *Rows) times(column int) ([][2]int64, error) {
	c := &r.cells
	if c.times == nil {
		c.times = make([][][2]int64, len(r.columns))
	}
	if c.times[column] == nil {
		var detail uintptr
		times, name := make([][2]int64, c.rows), r.columns[column].Name
		code := native.CellsToTimes(&c.types[0], &c.values[0], uintptr(c.rows),
			uintptr(len(r.columns)), unsafe.SliceData(c.heap), uintptr(len(c.heap)),
			uintptr(column), unsafe.StringData(name), uintptr(len(name)), &times[0][0], &detail)
		if err := taken(code, detail); err != nil {
			return nil, err
		}
		c.times[column] = times
	}
	return c.times[column], nil
}

// moment converts the library's time; 0 becomes the zero time.
func moment(nanoseconds uint64) time.Time {
	if nanoseconds == 0 {
		return time.Time{}
	}
	return time.Unix(0, int64(nanoseconds)).UTC()
}

// nanosecondsOf converts a time for the library; a time out of range becomes the nearest one in
// range.
func nanosecondsOf(moment time.Time) uint64 {
	const second = uint64(time.Second)
	// The result of UnixNano is undefined for times that do not fit into 64 bits.
	switch seconds := moment.Unix(); {
	case seconds < 0:
		return 0
	case uint64(seconds) >= math.MaxUint64/second:
		return math.MaxUint64
	default:
		return uint64(seconds)*second + uint64(moment.Nanosecond())
	}
}
