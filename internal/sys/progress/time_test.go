package progress

import (
	"testing"
	"time"
)

func TestLeft(t *testing.T) {
	for name, c := range map[string]struct {
		took       time.Duration
		done, rest float64
		want       time.Duration
		known      bool
	}{
		"a quarter is done":   {time.Minute, 1, 3, 3 * time.Minute, true},
		"nothing is done":     {time.Minute, 0, 3, 0, false},
		"the work has grown":  {time.Minute, -1, 3, 0, false},
		"no time has passed":  {0, 1, 3, 0, false},
		"more than expected":  {time.Minute, 5, -1, 0, true},
		"a byte of a big log": {24 * time.Hour, 1, 1 << 50, longest * time.Second, true},
	} {
		if got, known := Left(c.took, c.done, c.rest); got != c.want || known != c.known {
			t.Errorf("%s: %s, %t; want %s, %t", name, got, known, c.want, c.known)
		}
	}
}

func TestTimesInWords(t *testing.T) {
	for _, c := range [][2]string{
		{Span(-time.Second), "0 s"},
		{Span(101 * time.Second), "101 s"},
		{Seconds(119.6), "2 min"},
		{Span(90 * time.Minute), "90 min"},
		{Span(3 * time.Hour), "3 h"},
		{Span(264 * time.Minute), "4.4 h"},
		{Span(49*time.Hour + 10*time.Minute), "49 h"},
		{Span(365 * 24 * time.Hour), "365 days"},
		{TimeLeft(-1), "time left unknown"},
		{TimeLeft(0), "about 1 s left"},
		{TimeLeft(600), "about 10 min left"},
	} {
		if c[0] != c[1] {
			t.Errorf("%q, want %q", c[0], c[1])
		}
	}
}
