package monitor

import (
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/replicastate"
)

// A broker keeps up if it soon has what was applied a moment ago. Progress alone is not enough.
func TestReplicaProgress(t *testing.T) {
	t.Parallel()
	var old *announce.Announcement
	at := time.Unix(1<<30, 0)
	for i, tc := range []struct {
		boot            string
		broker, applied uint64
		caughtUp        int // at which step, -1 for never
	}{
		{"a", 10, 10, 0},
		{"a", 15, 20, 0}, // has what was applied at step 0
		{"a", 20, 30, 1},
		{"a", 25, 40, 1}, // lacks what was applied at step 2
		{"a", 39, 50, 1},
		{"a", 50, 60, 4},
		{"a", 60, 60, 6},
		{"b", 60, 70, -1}, // a new process: nothing is known of its broker
		{"b", 70, 80, 7},
	} {
		a := &announce.Announcement{Process: tc.boot, Groups: []announce.GroupReport{{BrokerIndex: tc.broker}}}
		a.Receipt.At = at.Add(time.Duration(i) * time.Second)
		a.Receipt.Progress = progressOf(a, old, []uint64{tc.applied})
		want := at.Add(time.Duration(tc.caughtUp) * time.Second)
		if tc.caughtUp < 0 {
			want = time.Time{}
		}
		if p, until := a.Receipt.Progress[0], want.Add(announce.Lifetime); !p.Serves(until) || p.Serves(until.Add(time.Millisecond)) {
			t.Errorf("step %d: %+v, want it to have caught up at %v", i, p, want)
		}
		old = a
	}
}

// A majority of the other nodes must report, in a valid announcement, that their broker has an
// entry on disk. A node that lacks a partition does not count.
func TestOthersDurable(t *testing.T) {
	t.Parallel()
	c := &Monitor{cfg: Config{Self: 1}, store: newStore()}
	var number uint64
	say := func(id int32, trusted uint64, edit func(*announce.Announcement)) {
		number++
		a := &announce.Announcement{Node: id, Process: "b", Number: number, Broker: announce.BrokerReport{Up: true}, Groups: []announce.GroupReport{{}, {Group: 1, DurableIndex: trusted}}}
		if edit != nil {
			edit(a)
		}
		c.store.add(a, nil)
	}
	say(1, 1000, nil)
	if c.othersDurable([]int32{1, 2, 3}, 1, 0) {
		t.Error("nobody else was heard of")
	}
	say(2, 100, nil)
	say(3, 50, nil)
	if !c.othersDurable([]int32{1, 2, 3}, 1, 50) || c.othersDurable([]int32{1, 2, 3}, 1, 51) || c.othersDurable([]int32{1, 2, 3}, 7, 0) {
		t.Error("two others hold 50, one of them 100")
	}
	for what, edit := range map[string]func(*announce.Announcement){
		"its broker is down": func(a *announce.Announcement) { a.Broker.Up = false },
		"it stops":           func(a *announce.Announcement) { a.Stopping = true },
		"it has a problem":   func(a *announce.Announcement) { a.Problem = "a wiped disk" },
		"it lacks a partition": func(a *announce.Announcement) {
			a.Groups[1].Table = replicastate.TableOf(replicastate.Ready, map[fsm.TP]replicastate.State{{}: replicastate.Copying})
		},
	} {
		say(3, 100, edit)
		if c.othersDurable([]int32{1, 2, 3}, 1, 50) {
			t.Errorf("%s, and it counts", what)
		}
	}
	say(3, 100, nil)
	if !c.othersDurable([]int32{1, 2, 3}, 1, 100) {
		t.Error("both hold it")
	}
	if c.othersDurable([]int32{2, 4}, 1, 50) {
		t.Error("one of two others holds it, this node is a learner")
	}
	c.store.announcements[3].Receipt.At = time.Now().Add(-announce.Lifetime)
	if c.othersDurable([]int32{1, 2, 3}, 1, 50) {
		t.Error("old announced count")
	}
}
