package raftnode

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

// A consensus round has a light load, and spends its time on elections, transfers and changes of the members. Its faults begin
// before the cluster is founded, and some machines are lost for good.

const (
	// simMachines is how many machines a consensus round has, the founders included.
	simMachines = 6
	// simCommitBound is how soon after the last fault a group must commit. A sender waits 10 s on a connection that has gone silent,
	// Raft then pauses for up to 10 s more, and 10 s remain for elections.
	simCommitBound = 30 * time.Second

	simTransfers = "transfer"   // of group In, to the node
	simTakeTurns = "take-turns" // again and again a node is away, and returns just when others go missing
)

// simConsensus is what a seed decides for a consensus round only.
type simConsensus struct {
	Starts      []time.Duration // of the founders
	Length      time.Duration   // until the faults end
	ChangePause time.Duration   // the longest between two changes of the members; 0: they do not change
	LastLosses  int             // machines that are lost when the faults end, as far as a majority remains
	ShortLogs   bool            // nodes that fall behind soon need a snapshot
}

// simRaftCounts is what has happened to the Raft groups of a round.
type simRaftCounts struct {
	Triggers                   int // that fired
	Transfers, FailedTransfers int
	Rivals                     int // see standTwo
	Added, Promoted, Removed   int // servers, in each group
	Replaced, Lost             int // machines
	CommitAfter                time.Duration
}

// newConsensusPlan draws a plan. Each round has an emphasis, because faults of all kinds at once would leave no leader for long
// enough to transfer or change anything.
func newConsensusPlan(seed uint64) *simPlan {
	rnd := rand.New(rand.NewPCG(seed, 93))
	c := &simConsensus{Length: time.Duration(6+rnd.IntN(10)) * time.Second, LastLosses: drawOne(rnd, 0, 1, 2, 2), ShortLogs: rnd.IntN(3) == 0}
	p := &simPlan{Seed: seed, Nodes: drawOne(rnd, 3, 3, 3, 4, 5), Store: StoreWAL, Pause: drawOne(rnd, 50, 200), Consensus: c}

	switch rnd.IntN(13) {
	case 0: // founding
		c.Length = time.Duration(1000+rnd.IntN(3000)) * time.Millisecond
		p.addTriggers(rnd, 3, 0, simAtFounding)
	case 1, 2:
		p.addTriggers(rnd, rnd.IntN(12), c.Length, simAtElections)
		p.addFaults(rnd, rnd.IntN(6))
		for at := 2500 * time.Millisecond; at < c.Length; at += time.Second + drawUpTo(rnd, 2*time.Second) {
			p.Events = append(p.Events, simEvent{At: at, Kind: simDeposes, Node: 1, Trigger: simAtDeposing.draw(rnd)})
		}
	case 3, 4, 5:
		p.addTriggers(rnd, 20, c.Length, simAtTransfers)
		p.addTransfers(rnd, 80)
	case 6, 7, 8: // the members change while nodes are away
		c.ChangePause = 200 * time.Millisecond
		p.Events = append(p.Events, simEvent{At: 2 * time.Second, Kind: simTakeTurns, Node: 1})
	default:
		p.Nodes, c.ChangePause = drawOne(rnd, 1, 3, 3, 4, 4, 5), 200*time.Millisecond
		p.addTriggers(rnd, 20, c.Length, simAtChanges)
	}

	p.addTriggers(rnd, rnd.IntN(3), c.Length, drawOne(rnd, simAtElections, simAtReplication))
	p.addFaults(rnd, rnd.IntN(3))
	p.addTransfers(rnd, rnd.IntN(4))
	slices.SortStableFunc(p.Events, func(a, b simEvent) int { return int(a.At - b.At) })

	for range p.Nodes {
		c.Starts = append(c.Starts, drawUpTo(rnd, time.Second))
	}
	if seed%4 == 3 && p.Nodes >= 3 {
		p.Witness = 1 + rnd.Int32N(int32(p.Nodes))
	}
	if rnd.IntN(2) == 0 {
		p.Uneven.Lengths = drawSimLengths(rnd, simMachines)
	}
	return p
}

func (p *simPlan) addTriggers(rnd *rand.Rand, count int, until time.Duration, aim simAim) {
	for range count {
		p.Events = append(p.Events, simEvent{At: drawUpTo(rnd, until*3/4), Kind: simTriggered, Node: 1, Trigger: aim.draw(rnd)})
	}
}

func (p *simPlan) addTransfers(rnd *rand.Rand, count int) {
	for range count {
		p.Events = append(p.Events, simEvent{At: drawUpTo(rnd, p.Consensus.Length), Kind: simTransfers, Node: 1 + rnd.Int32N(int32(p.Nodes)),
			In: rnd.IntN(simGroups), For: drawOne(rnd, drawTime(rnd), simTransferLimit)})
	}
}

// addFaults adds faults that begin at a time.
func (p *simPlan) addFaults(rnd *rand.Rand, count int) {
	for range count {
		e := simEvent{At: drawUpTo(rnd, p.Consensus.Length), Node: 1 + rnd.Int32N(int32(p.Nodes)), Peer: 1 + rnd.Int32N(int32(p.Nodes)), For: drawTime(rnd),
			Kind: drawOne(rnd, simRules, simRules, simCut, simOneWay, simIsolated, simResets, simResets, simHearsNone, simDown, simStop)}
		if e.Kind == simRules {
			e.Rule = drawSimRule(rnd, e.Node)
		}
		p.Events = append(p.Events, e)
	}
}

