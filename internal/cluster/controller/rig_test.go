package controller_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/controller"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// awaitMember waits until a node reports another one in a state.
func awaitMember(r *clustertest.Rig, m *clustertest.Member, id int32, state string) (got status.Member) {
	r.T.Helper()
	is := func() bool {
		for _, got = range m.Cluster.Members() {
			if got.ID == id && got.State == state {
				return true
			}
		}
		return false
	}
	if !r.Poll(is) {
		r.T.Fatalf("node %d is not %s: %+v", id, state, m.Cluster.Members())
	}
	return got
}

// awaitDown waits until a node reports that a member is not alive.
func awaitDown(r *clustertest.Rig, m *clustertest.Member, id int32) {
	r.T.Helper()
	r.Until(fmt.Sprintf("node %d misses node %d", m.ID, id), func() bool { return !awaitMember(r, m, id, "member").Alive })
}

// awaitVotes waits until a node reports another one as a voter in every group.
func awaitVotes(r *clustertest.Rig, m *clustertest.Member, id int32) {
	r.T.Helper()
	// A group without a leader reports nothing.
	if !r.Poll(func() bool { return len(awaitMember(r, m, id, "member").Votes) == clustertest.Groups }) {
		r.T.Fatalf("node %d does not vote in every group: %+v", id, m.Cluster.Members())
	}
}

// moveGroup places a group on one node, and waits until it is only there.
func moveGroup(r *clustertest.Rig, m *clustertest.Member, group uint32, to int32) {
	r.T.Helper()
	var since uint64
	if p := m.Node.Placements()[group]; p != nil {
		since = p.ChangeIndex
	}
	if err := m.Cluster.PlaceGroup(r.Ctx(), group, []int32{to}, since); err != nil {
		r.T.Fatal(err)
	}
	arrived := func(g controller.GroupPlacement) bool { return g.Group == group && g.Since > since && !g.Moving }
	if !r.Poll(func() bool { return slices.ContainsFunc(m.Cluster.Placement().Groups, arrived) }) {
		r.T.Fatalf("group %d does not come to node %d: %+v", group, to, m.Cluster.Placement())
	}
}

// awaitStage waits until a node shows a rebuild at that stage.
func awaitStage(r *clustertest.Rig, m *clustertest.Member, stage string) announce.RebuildStatus {
	r.T.Helper()
	var found announce.RebuildStatus
	r.Reports(m, "stage "+stage, func(s status.Cluster) bool {
		i := slices.IndexFunc(s.Rebuilds, func(b announce.RebuildStatus) bool { return b.Stage == stage })
		if i >= 0 {
			found = s.Rebuilds[i]
		}
		return i >= 0
	})
	return found
}

// logLines collects log lines.
type logLines struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logLines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(b)
}

// Has says whether one line contains all parts.
func (l *logLines) Has(parts ...string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.buf.String()) {
		if !slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(line, p) }) {
			return true
		}
	}
	return false
}

// awaitLog waits for a log line that contains all parts.
func awaitLog(r *clustertest.Rig, l *logLines, parts ...string) {
	r.T.Helper()
	r.Until(fmt.Sprintf("a log line with %q", parts), func() bool { return l.Has(parts...) })
}

// topicCalled returns the topic with that name, with id 0 if there is none.
func topicCalled(m *clustertest.Member, name string) *proxy.Topic {
	out := &proxy.Topic{Name: name}
	m.Node.Catalog().Read(func(g *fsm.Group) {
		if t := g.Catalog.TopicByName(name); t != nil {
			out.ID = t.ID
		}
	})
	return out
}

// setBatchStatus sets the status of a batch on the member's broker. If that is refused, the applier reports it.
func setBatchStatus(m *clustertest.Member, group uint32, b apply.Batch, said string) {
	m.Applier.Edit(func() {
		m.Applier.Refused.BatchIs, m.Applier.Refused.Refused = said, nil
		if said == apply.BatchRefused {
			m.Applier.Refused.Refused = []apply.Refusal{{Group: group, TP: b.TP, Topic: "t", Index: b.Index, Offset: b.Offset, Code: kerr.InvalidRecord.Code}}
		}
	})
}

