package monitor

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/apply/topics"
)

// A restarted node counts once, even if an announcement of its last process comes late. Two
// processes that both go on count as two, until one has been silent for a while.
func TestNodeRunsTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStore()
		numbers := make(map[string]uint64)
		say := func(boot string) {
			numbers[boot]++
			r.add(&Announcement{Node: 1, Process: boot, Number: numbers[boot], Host: "host-" + boot})
		}
		for _, boot := range []string{"a", "a", "b", "a", "b", "b", "c", "b", "c", "c"} {
			say(boot)
		}
		if why := r.duplicate(1); why != "" {
			t.Errorf("it started twice, and each time one word came late: %s", why)
		}
		<-time.After(2 * duplicateWindow)
		for range duplicateAnnouncements + 1 {
			say("c")
			say("d")
		}
		if why := r.duplicate(1); !strings.Contains(why, "two processes run as node 1") || !strings.Contains(why, "host-d") {
			t.Errorf("both go on, and it says %q", why)
		}
		if why := r.duplicate(2); why != "" {
			t.Errorf("another node: %s", why)
		}
		for range 11 {
			<-time.After(time.Second)
			say("d")
		}
		if why := r.duplicate(1); why != "" {
			t.Errorf("one of them has ended: %s", why)
		}
	})
}

// Two nodes with one broker are distinguished from two brokers with the same topics.
func TestNodesWithOneBroker(t *testing.T) {
	with := func(topics ...topics.Bound) *Announcement {
		return &Announcement{Broker: BrokerReport{Topics: topics}}
	}
	a, b := topics.Bound{ID: 1, Name: "orders", UUID: "aa"}, topics.Bound{ID: 1, Name: "orders", UUID: "bb"}
	other := topics.Bound{ID: 2, Name: "other", UUID: "cc"}
	if got := sharedBrokers(map[int32]*Announcement{1: with(a), 2: with(b), 3: with()}); len(got) != 0 {
		t.Errorf("three brokers: %q", got)
	}
	if got := sharedBrokers(map[int32]*Announcement{1: with(other, a), 2: with(other, b)}); len(got) != 0 {
		t.Errorf("two brokers that were copied from one disk: %q", got)
	}
	got := sharedBrokers(map[int32]*Announcement{1: with(a), 2: with(b, other), 3: with(other)})
	if len(got) != 1 || !strings.Contains(got[0], "nodes 2 and 3 have the same broker (topic other") {
		t.Errorf("two of three share one: %q", got)
	}
}
