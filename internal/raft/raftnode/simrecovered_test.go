package raftnode

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/internal/sys/finding"
	"lockstep/internal/testkit/simnet"
)

// simKnocks is a drill: a copy of the node is recovered out of reach, and then runs beside the cluster.
const simKnocks = "recovered-copy"

// addKnock gives every second plan a drill. It draws by itself, so a seed keeps its other events.
func (p *simPlan) addKnock() {
	rnd := rand.New(rand.NewPCG(p.Seed, 45))
	node := int32(1 + rnd.IntN(p.Nodes))
	if i := rnd.IntN(2 * len(p.Events)); i < len(p.Events) && node != p.Witness {
		p.Events = slices.Insert(p.Events, i, simEvent{At: p.Events[i].At, Kind: simKnocks, Node: node, For: 2 * time.Second})
	}
}

// knock plays simKnocks. A node that stops for the copy is a fault of its machine.
func (w *simWorld) knock(ctx context.Context, m *simMachine, e simEvent) {
	cfg, started := m.config(), make(chan struct{})
	name := fmt.Sprintf("drill-%d-%d", m.id, e.At.Milliseconds())
	cfg.DataDir, cfg.Listen, cfg.Broker = filepath.Join(w.dir, name), name+":7400", nil
	m.order(ctx, simOrder{kind: simStop, done: started, copyTo: cfg.DataDir})
	<-started
	n := New(cfg)
	n.UseNetwork(simnet.New(w.plan.Seed).Host(m.id))
	if _, err := n.Recover(withoutGaps); err != nil {
		return // another fault has left nothing to recover
	}
	n = New(cfg)
	n.UseNetwork(w.net.Host(-m.id))
	if err := errors.Join(n.Init(), n.Open()); err != nil {
		w.faultf("the recovered copy of node %d does not start: %v", m.id, err)
	}
	_ = simPause(ctx, int(e.For.Milliseconds()))
	if err := n.Close(); err != nil {
		w.faultf("the recovered copy of node %d does not stop: %v", m.id, err)
	}
	for _, other := range w.machines {
		if n := other.running(); n != nil {
			_, warnings := finding.Messages(n.Findings())
			w.mu.Lock()
			w.counts.RefusedCopies += len(warnings)
			w.mu.Unlock()
		}
	}
}

// A recovered copy knocks while the cluster runs, and while it has no majority.
func TestSimulateRecoveredCopy(t *testing.T) {
	for _, witness := range []int32{0, 3} {
		t.Run(fmt.Sprint("witness-", witness), func(t *testing.T) {
			t.Parallel()
			faults, counts := simulate(t, &simPlan{Seed: 1, Nodes: 3, Store: StoreWAL, Pause: 150, Witness: witness, Events: []simEvent{
				{At: 2 * time.Second, Kind: simKnocks, Node: 1, For: 2 * time.Second},
				{At: 5 * time.Second, Kind: simKill, Node: 3, For: 5 * time.Second},
				{At: 6 * time.Second, Kind: simKill, Node: 1, For: 100 * time.Millisecond},
				{At: 6200 * time.Millisecond, Kind: simKnocks, Node: 2, For: 2 * time.Second},
			}})
			if len(faults) > 0 || counts.RefusedCopies < 3 {
				t.Errorf("%d refusals\n%s", counts.RefusedCopies, strings.Join(faults, "\n"))
			}
		})
	}
}
