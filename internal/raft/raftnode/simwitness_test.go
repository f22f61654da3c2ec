package raftnode

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"
)

func (m *simMachine) isWitness() bool { return m.id == m.w.plan.Witness }

// hearCheckpoints stands for the announcements. It also checks what the floor is for: a node with a
// broker gets everything from a Raft log, and never a snapshot.
func (m *simMachine) hearCheckpoints(ctx context.Context, n *Node) {
	for simPause(ctx, 100) == nil {
		var others []*Node
		for _, o := range m.w.machines {
			if peer := o.running(); peer != nil && o != m {
				others = append(others, peer)
			}
		}
		hear(n, others...)
		if c := m.w.plan.Consensus; n.Group(1).Log().SnapshotsInstalled().Get() == 0 || c != nil && c.ChangePause > 0 { // a new member needs one
			continue
		}
		m.gotSnapshot.Store(true)
		if !m.isWitness() && !m.w.witnessMayLackEntries() {
			m.w.faultf("node %d got a snapshot, although the logs wait for its broker", m.id)
			return
		}
	}
}

// witnessMayLackEntries reports whether the witness's log may begin after the end of another node's.
// Only among more than three nodes can a majority go on without both, and it then has several brokers
// to copy from.
func (w *simWorld) witnessMayLackEntries() bool {
	return w.plan.Nodes > 3 && slices.ContainsFunc(w.machines, func(m *simMachine) bool { return m.isWitness() && m.gotSnapshot.Load() })
}

// One broker's node is away for long. Then the other one's is, and the witness has to fill the first.
func TestSimulatedWitnessFillsANode(t *testing.T) {
	if testing.Short() {
		t.Skip("long: takes seconds of CPU to simulate")
	}

	t.Parallel()
	plan := &simPlan{Seed: 1, Nodes: 3, Witness: 3, Store: StoreWAL, Pause: 5, Events: []simEvent{
		{At: time.Second, Kind: simPower, Node: 2, For: 7 * time.Second},
		{At: 4 * time.Second, Kind: simPower, Node: 3, For: 100 * time.Millisecond},
		{At: 7500 * time.Millisecond, Kind: simKill, Node: 1, For: 4 * time.Second},
	}}
	if faults, _ := simulate(t, plan); len(faults) > 0 {
		t.Error(strings.Join(faults, "\n"))
	}
}
