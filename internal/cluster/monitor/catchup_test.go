package monitor

import (
	"testing"
	"time"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

func TestTimeLeftOfACatchUp(t *testing.T) {
	var pace catchUpPace
	now, onBroker, due := time.Now(), uint64(0), uint64(0)
	for _, step := range []struct {
		seconds int
		rate    uint64 // of the broker; producers write 100 entries a second
		want    string
	}{{100, 0, ""}, {40, 200, ", about 60 s left"}, {40, 100, ""}, {10, 400, ", about 10 s left"}, {10, 400, ""}} {
		var rep announce.LagReport
		for range step.seconds {
			now, onBroker, due = now.Add(time.Second), onBroker+step.rate, due+100
			st := apply.GroupStatus{Partitions: 2, LagSum: 2 * (due - onBroker)} // BrokerApplied does not move
			rep.CatchUpSeconds = pace.secondsLeft(now, lagSum(&st, due, due))
		}
		if got := rep.TimeLeft(); got != step.want {
			t.Errorf("%+v: got %q", step, got)
		}
	}
}

func TestEntriesDoNotTellTheTimeOfACopy(t *testing.T) {
	st := apply.GroupStatus{Partitions: 2, LagSum: 100, Offline: []apply.PartitionStatus{{State: replicastate.Copying}}}
	if lag := lagSum(&st, 100, 100); lag != 0 {
		t.Errorf("a lag of %d entries would give a second time left beside the copy's", lag)
	}
}
