package offsetgap

import (
	"math"
	"testing"
	"time"
)

func TestBound(t *testing.T) {
	for _, c := range []struct {
		name string
		rate float64
		lost time.Duration
		want int64
	}{
		{"an idle partition", 0, 24 * time.Hour, 5_320_000},
		{"a slow partition", 10, time.Minute, 1_003_000},
		{"a busy partition", 10_000, 9 * time.Minute, 24_000_000},
		{"a clock that is behind", 10_000, -time.Hour, 2_400_000},
		{"the longest time", 1e6, math.MaxInt64, 10_000_000_000},
		{"an infinite rate", math.Inf(1), 0, 10_000_000_000},
		{"a rate that is no number", math.NaN(), 0, 1_000_000},
	} {
		if got := Bound(c.rate, c.lost); got != c.want {
			t.Errorf("%s: got %d, want %d", c.name, got, c.want)
		}
	}
}
