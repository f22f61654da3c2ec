package monitor

import (
	"testing"
	"time"

	"lockstep/internal/cluster/announce"
)

// An announcement changes nothing if a newer one of the same process has arrived, or if it has
// the wrong shape.
func TestStaleAnnouncements(t *testing.T) {
	r := newStore()
	if !r.add(&announce.Announcement{Node: 1, Process: "a", Number: 2, Version: "new"}, nil) {
		t.Fatal("the first is no announced")
	}
	for _, n := range []uint64{1, 2} {
		if r.add(&announce.Announcement{Node: 1, Process: "a", Number: n, Version: "old"}, nil) {
			t.Errorf("number %d after 2 is announced", n)
		}
	}
	if announced, _ := r.unexpired(); announced[1].Version != "new" {
		t.Error("the older one is shown")
	}
	if !r.add(&announce.Announcement{Node: 1, Process: "b", Number: 1}, nil) {
		t.Error("a process that started again is not heard")
	}
	r.announcements[1].Receipt.At = time.Now().Add(-announce.Lifetime)
	if announced, _ := r.unexpired(); len(announced) != 0 {
		t.Error("an announcement outlives its lease")
	}
	for _, a := range []announce.Announcement{
		{Node: 2, Groups: []announce.GroupReport{{Group: 0}, {Group: 1}}},
		{Node: 1, Groups: []announce.GroupReport{{Group: 0}}},
		{Node: 1, Groups: []announce.GroupReport{{Group: 1}, {Group: 0}}},
	} {
		if err := a.Check(1, 2); err == nil {
			t.Errorf("%+v is accepted from node 1", a)
		}
	}
}
