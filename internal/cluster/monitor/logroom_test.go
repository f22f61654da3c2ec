package monitor_test

import (
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/testkit/clustertest"
	"lockstep/kafkawire"
	"lockstep/proxy"
)

const (
	roomLimit = 2 << 20 // of one group
	roomBatch = 64 << 10
)

// fullFollower is a cluster in which node 1 leads a partition and has room, and node 2 has little.
// No checkpoint moves, as with brokers that are down.
type fullFollower struct {
	*clustertest.Rig
	topic *proxy.Topic
	acked atomic.Int64
}

func newFullFollower(t *testing.T) *fullFollower {
	f := &fullFollower{Rig: clustertest.NewRig(t, nil)}
	f.Start(1, 3)
	f.LogLimit = roomLimit * clustertest.Groups
	f.Start(2)
	f.LogLimit = 0
	f.Sees(f.Members[1], "three nodes", func(s *clientview.Published) bool {
		return s.View.CatalogReady && len(s.View.Nodes) == 3 && slices.Equal(s.Leaders, []int32{1, 2, 3})
	})
	f.topic = f.Create(f.Members[1], "t", 1)
	f.Members[2].Broker.Set(announce.BrokerReport{Since: time.Now(), Error: "connection refused"})
	return f
}

// offer gives the leader four times the limit at once, and returns the number of batches.
func (f *fullFollower) offer() int64 {
	const batches = 4 * roomLimit / roomBatch
	raw := clustertest.Batch(-1, 0, strings.Repeat("x", roomBatch))
	for range batches {
		f.Members[1].Cluster.Append(f.topic, 0, kafkawire.Part{Batch: raw}, time.Now().Add(time.Hour), func(a proxy.AppendResult) {
			if a.Code != 0 {
				f.T.Errorf("a batch is not held, but answered with %+v", a)
			}
			f.acked.Add(1)
		})
	}
	return batches
}

func (f *fullFollower) reports(problem string) {
	f.T.Helper()
	f.Until(problem, func() bool {
		s := f.Members[1].Cluster.Status()
		return slices.ContainsFunc(s.Problems(), func(p string) bool { return strings.Contains(p, problem) })
	})
}

// One node is away and another's broker is down. Records wait at that follower's limit, other
// commands do not, and all go on when the majority no longer needs it.
func TestLeaderHoldsForTheFollowerThatItNeeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFullFollower(t)
		f.Stop(3)
		offered := f.offer() // while its last announcement still holds
		f.reports("node 2 slows producers")
		for range 3 { // records that were not held would get in between
			f.Submit(f.Members[1].Node, 0, fsm.KindAllocateProducers, fsm.AllocateProducers{Count: 1})
		}
		const inFlight = 8 * 256 << 10 // the rig's MaxInFlightEntries and EntryBytes
		if held := f.Members[2].Node.Group(0).LogStatus().RetainedBytes; held > roomLimit+inFlight || f.acked.Load() == offered {
			t.Errorf("the follower holds %d bytes at a limit of %d; %d of %d batches are acknowledged", held, roomLimit, f.acked.Load(), offered)
		}
		f.Start(3)
		f.Until("all batches are acknowledged", func() bool { return f.acked.Load() == offered })
	})
}

// A full follower that the majority does not need slows nobody, and status does not say that it does.
func TestFullFollowerInTheMinority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFullFollower(t)
		offered := f.offer()
		f.Until("all batches are acknowledged", func() bool { return f.acked.Load() == offered })
		f.reports("producers are not slowed")
	})
}
