package strictjson

import (
	"cmp"
	"math/big"
	"regexp"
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
