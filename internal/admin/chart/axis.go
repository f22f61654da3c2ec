package chart

import (
	"math"
	"strconv"
	"strings"

	"lockstep/internal/sys/progress"
)

// Axis is the unit of a chart's values.
type Axis int

const (
	PerSecond Axis = iota
	BytesPerSecond
	// Seconds is logarithmic, or one election would flatten the rest of the hour.
	Seconds
)

// scale places values between its first tick and its last.
type scale struct {
	ticks       []float64
	logarithmic bool
}

// scale returns round ticks that reach peak.
func (a Axis) scale(peak float64) scale {
	var step float64
	switch a {
	case Seconds:
		ticks := []float64{0.0001, 0.001, 0.01, 0.1, 1, 10, 100}
		for len(ticks) > 4 && ticks[len(ticks)-2] >= peak {
			ticks = ticks[:len(ticks)-1]
		}
		return scale{ticks: ticks, logarithmic: true}
	case BytesPerSecond:
		step = math.Exp2(math.Ceil(math.Log2(max(peak/4, 1024))))
	default:
		step = roundUp(max(peak/4, 1))
	}

	ticks := []float64{0, step, 2 * step}
	for len(ticks) < 5 && ticks[len(ticks)-1] < peak {
		ticks = append(ticks, float64(len(ticks))*step)
	}
	return scale{ticks: ticks}
}

// roundUp returns the next number that is 1, 2 or 5 times a power of ten.
func roundUp(value float64) float64 {
	power := math.Pow(10, math.Floor(math.Log10(value)))
	for _, factor := range []float64{1, 2, 5} {
		if factor*power >= value {
			return factor * power
		}
	}
	return 10 * power
}

// place returns the height of a value, from 0 to 1.
func (s scale) place(value float64) float64 {
	low := s.ticks[0]
	high := s.ticks[len(s.ticks)-1]
	if s.logarithmic {
		return clamp(math.Log(max(value, low)/low) / math.Log(high/low))
	}
	return clamp(value / high)
}

func clamp(share float64) float64 { return min(max(share, 0), 1) }

func (a Axis) format(value float64) string {
	switch {
	case a == BytesPerSecond:
		return strings.Replace(progress.Bytes(int64(value)), ".0 ", " ", 1) + "/s"
	case a == PerSecond:
		return short(value) + "/s"
	case value < 1:
		return short(1000*value) + " ms"
	}
	return short(value) + " s"
}

// short keeps a decimal only below 10.
func short(value float64) string {
	if value >= 10 {
		value = math.Round(value)
	}
	return strconv.FormatFloat(math.Round(10*value)/10, 'f', -1, 64)
}
