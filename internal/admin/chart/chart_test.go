package chart

import (
	"strings"
	"testing"
	"time"
)

func seconds(from, to time.Duration) Span {
	noon := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	return Span{noon.Add(from * time.Second), noon.Add(to * time.Second)}
}

func TestChart(t *testing.T) {
	c := Chart{
		Title:  "Requests",
		Window: seconds(0, 100),
		Fresh:  15 * time.Second,
		Lines: []Line{
			{Name: "all", Points: []Point{{seconds(0, 10), 10}, {seconds(10, 20), 40}, {seconds(80, 90), 20}}},
			{Name: "failed", Points: []Point{{seconds(0, 10), 1}}},
		},
		Marks:  []Note{{seconds(25, 25), "<b>"}},
		Shades: []Note{{seconds(80, 90), "without node 2"}},
	}

	var out strings.Builder
	if err := c.HTML().Render(&out); err != nil {
		t.Fatal(err)
	}

	for what, want := range map[string]string{
		"a line with a gap":     `d="M0 75.0L100 75.0L200 0.0M800 50.0L900 50.0"`,
		"the last value":        "all <b>20/s</b>",
		"no value that is old":  "failed <b>–</b>",
		"the mark":              `<title>&lt;b&gt;</title><line x1="25%"`,
		"the shade":             `class="shade" x="80%" width="10%"`,
		"a reading in a shade":  "all 20/s</text><title>without node 2",
		"the time":              `x="60%" y="100%" dy="18">12:01:00<`,
		"a summary to be heard": "Requests; all at most 40/s; failed at most 1/s",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("want %s, %s, in %s", what, want, out.String())
		}
	}
}

func TestTicksAreRoundAndReachThePeak(t *testing.T) {
	for _, tt := range []struct {
		axis Axis
		peak float64
		want string
	}{
		{PerSecond, 0, "0/s, 1/s, 2/s"},
		{PerSecond, 1300, "0/s, 500/s, 1000/s, 1500/s"},
		{BytesPerSecond, 0, "0 B/s, 1 KiB/s, 2 KiB/s"},
		{BytesPerSecond, 7 << 20, "0 B/s, 2 MiB/s, 4 MiB/s, 6 MiB/s, 8 MiB/s"},
		{Seconds, 0, "0.1 ms, 1 ms, 10 ms, 100 ms"},
		{Seconds, 1.2, "0.1 ms, 1 ms, 10 ms, 100 ms, 1 s, 10 s"},
	} {
		var labels []string
		for _, tick := range tt.axis.scale(tt.peak).ticks {
			labels = append(labels, tt.axis.format(tick))
		}

		if got := strings.Join(labels, ", "); got != tt.want {
			t.Errorf("up to %v: %s, want %s", tt.peak, got, tt.want)
		}
	}
}
