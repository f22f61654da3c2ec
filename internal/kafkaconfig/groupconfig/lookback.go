package groupconfig

import (
	"regexp"
	"strconv"
	"strings"
)

// byDuration has the durations of ISO 8601 that Java reads: days, hours, minutes and seconds, each with a sign.
var byDuration = regexp.MustCompile(`^by_duration:(?i:([-+]?)P(?:([-+]?\d+)D)?(?:T(?:([-+]?\d+)H)?(?:([-+]?\d+)M)?(?:([-+]?\d+(?:[.,]\d*)?)S)?)?)$`)

// Lookback returns the milliseconds of a share.auto.offset.reset with by_duration, and false for any other.
func Lookback(value string) (ms int64, ok bool) {
	const (
		maxLength = 128
		longest   = 1 << 60
	)
	if len(value) > maxLength {
		return 0, false
	}
	m := byDuration.FindStringSubmatch(value)
	if m == nil || strings.ContainsAny(value[len(value)-1:], "PpTt") {
		return 0, false
	}
	sum := 0.0
	for i, unit := range []float64{86_400_000, 3_600_000, 60_000, 1_000} {
		n, _ := strconv.ParseFloat(strings.Replace(m[2+i], ",", ".", 1), 64) // 0 if it is left out
		sum += n * unit
	}
	if m[1] == "-" {
		sum = -sum
	}
	return int64(min(max(sum, 0), longest)), sum >= 0
}
