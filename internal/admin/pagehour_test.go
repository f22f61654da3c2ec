package admin

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/lasthour"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

// troubledHour lacks node 2 from minute 20 to 30, and has no requests in its last minute.
func troubledHour() lasthour.Hour {
	hour := lasthour.Hour{Now: time.Hour, Changes: []lasthour.Change{
		{At: 20 * time.Minute, Group: 1, From: 2, To: 3, Why: "killed"},
		{At: 20*time.Minute + time.Second, Group: 2, From: 2, To: 1, Why: "killed"},
		{At: 58 * time.Minute, Group: 1, From: 3, To: 2, Why: "handed over"},
	}}

	for at := time.Duration(0); at < time.Hour; at += lasthour.Interval {
		s := lasthour.Sample{From: at, To: at + lasthour.Interval}
		if at < 59*time.Minute {
			s.Traffic = lasthour.Traffic{BytesIn: 3 << 20, BytesOut: 6 << 20, Produces: 400, Failed: 7}
			s.Median = 0.004
			s.P99 = 0.02
		}
		if at >= 20*time.Minute && at < 30*time.Minute {
			s.Missing = []int32{2}
		}
		hour.Samples = append(hour.Samples, s)
	}
	return hour
}

func TestPageDrawsTheLastHour(t *testing.T) {
	p := newPage(offlineStatus(), pageNow)
	wantText(t, renderedView(t, p, ""), "Nothing has been measured yet")

	p.Hour = troubledHour()
	body := renderedView(t, p, "")
	wantText(t, body, "Last hour", "3 leader changes no figures from node 2", "11:20:00 Raft group 1, node 2 → node 3: killed",
		"in 3 MiB/s · out 6 MiB/s", "p99 20 ms · median 4 ms", "all 400/s · failed 7/s", "Throughput in 0 B/s", "latency p99 –")

	marks := strings.Count(body, `class="mark"`)
	shades := strings.Count(body, `class="shade" x="33.33%" width="16.67%"`)
	if marks != 6 || shades != 3 || len(body) > 160<<10 {
		t.Errorf("three charts have %d marks and %d shades in %d bytes", marks, shades, len(body))
	}

	wantText(t, renderedView(t, p, "last=5m"), "Last 5 minutes", "1 leader change Why")

	p.Hour.Samples = p.Hour.Samples[360:]
	wantText(t, renderedView(t, p, ""), "Traffic since 11:30")
}

// A node that has not joined serves no clients, so the charts are complete without it.
func TestChartsMissOnlyNodesThatHaveJoined(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		one := r.Members[1].Cluster
		missing := func() []int32 {
			watch.Pause(t.Context(), 3*lasthour.Interval)
			samples := one.LastHour.Hour().Samples
			return samples[len(samples)-1].Missing
		}

		r.Stop(3)
		if got := missing(); !slices.Equal(got, []int32{3}) {
			t.Errorf("while node 3 is down, the nodes %v are missing", got)
		}

		if _, err := one.RemoveNode(r.Ctx(), 3, true); err != nil {
			t.Fatal(err)
		}
		if got := missing(); got != nil {
			t.Errorf("while a new node 3 is awaited, the nodes %v are missing", got)
		}
	})
}
