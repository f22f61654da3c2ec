package raftnode

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/testkit/raftcheck"
	"lockstep/internal/testkit/simnet"
	"lockstep/internal/testkit/slowdisk"
)

// simPatience is how long the cluster may take to recover after the last fault.
const simPatience = time.Minute

func simPause(ctx context.Context, ms int) error {
	t := time.NewTimer(time.Duration(ms) * time.Millisecond)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// simWorld is one round: machines, network and clients, and what the clients observed.
type simWorld struct {
	plan     *simPlan
	dir      string
	net      *simnet.Network
	machines []*simMachine // by node id, from 1
	catalog  *simCatalog
	members  *simMembers
	groups   [simGroups]simGroup
	wire     simWire

	background sync.WaitGroup  // ends soon after the machines have stopped
	disturbed  context.Context // ends when the faults do
	calm       context.CancelFunc

	mu        sync.Mutex // guards what follows
	rnd       *rand.Rand
	acked     map[int64]uint64 // number of the acknowledged record, by offset
	never     map[uint64]bool  // numbers of records that were certainly rejected
	own       uint64           // number of the last record that sendOne sent
	clockZero time.Time        // see checkClock
	counts    simCounts
	faults    []string
}

func newSimWorld(plan *simPlan, dir string) *simWorld {
	w := &simWorld{plan: plan, dir: dir, net: simnet.New(plan.Seed), rnd: rand.New(rand.NewPCG(plan.Seed, 3)),
		acked: make(map[int64]uint64), never: make(map[uint64]bool)}
	w.catalog, w.members = newSimCatalog(w), newSimMembers(w)
	w.disturbed, w.calm = context.WithCancel(context.Background())
	w.wire.rnd = rand.New(rand.NewPCG(plan.Seed, 92))
	w.net.Intercept(w.relays)
	for group := range w.groups {
		w.groups[group].checker = raftcheck.New(func(p raftcheck.Property, how string) { w.faultf("%s: group %d: %s", p, group, how) })
	}

	for link, length := range plan.Uneven.Lengths {
		w.net.SetLength(link[0], link[1], length)
	}

	machines := plan.Nodes
	if plan.Consensus != nil && plan.Consensus.ChangePause > 0 {
		machines = simMachines
	}
	for id := int32(1); int(id) <= machines; id++ {
		w.machines = append(w.machines, &simMachine{w: w, id: id, disk: newSimDisk(plan.Seed, id), orders: make(chan simOrder), simStatus: new(simStatus),
			pace: slowdisk.New(plan.Seed, id), broker: &simBroker{w: w, id: id, rnd: rand.New(rand.NewPCG(plan.Seed, uint64(200+id)))}})
	}
	return w
}

// faultf reports a violation.
func (w *simWorld) faultf(format string, args ...any) {
	fault := fmt.Sprintf(format, args...)
	w.trace("%s", fault)
	if check, _, _ := strings.Cut(fault, ":"); slices.Contains(strings.Split(os.Getenv("SIM_IGNORE"), ","), check) {
		return
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	if !slices.Contains(w.faults, fault) {
		w.faults = append(w.faults, fault)
	}
}

// trace puts a step of the simulator among the lines of the nodes' logs.
func (w *simWorld) trace(format string, args ...any) {
	if os.Getenv("LOCKSTEP_TEST_LOG") != "" {
		hclog.New(&hclog.LoggerOptions{Name: "simulator"}).Info(fmt.Sprintf(format, args...))
	}
}

// endFaults ends the faults that last, and delivers the messages that are delayed. A connection that went silent stays so.
func (w *simWorld) endFaults() {
	w.trace("the faults end")
	w.calm()
	w.net.EndDelays()
}

func (w *simWorld) faulty() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.faults)
}

// leader returns the node that leads the load's group, nil if there is none.
func (w *simWorld) leader() *Node { return w.leaderOf(1) }

// leaderOf returns a node that believes that it leads a group, nil if there is none.
func (w *simWorld) leaderOf(group uint32) *Node {
	for _, m := range w.machines {
		if n := m.running(); n != nil && n.Group(group).Leading.Get() != nil {
			return n
		}
	}
	return nil
}

// produce is a client. It sends one record after the other to the same leader until that says
// that it does not lead.
func (w *simWorld) produce(ctx context.Context, client uint64) {
	var n *Node
	for number := client << 32; ctx.Err() == nil; number++ {
		if n == nil || n.Group(1).Leading.Get() == nil {
			n = w.leader()
		}
		if n == nil {
			_ = simPause(ctx, 20)
			continue
		}
		if sent := time.Now(); w.send(n, number) {
			w.checkClock(n, sent)
		}
		_ = simPause(ctx, w.plan.Pause)
	}
}

// send proposes a record, and reports whether it was acknowledged.
func (w *simWorld) send(n *Node, number uint64) bool {
	b := newSimBatch(simPlain, false, number)
	w.await(w.propose(n, b))
	return w.isAcked(b)
}

// begin waits for the cluster and opens the load's partitions.
func (w *simWorld) begin(ctx context.Context) error {
	return w.until(ctx, "the cluster begins", func(ctx context.Context) error {
		n := w.leader()
		if n == nil {
			return errors.New("there is no leader")
		}
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		if w.plan.Witness != 0 {
			if _, err := n.Submit(ctx, fsm.CatalogGroup, raiseToServingLevel()); err != nil {
				return err
			}
		}
		for name, tp := range map[string]fsm.TP{"t": loadTP, "transactions": simTransactionsTP} {
			r, err := n.Submit(ctx, 1, fsm.Control(fsm.KindOpen, fsm.Open{CatalogIndex: 1, Topic: tp.Topic, Name: name, Total: 1, Partitions: []int32{0}}))
			if err != nil {
				return err
			}
			if r.Verdict != fsm.Done {
				return fmt.Errorf("verdict %d", r.Verdict)
			}
		}
		return nil
	})
}

// until repeats f until it succeeds, and reports a fault if that takes too long.
func (w *simWorld) until(ctx context.Context, what string, f func(ctx context.Context) error) error {
	return w.within(ctx, simPatience, what, f)
}

// within is until with another bound.
func (w *simWorld) within(ctx context.Context, bound time.Duration, what string, f func(ctx context.Context) error) error {
	limit, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	for {
		err := f(limit)
		if err == nil {
			return nil
		}
		if simPause(limit, 50) != nil {
			err = fmt.Errorf("%s: not after %s without faults: %w", what, bound.Round(time.Second), err)
			w.faultf("%v", err)
			return err
		}
	}
}

// ackedNow returns a copy of the acknowledged records.
func (w *simWorld) ackedNow() map[int64]uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return maps.Clone(w.acked)
}
