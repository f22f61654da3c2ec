package monitor

import (
	"testing"
	"time"

	"lockstep/internal/cluster/announce"
)

// A relayed announcement counts only if it is newer, and for nothing but the view.
func TestRelayedAnnouncements(t *testing.T) {
	r := newStore()
	r.add(&announce.Announcement{Node: 2, Process: "a", Number: 5}, nil)
	for _, step := range []struct {
		process string
		number  uint64
		age     time.Duration
		want    uint64
	}{{"a", 5, 0, 5}, {"a", 7, 0, 7}, {"a", 6, 0, 7}, {"earlier", 90, time.Hour, 7}, {"later", 1, -time.Second, 1}} {
		r.addRelayed(&announce.Announcement{Node: 2, Process: step.process, Number: step.number, Receipt: announce.Receipt{At: time.Now().Add(-step.age), Relayed: true}})
		if a := r.lastKnown()[2]; a.Number != step.want || a.Receipt.Relayed != (step.want != 5) || r.latest()[2].Number != 5 {
			t.Errorf("after %+v: %+v", step, a)
		}
	}
}
