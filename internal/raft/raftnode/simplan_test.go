package raftnode

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"syscall"
	"time"
)

// simPlan is everything that a seed decides.
type simPlan struct {
	Seed    uint64
	Nodes   int
	Store   string
	OneName bool  // all nodes have the same address
	Pause   int   // milliseconds between two records of a client; an idle log has other faults
	Witness int32 // the node that has no broker, 0: none
	Uneven  simUneven
	Events  []simEvent
}

// simEvent is one fault.
type simEvent struct {
	At   time.Duration
	Kind string
	Node int32 // the node
	Peer int32 // the other end of its link, 0 for all
	For  time.Duration
	In   int // number of its writes until then
	Rule simRule
}

func (e simEvent) String() string {
	s := fmt.Sprintf("%5s %s node %d", e.At, e.Kind, e.Node)
	switch e.Kind {
	case simCut, simOneWay:
		return fmt.Sprintf("%s and %d for %s", s, e.Peer, e.For)
	case simRules:
		return fmt.Sprintf("%s for %s: %s", s, e.For, e.Rule)
	case simDies, simFails, simFull:
		return fmt.Sprintf("%s at write %d", s, e.In)
	case simStandsTwo, simOldMajority:
		return fmt.Sprintf("%s and %d", s, e.Peer)
	case simOverthrow:
		return fmt.Sprintf("%s or %d, the leader having for %s: %s", s, e.Peer, e.For, e.Rule)
	}
	return fmt.Sprintf("%s, back after %s", s, e.For)
}

// What happens, besides the values of simOrder.kind.
const (
	simCut       = "cut"
	simOneWay    = "cut-one-way"
	simRules     = "messages"
	simDies      = "dies" // at one of its next writes the process ends or the power fails
	simFails     = "disk-fails"
	simFull      = "disk-full"
	simStands    = "stands" // becomes a candidate at once
	simStandsTwo = "two-stand"

	// combinations of faults that are rare by chance
	simOverthrow   = "overthrow"    // becomes a candidate while the leader misses some of the messages
	simUnheard     = "unheard"      // the leader's entries arrive, and no responses
	simOldMajority = "old-majority" // its data_dir is replaced by an older copy, and only a node that was cut off runs beside it
)

const simRoundTime = 12 * time.Second

// newSimPlan draws a plan.
func newSimPlan(seed uint64) *simPlan {
	rnd := rand.New(rand.NewPCG(seed, 1))
	p := &simPlan{Seed: seed, Nodes: 3, Store: StoreWAL, OneName: rnd.IntN(2) == 0}
	if rnd.IntN(4) == 0 {
		p.Nodes = 5
	}
	if rnd.IntN(5) == 0 {
		p.Store = StoreBoltDB
	}
	p.Pause = []int{5, 150}[rnd.IntN(2)]
	kinds := []string{simRules, simRules, simRules, simCut, simOneWay, simDies, simDies, simDies, simFails, simFull,
		simStands, simStands, simStandsTwo, simStandsTwo, simOverthrow, simOverthrow, simOverthrow, simOldMajority, simStop, simKill, simPower, simSetBack}
	for at := time.Second; at < simRoundTime; at += time.Duration(50+rnd.IntN(900)) * time.Millisecond {
		node := int32(1 + rnd.IntN(p.Nodes))
		e := simEvent{At: at, Kind: kinds[rnd.IntN(len(kinds))], Node: node, Peer: 1 + (node+int32(rnd.IntN(p.Nodes-1)))%int32(p.Nodes),
			For: time.Duration(100+rnd.IntN(2000)) * time.Millisecond, In: 1 + rnd.IntN(60)}
		switch e.Kind {
		case simRules:
			e.Rule = drawSimRule(rnd, node)
		case simOverthrow: // all messages but one kind are late
			heard := rnd.IntN(len(simKinds))
			e.Rule = simRule{Kinds: slices.Delete(slices.Clone(simKinds), heard, heard+1), Delay: time.Duration(200+rnd.IntN(1000)) * time.Millisecond}
		}
		p.Events = append(p.Events, e)
	}
	if seed%4 == 3 {
		p.Witness = int32(1 + rnd.IntN(p.Nodes))
	}
	p.addKnock()
	p.addDamage()
	p.addLeaderCrashes()
	p.addUneven()
	p.addSickness()
	return p
}

func drawSimRule(rnd *rand.Rand, node int32) simRule {
	r := simRule{To: node}
	if rnd.IntN(3) == 0 {
		r.From, r.To = node, 0
	}
	for _, kind := range simKinds {
		if rnd.IntN(2) == 0 {
			r.Kinds = append(r.Kinds, kind)
		}
	}
	switch rnd.IntN(4) {
	case 0:
		r.Lose = 0.2 + 0.8*rnd.Float64()
	case 1:
		r.Mute = 0.5
	case 2:
		r.Repeat = 0.5
	}
	if rnd.IntN(3) > 0 {
		r.Delay = time.Duration(1+rnd.IntN(800)) * time.Millisecond
	}
	return r
}

