package announce

import (
	"testing"
	"time"
)

// A node that has just started or died is heard by some nodes only, and no link is to blame.
func TestBrokenLinks(t *testing.T) {
	now := time.Now()
	node := func(heardFor, silentFor time.Duration, hears ...int32) *Announcement {
		return &Announcement{Hears: hears, Receipt: Receipt{At: now.Add(-silentFor), HeardSince: now.Add(-heardFor)}}
	}
	for _, tc := range []struct {
		name   string
		second *Announcement
		want   int
	}{
		{"cut", node(time.Hour, 0, 2, 3), 2},
		{"one way", node(time.Hour, 0, 1, 2, 3), 1},
		{"started", node(time.Second, 0, 2, 3), 0},
		{"died", node(time.Hour, Lifetime-time.Millisecond, 1, 2, 3), 0},
	} {
		all := map[int32]*Announcement{1: node(time.Hour, 0, 1, 3), 2: tc.second, 3: node(time.Hour, 0, 1, 2, 3)}
		got := 0
		for id, b := range all {
			b.Node = id
			for _, a := range []*Announcement{all[1], all[2]} {
				if a.FailsToHear(b) {
					got++
				}
			}
		}
		if got != tc.want {
			t.Errorf("%s: %d broken links, want %d", tc.name, got, tc.want)
		}
	}
}

func TestSilentLeaderIsReplaced(t *testing.T) {
	for _, c := range []struct {
		name               string
		silent             time.Duration
		led, hasHeir, want bool
	}{
		{"silent, and another leads", 2 * Interval, true, true, true},
		{"just handed over", 0, true, true, false},
		{"silent, and still the leader", 2 * Interval, true, false, false},
		{"a silent follower", 2 * Interval, false, true, false},
	} {
		old := &Announcement{Node: 1, Receipt: Receipt{At: time.Now().Add(-c.silent)}, Groups: []GroupReport{{Leading: c.led, Term: 1}}}
		next := &Announcement{Node: 2, Groups: []GroupReport{{Leading: c.hasHeir, Term: 2}}}
		if got := Replaced(old, map[int32]*Announcement{1: old, 2: next}); got != c.want {
			t.Errorf("%s: replaced is %t", c.name, got)
		}
	}
}
