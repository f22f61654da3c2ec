package controller_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
)

// fill offers twice the limit, and waits until producers wait for node 2.
func (r *floorRig) fill() (offered int64) {
	r.T.Helper()
	offered = r.offer(2 * floorLimit)
	r.Until("the logs are full", func() bool { return r.floor(1).Full && r.floor(3).Full })
	// Other commands pass, and take longer than the records would.
	r.Submit(r.Members[1].Node, fsm.CatalogGroup, fsm.KindAllocateProducers, fsm.AllocateProducers{Count: 1})
	return offered
}

// keepFlushing waits for something while node 1's broker keeps up.
func (r *floorRig) keepFlushing(what string, ok func() bool) {
	r.T.Helper()
	r.Until(what, func() bool { r.Members[1].Checkpoint(); return ok() })
}

// stopSecond stops node 2, and waits until node 1 leads. In an election no excuse is accepted: a candidate may be behind.
func (r *floorRig) stopSecond() {
	r.T.Helper()
	r.Stop(2)
	r.Until("node 1 leads", func() bool {
		return !slices.ContainsFunc(r.Members[1].Node.Groups(), func(g *raftnode.Group) bool { return g.Leading.Get() == nil })
	})
}

func (r *floorRig) excused() []int32 { return r.Members[1].Node.Excused() }

// Node 2 is away, or only its broker is. The majority does not need the witness then, but its log
// must keep everything all the same.
func TestProducersWaitAtTheSmallestLimit(t *testing.T) {
	for name, lose := range map[string]func(*floorRig){
		"the node":   (*floorRig).stopSecond,
		"its broker": func(r *floorRig) { r.Members[2].Broker.Set(announce.BrokerReport{Since: time.Now()}) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newFloorRig(t, nil)
				lose(r)
				r.write(floorLimit / 4)
				r.flush(1)
				r.Until("there is time left", func() bool { f := r.floor(1); return f.SecondsLeft > 0 && f.RetainedBytes >= floorLimit/4 })
				offered := r.fill()
				for _, id := range []int32{1, 3} {
					r.floorIs(id, func(f *announce.FloorReport) bool {
						return f.WaitsFor == 2 && f.SecondsLeft == 0 && f.LimitBytes == floorLimit
					})
					if held := r.group(id).LogStatus().RetainedBytes; held > floorLimit*3/2 {
						t.Errorf("node %d holds %d bytes", id, held)
					}
				}
				if r.acked.Load() == offered || len(r.excused()) > 0 {
					t.Fatal("nobody waits")
				}
				r.Settle()
				if _, err := r.Members[3].Cluster.Excuse(r.Ctx(), 2); err != nil {
					t.Fatal(err)
				}
				r.keepFlushing("the producers go on", func() bool { return r.acked.Load() == offered })
			})
		})
	}
}

func TestExcuseEndsWhenTheBrokerHasEverything(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newFloorRig(t, nil)
		before := r.group(2).CheckpointIndex()
		r.stopSecond()
		r.Members[1].Applier.Edit(func() {
			r.Members[1].Applier.Trouble[floorGroup] = []apply.PartitionStatus{{Topic: "t", State: replicastate.Quarantined}}
		})
		r.Settle()
		if _, err := r.Members[1].Cluster.Excuse(r.Ctx(), 2); err == nil || !strings.Contains(err.Error(), "no broker would have all records") {
			t.Fatalf("the excuse: %v", err)
		}
		r.Members[1].Applier.Edit(func() { clear(r.Members[1].Applier.Trouble) })
		r.Settle()
		if _, err := r.Members[1].Cluster.Excuse(r.Ctx(), 2); err != nil {
			t.Fatal(err)
		}
		r.write(512 << 10)
		r.flush(1)
		r.Until("the floor is node 1's", func() bool { return r.floor(1).WaitsFor == 1 && r.floor(3).WaitsFor == 1 })
		r.trim()
		r.trimmed(before + 16)

		// Its checkpoint is that of a snapshot, and its broker has nothing of it on disk.
		r.Start(2)
		r.has(2)
		r.Until("node 2 announces it", func() bool { return r.floor(2).Checkpoint > before })
		catalog := r.LeaderOf(fsm.CatalogGroup)
		var seen *announce.Announcement
		for range 5 {
			r.Until("time for the catalog's leader", func() bool {
				a := catalog.Cluster.Announcements()[catalog.ID]
				if a == nil || seen != nil && a.Number <= seen.Number {
					return false
				}
				seen = a
				return true
			})
		}
		if !slices.Equal(r.excused(), []int32{2}) {
			t.Fatal("the excuse has ended before the broker has everything")
		}
		r.Members[2].Applier.Edit(func() { r.Members[2].Applier.Durable = r.group(2).CheckpointIndex() })
		r.Until("the logs wait for node 2 again", func() bool {
			_, awaited := r.floor(3).Checkpoints[2]
			return len(r.excused()) == 0 && awaited && r.group(2).Awaited()
		})
	})
}

func TestExcuseAtTheLimit(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newFloorRig(t, func(c *clustertest.Config) { c.Auto.ExcuseAtLimit = true })
		r.Stop(2)
		offered := r.offer(2 * floorLimit)
		r.keepFlushing("the producers go on", func() bool { return r.acked.Load() == offered })
		if got := r.excused(); !slices.Equal(got, []int32{2}) {
			t.Errorf("nodes %v are excused", got)
		}
	})
}
