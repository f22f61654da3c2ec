package controller_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/testkit/clustertest"
)

const (
	floorBatch = 16 << 10
	floorLimit = 1 << 20 // of one group
	floorGroup = 1
)

var floorTP = fsm.TP{Topic: 1, Partition: floorGroup}

// floorRig is nodes 1 and 2 with a witness. They keep no log for followers, and only the witness has
// a small limit. Checkpoints move when the test says.
type floorRig struct {
	*clustertest.Rig
	acked atomic.Int64
}

func newFloorRig(t *testing.T, edit func(*clustertest.Config)) *floorRig {
	r := &floorRig{Rig: clustertest.NewRig(t, edit)}
	r.Witness = 3
	r.EditNode = func(c *raftnode.Config) {
		c.Appends.Entries, c.EntryBytes = 2, floorBatch
		c.Retention = raftnode.Retention{SnapshotBytes: 128 << 10, LogRetainBytes: 1}
		if c.NodeID == r.Witness {
			c.Retention.LogLimitBytes = floorLimit * clustertest.Groups
		}
	}
	r.RunWitnessed()
	r.Create(r.Members[1], "t", 2)
	r.write(4 * floorBatch)
	r.flush(1, 2)
	return r
}

func (r *floorRig) group(id int32) *raftnode.Group { return r.Members[id].Node.Group(floorGroup) }

func (r *floorRig) floor(id int32) *announce.FloorReport {
	if a := r.Members[id].Cluster.Announcements()[id]; a != nil && a.Groups[floorGroup].Log.Floor != nil {
		return a.Groups[floorGroup].Log.Floor
	}
	return &announce.FloorReport{}
}

// floorIs waits until ok accepts the floor that a node announces.
func (r *floorRig) floorIs(id int32, ok func(*announce.FloorReport) bool) {
	r.T.Helper()
	if !r.Poll(func() bool { return ok(r.floor(id)) }) {
		r.T.Fatalf("node %d has the floor %+v", id, r.floor(id))
	}
}

// offer proposes records, each until it is acknowledged. It returns how many will be then. No node may
// start or stop until they are.
func (r *floorRig) offer(bytes int) int64 {
	ctx, raw, want := r.Ctx(), clustertest.Batch(-1, 0, strings.Repeat("x", floorBatch)), r.acked.Load()+int64(bytes/floorBatch)
	var groups []*raftnode.Group
	for id := range r.Members {
		groups = append(groups, r.group(id))
	}
	var send func(try int)
	send = func(try int) {
		groups[try%len(groups)].Propose(fsm.AppendCommand(floorTP, raw), func(_ fsm.Result, err error) {
			if err == nil {
				r.acked.Add(1)
			} else if ctx.Err() == nil {
				time.AfterFunc(20*time.Millisecond, func() { send(try + 1) })
			}
		})
	}
	for range bytes / floorBatch {
		send(0)
	}
	return want
}

func (r *floorRig) write(bytes int) {
	r.T.Helper()
	want := r.offer(bytes)
	r.Until("the records are acknowledged", func() bool { return r.acked.Load() == want })
}

// has waits until a node's state machine has all acknowledged records.
func (r *floorRig) has(id int32) {
	r.T.Helper()
	r.Holds(r.Members[id], floorGroup, "every record", func(g *fsm.Group) bool {
		return g.Partitions[floorTP] != nil && g.Partitions[floorTP].NextOffset >= r.acked.Load()
	})
}

// flush moves checkpoints over all acknowledged records, and waits until the running nodes know.
func (r *floorRig) flush(ids ...int32) {
	r.T.Helper()
	for _, id := range ids {
		r.has(id)
		r.Members[id].Checkpoint()
		for other := range r.Members {
			r.Until(fmt.Sprintf("node %d knows the checkpoint of node %d", other, id), func() bool {
				return r.floor(other).Checkpoints[id] == r.group(id).CheckpointIndex()
			})
		}
	}
}

// trim makes the running nodes delete all that they may.
func (r *floorRig) trim() {
	r.T.Helper()
	for id := range r.Members {
		r.has(id)
		for range 2 {
			r.Until("a snapshot", func() bool { return r.group(id).Raft().Snapshot().Error() == nil })
		}
	}
}

