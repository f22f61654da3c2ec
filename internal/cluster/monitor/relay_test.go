package monitor

import (
	"slices"
	"testing"
	"time"

	"lockstep/fsm"
)

// A relayed announcement counts only if it is newer, and for nothing but the view.
func TestRelayedAnnouncements(t *testing.T) {
	r := newStore()
	r.add(&Announcement{Node: 2, Process: "a", Number: 5})
	for _, step := range []struct {
		process string
		number  uint64
		age     time.Duration
		want    uint64
	}{{"a", 5, 0, 5}, {"a", 7, 0, 7}, {"a", 6, 0, 7}, {"earlier", 90, time.Hour, 7}, {"later", 1, -time.Second, 1}} {
		r.addRelayed(&Announcement{Node: 2, Process: step.process, Number: step.number, receivedAt: time.Now().Add(-step.age), noted: receipt{relayed: true}})
		if a := r.lastKnown()[2]; a.Number != step.want || a.noted.relayed != (step.want != 5) || r.latest()[2].Number != 5 {
			t.Errorf("after %+v: %+v", step, a)
		}
	}
}

// A node that has just started or died is heard by some nodes only, and no link is to blame.
func TestBrokenLinks(t *testing.T) {
	now := time.Now()
	node := func(heardFor, silentFor time.Duration, hears ...int32) *Announcement {
		return &Announcement{Hears: hears, receivedAt: now.Add(-silentFor), noted: receipt{heardSince: now.Add(-heardFor)}}
	}
	for _, tc := range []struct {
		name   string
		second *Announcement
		want   int
	}{
		{"cut", node(time.Hour, 0, 2, 3), 2},
		{"one way", node(time.Hour, 0, 1, 2, 3), 1},
		{"started", node(time.Second, 0, 2, 3), 0},
		{"died", node(time.Hour, announcementTTL-time.Millisecond, 1, 2, 3), 0},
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

func TestGrowingTopics(t *testing.T) {
	two := []uint32{0, 1}
	got := growingTopics(map[uint64]*fsm.CatalogTopic{1: {Name: "new", Groups: two}, 2: {Name: "open", Groups: two, Opened: 2},
		3: {Name: "larger", Groups: two, Opened: 1}, 4: {Name: "deleted", Groups: two, State: fsm.TopicDeleting}})
	if !slices.Equal(got, []string{"larger", "new"}) {
		t.Errorf("%q", got)
	}
}