// play executes a plan's events and returns when all are over.
func (w *simWorld) play(ctx context.Context) {
	var wg sync.WaitGroup
	begin := time.Now()
	for _, e := range w.plan.Events {
		if simPause(ctx, int((e.At-time.Since(begin)).Milliseconds())) != nil {
			break
		}
		wg.Go(func() { w.happen(ctx, e) })
	}
	wg.Wait()
	_ = simPause(ctx, int((simRoundTime - time.Since(begin)).Milliseconds()))
}

func (w *simWorld) happen(ctx context.Context, e simEvent) {
	m := w.machines[e.Node-1]
	switch e.Kind {
	case simRules:
		defer w.rule(&e.Rule)()
		_ = simPause(ctx, int(e.For.Milliseconds()))
	case simCut, simOneWay:
		w.net.Cut(e.Node, e.Peer, 1)
		defer w.net.Cut(e.Node, e.Peer, -1)
		if e.Kind == simCut {
			w.net.Cut(e.Peer, e.Node, 1)
			defer w.net.Cut(e.Peer, e.Node, -1)
		}
		_ = simPause(ctx, int(e.For.Milliseconds()))
	case simDies:
		m.disk.arrange(diskPlan{in: e.In, after: e.In%2 == 0})
	case simFails:
		m.disk.arrange(diskPlan{in: e.In, err: syscall.EIO})
	case simFull:
		m.disk.arrange(diskPlan{in: e.In, err: syscall.ENOSPC})
	case simStands:
		w.standForElection(e.Node)
	case simStandsTwo:
		var wg sync.WaitGroup
		wg.Go(func() { w.standForElection(e.Node) })
		wg.Go(func() { w.standForElection(e.Peer) })
		wg.Wait()
	case simOverthrow:
		w.overthrow(ctx, e)
	case simUnheard:
		w.unheard(ctx, e)
	case simKnocks:
		w.knock(ctx, m, e)
	case simDamage, simForgetful:
		w.damage(ctx, e)
	case simSentOnly, simLoneCopy:
		w.crashLeader(ctx, e)
	case simLogBlocks, simStandsStill:
		w.stall(ctx, e)
	case simSlowDisks, simDiskStalls, simLeaderStall, simAllStall, simFreezes, simNoLookups:
		w.sicken(ctx, e)
	case simDiesVoting:
		w.dieVoting(ctx, e)
	case simOldMajority:
		w.oldMajority(ctx, m, w.machines[e.Peer-1])
	default:
		m.order(ctx, simOrder{kind: e.Kind, down: e.For})
	}
}

// overthrow makes a node a candidate against the leader. The event's rule delays some kinds of
// messages to and from the leader. A client sends a record when the term has risen and the old
// leader still counts as leading, if that happens.
func (w *simWorld) overthrow(ctx context.Context, e simEvent) {
	leader := w.leader()
	if leader == nil {
		return
	}
	rule := e.Rule
	rule.From, rule.To = 0, leader.cfg.NodeID
	defer w.rule(&rule)()
	defer w.rule(&simRule{From: rule.To, Kinds: simKinds, Delay: rule.Delay})()
	if e.Node == rule.To {
		e.Node = e.Peer
	}
	group := leader.Group(1)
	term, end := group.Raft().CurrentTerm(), time.Now().Add(e.For)
	w.standForElection(e.Node)
	for group.Leading.Get() != nil && time.Now().Before(end) && ctx.Err() == nil {
		if group.Raft().CurrentTerm() != term {
			w.send(leader, uint64(1000+e.At.Milliseconds())<<32)
			break
		}
		<-time.After(100 * time.Microsecond)
	}
	_ = simPause(ctx, int(time.Until(end).Milliseconds()))
}

// oldMajority leaves two of three nodes running: one with an older data_dir, and one that was
// cut off when the others acknowledged the newest records.
func (w *simWorld) oldMajority(ctx context.Context, old, behind *simMachine) {
	started := make(chan struct{})
	old.order(ctx, simOrder{kind: simStop, done: started}) // copies data_dir if there is no copy yet
	<-started
	_ = simPause(ctx, 600)
	heal := w.isolate(behind.id)
	_ = simPause(ctx, 500)
	for _, m := range w.machines {
		if m != old && m != behind {
			m.order(ctx, simOrder{kind: simKill, down: 3 * time.Second})
		}
	}
	old.order(ctx, simOrder{kind: simSetBack})
	heal()
	_ = simPause(ctx, 3000)
}

// isolate cuts a node off from all others.
func (w *simWorld) isolate(id int32) (heal func()) {
	cut := func(by int) {
		for _, m := range w.machines {
			if m.id != id {
				w.net.Cut(id, m.id, by)
				w.net.Cut(m.id, id, by)
			}
		}
	}
	cut(1)
	return func() { cut(-1) }
}

// standForElection makes a node a candidate in the load's group at once, as at the end of a leadership
// transfer.
func (w *simWorld) standForElection(id int32) {
	b := w.machines[id-1].running()
	if b == nil {
		return
	}
	for _, m := range w.machines {
		if n := m.running(); n != nil && n != b && n.Group(1).Raft() != nil {
			_ = n.standForElection(b) // fails if the node is cut off
			return
		}
	}
}
