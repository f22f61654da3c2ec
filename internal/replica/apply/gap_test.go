package apply

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
)

func TestNoVoteToTruncateAGap(t *testing.T) {
	w := leaderWorld(t, nil)
	at := w.end(tpA)
	w.commit(w.groups[tpA], fsm.Control(fsm.KindReserveOffsets, fsm.ReserveOffsets{Reservations: []fsm.Reservation{{TP: tpA, From: at, To: at + 1000}}}))
	w.settled()
	if end, serves := w.applier.Served(tpA); end != at || !serves {
		t.Fatalf("before any new batch, the broker's log ends at %d instead of %d; served: %t", end, at, serves)
	}

	refusing := w.refuse(tpA, kerr.InvalidRecord, -1)
	w.send(tpA, 1)
	r := w.refusedAt(tpA, at)
	w.await("the lane pauses", func() bool {
		s := w.applier.lane(tpA).view()
		return s.requests.cancelAttempt == nil && s.condition.state == replicastate.Refused
	})
	if vote := w.applier.BatchStatus(r.Batch(), 2); vote != BatchUnknown || !r.Certain {
		t.Fatalf("the vote is %q for %+v", vote, r)
	}

	if left := w.applier.Status(w.groups[tpA]).GapOffsets; left != 1000 {
		t.Errorf("status says that %d offsets of the gap are left", left)
	}

	refusing.Remove()
	watch.Signal(w.applier.lane(tpA).requests.retryNow)
	w.settled()
	if end, _ := w.applier.Served(tpA); end != w.end(tpA) || end <= at+1000 {
		t.Errorf("the broker's log ends at %d, and the committed log at %d", end, w.end(tpA))
	}
}