func proofsOf(ends ...int64) []repair.PartitionProof {
	var out []repair.PartitionProof
	for i, e := range ends {
		out = append(out, repair.PartitionProof{Partition: int32(i), Ready: true, Verified: e})
	}
	return out
}

func rebuildCalls(a *clustertest.FakeApplier) (asked int, rebuilt []bool) {
	a.Mu.Lock()
	defer a.Mu.Unlock()
	return a.Replica.Asked, slices.Clone(a.Rebuilt)
}

// damagedRig returns a running rig with topic t. Node 3 has its partition 0 in quarantine, all
// others have everything.
func damagedRig(t *testing.T, edit func(*clustertest.Config), before func(r *clustertest.Rig, topic uint64)) (r *clustertest.Rig, topic uint64) {
	t.Helper()
	r = clustertest.Running(t, edit)
	topic = r.Create(r.Members[1], "t", 3).ID
	for _, m := range r.Members {
		m.Applier.Edit(func() { m.Applier.Proofs = proofsOf(0, 0, 0) })
	}
	if before != nil {
		before(r, topic)
	}
	m := r.Members[3]
	m.Applier.Edit(func() {
		m.Applier.Damage = []apply.Damage{{Topic: topic, Name: "t", Partitions: []apply.PartitionStatus{{Topic: "t", TopicID: topic}}}}
	})
	return r, topic
}

// refusedBatchWith is refusedBatch with another error code.
func refusedBatchWith(t *testing.T, r *clustertest.Rig, code int16, say map[int32]string) (tp fsm.TP, group uint32, index uint64) {
	t.Helper()
	topic := r.Create(r.Members[1], "t", 3)
	tp = fsm.TP{Topic: topic.ID}
	group = r.Members[1].Cluster.GroupOf(topic.ID, 0).ID
	lead := r.LeaderOf(group)
	for _, m := range r.Members {
		m.Applier.Edit(func() { m.Applier.Stalled = true })
	}
	lead.Node.Group(group).Propose(fsm.AppendCommand(tp, clustertest.Batch(-1, -1, "poison")), func(r fsm.Result, err error) {
		if err != nil || r.Verdict != fsm.Appended {
			t.Errorf("%+v, %v", r, err)
		}
	})
	r.Holds(lead, group, "the batch", func(g *fsm.Group) bool { index = g.Index; return g.Partitions[tp].NextOffset == 1 })
	for _, m := range r.Members {
		r.HoldsPartition(m, group, tp, "the batch", func(p *fsm.Partition) bool { return p.NextOffset == 1 })
	}
	for id, m := range r.Members {
		m.Applier.Edit(func() {
			m.Applier.Refused.BatchIs = say[id]
			if say[id] == apply.BatchRefused {
				m.Applier.Refused.Refused = []apply.Refusal{{Group: group, TP: tp, Topic: "t", Index: index, Code: code}}
			}
		})
	}
	return tp, group, index
}

// refusedBatch commits a batch at offset 0 of topic t, partition 0. say is its status on each node's
// broker.
func refusedBatch(t *testing.T, r *clustertest.Rig, say map[int32]string) (tp fsm.TP, group uint32, index uint64) {
	t.Helper()
	return refusedBatchWith(t, r, 87, say)
}

// tableWith returns a table in which so many partitions are in a state, and all others are ready.
func tableWith(state replicastate.State, partitions int) replicastate.Table {
	states := make(map[fsm.TP]replicastate.State)
	for n := range int32(partitions) {
		states[fsm.TP{Topic: 1, Partition: n}] = state
	}
	return replicastate.TableOf(replicastate.Ready, states)
}
