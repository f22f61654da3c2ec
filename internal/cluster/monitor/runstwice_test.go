package monitor

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/announce"
)

// A restarted node counts once, even if an announcement of its last process comes late. Two
// processes that both go on count as two, until one has been silent for a while.
func TestNodeRunsTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newStore()
		numbers := make(map[string]uint64)
		say := func(boot string) {
			numbers[boot]++
			r.add(&announce.Announcement{Node: 1, Process: boot, Number: numbers[boot], Host: "host-" + boot}, nil)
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
