package strictjson

import (
	"cmp"
	"fmt"
	"math/big"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

// durationFormats matches ISO 8601 without years and months, and .NET's format. The groups are the
// sign, weeks, days, hours, minutes and seconds. Java puts a sign on each part.
var durationFormats = sync.OnceValue(func() []*regexp.Regexp {
	const whole, fraction = `(-?\d{1,19})`, `(?:\.\d{1,19})?`
	return []*regexp.Regexp{
		regexp.MustCompile(`^([+-]?)P(?:` + whole + `W)?(?:` + whole + `D)?(?:T(?:` + whole +
			`H)?(?:` + whole + `M)?(?:(-?\d{1,19}` + fraction + `)S)?)?$`),
		regexp.MustCompile(`^(-?)()(?:(\d{1,8})\.)?` +
			`([01]\d|2[0-3]):([0-5]\d):([0-5]\d` + fraction + `)$`),
	}
})

// ParseDuration reads a duration that another SDK wrote, if a [time.Duration] holds it exactly.
func ParseDuration(text string) (nanoseconds int64, ok bool) {
	const day = 24 * time.Hour
	for _, format := range durationFormats() {
		parts := format.FindStringSubmatch(text)
		if parts == nil || strings.HasSuffix(text, "P") || strings.HasSuffix(text, "T") {
			continue
		}
		var total big.Rat
		for i, unit := range []time.Duration{7 * day, day, time.Hour, time.Minute, time.Second} {
			count, _ := new(big.Rat).SetString(cmp.Or(parts[2+i], "0"))
			total.Add(&total, count.Mul(count, big.NewRat(int64(unit), 1)))
		}
		if parts[1] == "-" {
			total.Neg(&total)
		}
		return total.Num().Int64(), total.IsInt() && total.Num().IsInt64()
	}
	return 0, false
}

// DurationNotations returns the strings with which other SDKs store a duration: that of .NET, and
// ISO 8601 with hours or with days as its largest unit.
func DurationNotations(duration time.Duration) []string {
	sign, size := "", uint64(duration)
	if duration < 0 {
		sign, size = "-", -size
	}
	nanos, seconds := size%1e9, size/1e9
	hours, minutes := seconds/3600, seconds/60%60
	iso := func(days, hours uint64, partSign string) string {
		part := func(number, unit string) string {
			if number == "0" {
				return ""
			}
			return partSign + number + unit
		}
		rest := strings.TrimRight(fmt.Sprintf("%d.%09d", seconds%60, nanos), "0")
		clock := part(fmt.Sprint(hours), "H") + part(fmt.Sprint(minutes), "M") +
			part(strings.TrimSuffix(rest, "."), "S")
		text := strings.TrimSuffix(part(fmt.Sprint(days), "D")+"T"+clock, "T")
		return "P" + cmp.Or(text, "T0S")
	}
	notations := []string{sign + iso(0, hours, ""), sign + iso(hours/24, hours%24, "")}
	// Java puts the sign on each number.
	notations = append(notations, iso(0, hours, sign))
	if nanos%100 == 0 {
		days := strings.TrimPrefix(fmt.Sprintf("%d.", hours/24), "0.")
		ticks := strings.TrimSuffix(fmt.Sprintf(".%07d", nanos/100), ".0000000")
		clock := fmt.Sprintf("%02d:%02d:%02d", hours%24, minutes, seconds%60)
		notations = append(notations, sign+days+clock+ticks)
	}
	slices.Sort(notations)
	return slices.Compact(notations)
}