// trimmed waits until no running node has the log up to an index.
func (r *floorRig) trimmed(index uint64) {
	r.T.Helper()
	for id := range r.Members {
		r.Until(fmt.Sprintf("node %d trims its log", id), func() bool { return r.group(id).LogStatus().FirstIndex > index })
	}
}

// filled checks that node 2 gets all that its broker lacks from a Raft log.
func (r *floorRig) filled(checkpoint uint64) {
	r.T.Helper()
	r.has(2)
	log := r.group(2).Log()
	if log.SnapshotsInstalled().Get() > 0 {
		r.T.Fatal("node 2 got a snapshot, so its broker must copy from one that is lost")
	}
	for i := checkpoint + 1; i <= log.Applied().Get(); i++ {
		if _, err := log.Entry(i); err != nil {
			r.T.Fatalf("node 2 lacks entry %d: %v", i, err)
		}
	}
}

// Node 2 is away while node 1 and the witness go on. Then node 1 is lost for good.
func TestWitnessFillsTheNodeThatWasAway(t *testing.T) {
	for name, between := range map[string]func(*floorRig){
		"at once": func(*floorRig) {},
		"after restarts": func(r *floorRig) {
			r.Stop(1, 3)
			r.Start(1, 3)
			r.write(128 << 10)
			r.flush(1)
			r.trim()
		},
		"while it catches up": func(r *floorRig) {
			r.Start(2)
			r.Until("node 2 follows", func() bool { return r.group(2).Leader.Get() != 0 })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				r := newFloorRig(t, nil)
				checkpoint := r.group(2).CheckpointIndex()
				r.Stop(2)
				r.write(512 << 10)
				r.flush(1)
				r.trim()
				between(r)
				r.floorIs(3, func(f *announce.FloorReport) bool {
					return f.Index == checkpoint && f.WaitsFor == 2 && f.RetainedBytes >= 512<<10
				})
				r.Stop(1)
				if r.Members[2] == nil {
					r.Start(2)
				}
				r.filled(checkpoint)
				r.write(64 << 10)
			})
		})
	}
}

// The floor rises with the slower broker. It ends with the witness.
func TestFloorRisesAndEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newFloorRig(t, nil)
		before := r.group(2).CheckpointIndex()
		r.write(512 << 10)
		r.flush(1)
		r.trim()
		r.flush(2)
		r.trim()
		r.trimmed(before)
		r.Submit(r.Members[1].Node, fsm.CatalogGroup, fsm.KindRemoveNode, fsm.RemoveNode{ID: 3})
		for _, id := range []int32{1, 2} {
			r.Until("there is no floor", func() bool { return r.group(id).Floor() == nil && !r.group(id).Awaited() })
		}
	})
}

// Node 2 has lost its disk and is replaced. The logs wait for neither incarnation meanwhile.
func TestFloorLetsAReplacedNodeGo(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newFloorRig(t, nil)
		before := r.group(2).CheckpointIndex()
		r.Stop(2)
		r.write(512 << 10)
		r.flush(1)
		r.Submit(r.Members[1].Node, fsm.CatalogGroup, fsm.KindRemoveNode, fsm.RemoveNode{ID: 2, Replace: true})
		r.Until("the floor is node 1's", func() bool { return r.floor(1).WaitsFor == 1 && r.floor(3).WaitsFor == 1 })
		r.write(floorBatch) // Raft takes no snapshot until an entry follows the change of members
		r.trim()
		r.trimmed(before)
	})
}

func TestNoFloorWithoutAWitness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		for _, a := range r.Members[1].Cluster.Announcements() {
			if f := a.Groups[0].Log.Floor; f != nil || a.IsWitness() {
				t.Errorf("node %d announces %+v", a.Node, f)
			}
		}
		r.LevelIs(r.Members[1], fsm.FeatureLevel)
		if _, err := r.Members[1].Cluster.Excuse(r.Ctx(), 2); err == nil || !strings.Contains(err.Error(), "no witness") {
			t.Errorf("a node is excused: %v", err)
		}
	})
}