// runConsensus plays a consensus round.
func (w *simWorld) runConsensus(ctx context.Context) {
	c := w.plan.Consensus
	for i, m := range w.machines {
		if i < len(c.Starts) {
			w.background.Go(func() {
				watch.Pause(ctx, c.Starts[i])
				m.switchOn()
			})
		}
	}

	// These may wait for a group that has no majority, so the check does not wait for them.
	load, stop := context.WithCancel(ctx)
	defer stop()
	w.background.Go(func() { w.produceOnceOpen(load) })
	w.background.Go(func() { w.members.run(load) })

	var faults sync.WaitGroup
	faults.Go(func() { w.play(w.disturbed) })
	watch.Pause(ctx, c.Length)
	stop()
	w.members.loseSome(c.LastLosses)
	w.endFaults()
	ended := time.Now()

	if w.checkCommits(ctx, simCommitBound) == nil {
		w.count(func(c *simCounts) { c.Raft.CommitAfter = time.Since(ended) })
		w.checkCatchUp(ctx)
	}
	faults.Wait()
}

// produceOnceOpen opens the load's partition, and then runs a client for each node that may believe that it leads.
func (w *simWorld) produceOnceOpen(ctx context.Context) {
	for w.commit(ctx, 1) != nil {
		if !watch.Pause(ctx, 50*time.Millisecond) {
			return
		}
	}
	w.background.Go(func() { w.produce(ctx, 1) })
	w.produce(ctx, 2)
}

// commit has a group commit one entry.
func (w *simWorld) commit(ctx context.Context, group uint32) error {
	n := w.leaderOf(group)
	if n == nil {
		return fmt.Errorf("there is no leader: %s", w.describe(group))
	}

	ctx, cancel := context.WithTimeout(ctx, simCommitBound/2)
	defer cancel()
	if _, err := n.Group(group).ProposeAndWait(ctx, simProbe(group)); err != nil {
		return fmt.Errorf("node %d leads: %w: %s", n.cfg.NodeID, err, w.describe(group))
	}
	return nil
}

// checkCommits checks that every group commits within a bound.
func (w *simWorld) checkCommits(ctx context.Context, bound time.Duration) error {
	end := time.Now().Add(bound)
	for group := range uint32(simGroups) {
		what := fmt.Sprintf("Liveness: group %d has a live majority, and commits", group)
		if err := w.within(ctx, time.Until(end), what, func(ctx context.Context) error { return w.commit(ctx, group) }); err != nil {
			return err
		}
	}
	return nil
}

// checkCatchUp checks that every live server of a group gets all that is committed, and that no acknowledged record is lost.
func (w *simWorld) checkCatchUp(ctx context.Context) {
	for group := range uint32(simGroups) {
		what := fmt.Sprintf("Liveness: every live server of group %d catches up", group)
		if w.within(ctx, simCommitBound, what, func(context.Context) error { return w.caughtUp(group) }) != nil {
			return
		}
	}

	n := w.leader()
	for offset, number := range w.ackedNow() {
		if n != nil && offset >= n.loadEnd() {
			w.faultf("record %d was acknowledged at offset %d, and the leader's log ends before it", number, offset)
		}
		for _, m := range w.machines {
			if has, ok := m.broker.record(offset); ok && has != number {
				w.faultf("record %d was acknowledged at offset %d, and broker %d has record %d there", number, offset, m.id, has)
			}
		}
	}
}

func (w *simWorld) caughtUp(group uint32) error {
	leader := w.leaderOf(group)
	if leader == nil {
		return fmt.Errorf("there is no leader: %s", w.describe(group))
	}

	want := leader.Group(group).Raft().LastIndex()
	for _, s := range leader.Group(group).Servers() {
		if !w.members.lives(s.ID) {
			continue
		}
		n := w.machines[s.Node-1].running()
		if n == nil || n.Group(group).Raft() == nil || n.Group(group).Raft().AppliedIndex() < want {
			return fmt.Errorf("node %d has not applied entry %d: %s", s.Node, want, w.describe(group))
		}
		if group == fsm.CatalogGroup {
			continue
		}
		if own, other := w.machines[leader.cfg.NodeID-1].state(), w.machines[s.Node-1].state(); own == nil || other == nil || own.part != other.part {
			return fmt.Errorf("the leader has %+v, and node %d has %+v", own, s.Node, other)
		}
	}
	return nil
}

// describe says what each running node knows of a group.
func (w *simWorld) describe(group uint32) (s string) {
	for _, m := range w.machines {
		n := m.running()
		if n == nil {
			continue
		}
		g := n.Group(group)
		if r := g.Raft(); r != nil {
			s += fmt.Sprintf("\n    node %d: %s in term %d, last index %d, applied %d, voters %v", m.id, r.State(), r.CurrentTerm(), r.LastIndex(), r.AppliedIndex(), g.Voters())
		} else {
			s += fmt.Sprintf("\n    node %d: %s", m.id, n.Problem().Text)
		}
	}
	return s
}
