package apply

import (
	"testing"

	"lockstep/internal/replica/replicastate"
)

// If a lane starts over at a leader's snapshot, its partition is offline until it has compared its
// broker, because what the broker lacks is unknown.
func TestLaneIsTroubledUntilItComparedANewCheckpoint(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1, nil)
	w.open(1, 1, "a", 0)
	w.send(tpA, 3)
	w.settled()
	if s := w.applier.Status(1); len(s.Offline) > 0 {
		t.Fatalf("at rest: %+v", s)
	}
	looks, release := make(chan struct{}, 10), make(chan struct{})
	w.local.mu.Lock()
	w.local.logEnd = func(string, int32) {
		looks <- struct{}{}
		<-release
	}
	w.local.mu.Unlock()
	w.commitSilently(1, w.appendCmd(tpA, 1, 30))
	w.logs[1].install(w.heads[1])
	<-looks
	s := w.applier.Status(1)
	if len(s.Offline) != 1 || s.Offline[0].State != replicastate.Connecting {
		t.Errorf("while it looks: %+v", s)
	}
	close(release)
}
