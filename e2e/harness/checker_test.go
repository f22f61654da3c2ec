//go:build e2e

package harness

import (
	"testing"
	"time"
)

// TestCheckerFindsPlantedFaults holds the checker itself to histories with one
// fault each, and to a clean one.
func TestCheckerFindsPlantedFaults(t *testing.T) {
	val := func(c int) string { return Payload("p1", c, 0) }
	faults := map[string]struct {
		kind string // empty: clean
		do   func(h *History, d Dump) Dump
	}{
		"clean": {"", func(_ *History, d Dump) Dump { return d }},
		"an unacknowledged record is missing": {"", func(h *History, d Dump) Dump {
			h.Sent("p1", 0)
			return d
		}},
		"an unacknowledged record is there": {"", func(h *History, d Dump) Dump {
			h.Sent("p1", 0)
			d[0] = append(d[0], Stored{4, val(4)})
			return d
		}},
		"the last record is missing": {"lost", func(_ *History, d Dump) Dump {
			d[0] = d[0][:3]
			return d
		}},
		"two records are swapped": {"lost", func(_ *History, d Dump) Dump {
			d[0][1].Value, d[0][2].Value = d[0][2].Value, d[0][1].Value
			return d
		}},
		"a record stands twice": {"duplicate", func(_ *History, d Dump) Dump {
			d[0] = append(d[0], Stored{4, val(3)})
			return d
		}},
		"a record from nowhere": {"foreign", func(_ *History, d Dump) Dump {
			d[0] = append(d[0], Stored{4, "old"})
			return d
		}},
		"a record in another partition": {"foreign", func(_ *History, d Dump) Dump {
			d[1] = append(d[1], Stored{0, val(3)})
			return d
		}},
		"offsets skip one": {"gap", func(h *History, d Dump) Dump {
			h.Sent("p1", 0)
			d[0] = append(d[0], Stored{5, val(4)})
			return d
		}},
		"an unacknowledged record stands out of order": {"order", func(h *History, d Dump) Dump {
			h.Sent("p1", 0)
			h.Sent("p1", 0)
			d[0] = append(d[0], Stored{4, val(5)}, Stored{5, val(4)})
			return d
		}},
		"an offset below one acknowledged before": {"real-time", func(h *History, d Dump) Dump {
			h.Ops["p1"][3].atLeast = 3
			return d
		}},
		"the consumer saw a record twice": {"consumer", func(h *History, d Dump) Dump {
			h.consumed[0] = append(h.consumed[0], h.consumed[0][3])
			return d
		}},
		"the consumer skipped a record": {"consumer", func(h *History, d Dump) Dump {
			h.consumed[0] = append(h.consumed[0][:1], h.consumed[0][2:]...)
			return d
		}},
		"the consumer was given another value": {"consumer", func(h *History, d Dump) Dump {
			h.consumed[0][1].Value = "other"
			return d
		}},
	}
	for name, fault := range faults {
		t.Run(name, func(t *testing.T) {
			h, clean, bad := NewHistory("x"), Dump{}, Dump{}
			for i := range 4 {
				h.Ack("p1", h.Sent("p1", 0), int64(i), time.Now())
				s := Stored{int64(i), val(i)}
				clean[0], bad[0] = append(clean[0], s), append(bad[0], s)
				h.consume(0, s)
			}
			bad = fault.do(h, bad)
			f := h.Check(map[int]Dump{1: bad}, 2)
			if fault.kind == "" && len(f.ByKind) > 0 {
				t.Errorf("clean history, found %v", f.Lines)
			}
			if fault.kind != "" && f.ByKind[fault.kind] == 0 {
				t.Errorf("want a finding of kind %q, found %v", fault.kind, f.Lines)
			}
			// The same fault on one broker of three is a difference.
			same := SameDump(clean, bad, 2) == nil
			f = h.Check(map[int]Dump{1: clean, 2: bad, 3: clean}, 2)
			if found := f.ByKind["different"] > 0; found == same {
				t.Errorf("brokers differ: %t, found %v", !same, f.Lines)
			}
		})
	}
}

// TestLongestGap measures pauses that begin before, in and after the window.
func TestLongestGap(t *testing.T) {
	h, start := NewHistory("x"), time.Now()
	at := func(ms int) time.Time { return start.Add(time.Duration(ms) * time.Millisecond) }
	for i, ms := range []int{0, 10, 400, 410, 900, 2000} {
		h.Ack("p1", h.Sent("p1", 0), int64(i), at(ms))
	}
	h.Ack("p1", h.Sent("p1", 1), 0, at(200))
	for _, c := range []struct{ from, until, want int }{{5, 405, 390}, {50, 405, 390}, {405, 800, 490}, {405, 1500, 1100}, {0, 9, 10}} {
		if got := h.LongestGap([]int32{0}, at(c.from), at(c.until)); got != time.Duration(c.want)*time.Millisecond {
			t.Errorf("longest gap from %d to %d ms: %s, want %d ms", c.from, c.until, got, c.want)
		}
	}
	if got := h.LongestGap([]int32{0, 1}, at(5), at(405)); got != 200*time.Millisecond {
		t.Errorf("longest gap of both partitions: %s, want 200 ms", got)
	}
	if got := h.WorstGap([]int32{0, 1}, at(5), at(405)); got != 390*time.Millisecond {
		t.Errorf("worst gap of one partition: %s, want 390 ms", got)
	}
}
