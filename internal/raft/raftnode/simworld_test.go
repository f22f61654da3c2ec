package raftnode

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/fsm"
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
	votes    *simVotes
	storing  sync.WaitGroup // see Committed

	transferTerm atomic.Uint64 // see noteTransfer

	mu        sync.Mutex // guards what follows
	rnd       *rand.Rand
	rules     []*simRule
	leaders   map[[2]uint64]int32 // the leader, by group and term
	acked     map[int64]uint64    // number of the acknowledged record, by offset
	never     map[uint64]bool     // numbers of records that were certainly rejected
	own       uint64              // number of the last record that sendOne sent
	clockZero time.Time           // see checkClock
	counts    simCounts
	faults    []string
}

func newSimWorld(plan *simPlan, dir string) *simWorld {
	w := &simWorld{plan: plan, dir: dir, net: simnet.New(plan.Seed), rnd: rand.New(rand.NewPCG(plan.Seed, 3)),
		votes: newSimVotes(), leaders: make(map[[2]uint64]int32), acked: make(map[int64]uint64), never: make(map[uint64]bool)}
	w.catalog = newSimCatalog(w)
	for link, length := range plan.Uneven.Lengths {
		w.net.SetLength(link[0], link[1], length)
	}
	for id := int32(1); int(id) <= plan.Nodes; id++ {
		w.machines = append(w.machines, &simMachine{w: w, id: id, disk: newSimDisk(plan.Seed, id), orders: make(chan simOrder),
			pace: slowdisk.New(plan.Seed, id), broker: &simBroker{w: w, id: id, rnd: rand.New(rand.NewPCG(plan.Seed, uint64(200+id)))}})
	}
	return w
}

// faultf reports a violation.
func (w *simWorld) faultf(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.faults = append(w.faults, fmt.Sprintf(format, args...))
}

func (w *simWorld) faulty() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.faults)
}

// rule applies a rule until undo is called.
func (w *simWorld) rule(r *simRule) (undo func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.rules = append(w.rules, r)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.rules = slices.DeleteFunc(w.rules, func(o *simRule) bool { return o == r })
	}
}

// fate combines what all rules do to a message.
func (w *simWorld) fate(from, to int32, kind string) (delay time.Duration, lost, mute, twice bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, r := range w.rules {
		d, l, m, t := r.judge(w.rnd, from, to, kind)
		delay, lost, mute, twice = max(delay, d), lost || l, mute || m, twice || t
	}
	return delay, lost, mute, twice
}

// noteLeader notes which node sends entries in a term. Two nodes must not.
func (w *simWorld) noteLeader(group uint32, term uint64, id int32) {
	w.mu.Lock()
	defer w.mu.Unlock()
	key := [2]uint64{uint64(group), term}
	if old := w.leaders[key]; old != 0 && old != id {
		w.faults = append(w.faults, fmt.Sprintf("nodes %d and %d both lead group %d in term %d", old, id, group, term))
	}
	w.leaders[key] = id
}

// leader returns the node that leads the load's group, nil if there is none.
func (w *simWorld) leader() *Node {
	for _, m := range w.machines {
		if n := m.running(); n != nil && n.Group(1).Leading.Get() != nil {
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
			if _, err := n.Submit(ctx, fsm.CatalogGroup, raiseToWitnessLevel()); err != nil {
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
	limit, cancel := context.WithTimeout(ctx, simPatience)
	defer cancel()
	for {
		err := f(limit)
		if err == nil {
			return nil
		}
		if simPause(limit, 50) != nil {
			err = fmt.Errorf("after %s without disturbance: %s: %w", simPatience, what, err)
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
