package monitor

import (
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

// A broker that is up but does not accept a topic, or hangs while a lane connects, has no complete replica. That counts only some time
// after the broker came up and the lane began. Leadership stays with a broker that is slow to create a topic, but not for ever.
func TestWhenAReplicaIsStuck(t *testing.T) {
	const long, some, none = time.Hour, 40 * time.Second, 0
	for _, c := range []struct {
		state          replicastate.State
		reason         string
		upFor, beganAt time.Duration
		want           replicastate.State
	}{
		{replicastate.Opening, "refused", long, long, replicastate.StuckOpening},
		{replicastate.Opening, "refused", some, some, replicastate.StuckOpening},
		{replicastate.Opening, "refused", none, long, replicastate.New},
		{replicastate.Opening, "refused", long, none, replicastate.New},
		{replicastate.Opening, "", some, some, replicastate.New},
		{replicastate.Opening, "", long, long, replicastate.StuckOpening},
		{replicastate.Connecting, "it hangs", long, long, replicastate.StuckConnecting},
		{replicastate.Connecting, "it hangs", none, long, replicastate.New},
		{replicastate.Connecting, "it hangs", long, none, replicastate.New},
		{replicastate.Copying, "a new disk", long, long, replicastate.Copying},
	} {
		p := apply.PartitionStatus{Topic: "orders", State: c.state, Reason: c.reason, Since: time.Now().Add(-c.beganAt)}
		st := &apply.GroupStatus{HasLanes: true, Offline: []apply.PartitionStatus{p}}
		b := announce.BrokerReport{Up: true, Since: time.Now().Add(-c.upFor)}

		table := tableOf(st, 0, b)
		if got := table.State(p.TP()); got != c.want {
			t.Errorf("%+v: it is %s", c, got)
		}
		if got := firstStuck(st, b); (got == "orders/0: "+c.reason) != (c.want.IsStuck() && c.reason != "") {
			t.Errorf("%+v: status names %q", c, got)
		}
	}
}

func TestOnlyFaultsAreKnownOfABrokerThatIsDown(t *testing.T) {
	st := &apply.GroupStatus{HasLanes: true, Offline: []apply.PartitionStatus{
		{TopicID: 1, State: replicastate.Connecting}, {TopicID: 2, State: replicastate.Quarantined}}}
	table := tableOf(st, 0, announce.BrokerReport{})
	for topic, want := range map[uint64]replicastate.State{1: replicastate.Unknown, 2: replicastate.Quarantined, 3: replicastate.Unknown} {
		if got := table.State(fsm.TP{Topic: topic}); got != want {
			t.Errorf("topic %d is %s, want %s", topic, got, want)
		}
	}
}

func TestTopicThatWaitsForItsTurnIsNotStuck(t *testing.T) {
	longAgo := time.Now().Add(-2 * maxCreating)
	b := announce.BrokerReport{Up: true, Since: longAgo}
	waiting := apply.PartitionStatus{TopicID: 1, State: replicastate.Opening, Since: longAgo}
	for advanced, want := range map[time.Time]bool{{}: true, longAgo: true, time.Now(): false} {
		waiting.Advanced = advanced
		table := tableOf(&apply.GroupStatus{HasLanes: true, Offline: []apply.PartitionStatus{waiting}}, 0, b)
		if got := table.State(waiting.TP()); got.IsStuck() != want {
			t.Errorf("the topic advanced at %s, and the partition is %s", advanced, got)
		}
	}
}
