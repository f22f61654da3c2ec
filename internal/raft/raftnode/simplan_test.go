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

	Consensus *simConsensus // nil in a storage round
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

	Trigger simTrigger
}

func (e simEvent) String() string {
	s := fmt.Sprintf("%5s %s node %d", e.At, e.Kind, e.Node)
	switch e.Kind {
	case simCut, simOneWay:
		return fmt.Sprintf("%s and %d for %s", s, e.Peer, e.For)
	case simRules:
		return fmt.Sprintf("%s for %s: %s", s, e.For, e.Rule)
	case simTriggered, simDeposes:
		return fmt.Sprintf("%5s %s %s", e.At, e.Kind, e.Trigger)
	case simTransfers:
		return fmt.Sprintf("%5s transfer of group %d to node %d within %s", e.At, e.In, e.Node, e.For)
	case simTakeTurns:
		return fmt.Sprintf("%5s %s", e.At, e.Kind)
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
	simStands    = "stands" // gets the leadership by a transfer
	simStandsTwo = "two-stand"

	// combinations of faults that are rare by chance
	simOverthrow   = "overthrow"    // becomes a candidate while the leader misses some of the messages
	simUnheard     = "unheard"      // the leader's entries arrive, and no responses
	simOldMajority = "old-majority" // its data_dir is replaced by an older copy, and only a node that was cut off runs beside it
)

const simRoundTime = 12 * time.Second

// newSimPlan draws a plan. Every third seed is a storage round, and the others are the cheaper consensus rounds.
func newSimPlan(seed uint64) *simPlan {
	if seed%3 == 1 {
		return newStoragePlan(seed)
	}
	return newConsensusPlan(seed)
}

// newStoragePlan draws a round with the whole load, in which disks fail and files are damaged.
func newStoragePlan(seed uint64) *simPlan {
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
			heard := rnd.IntN(4) % 3 // heartbeats in half of the cases
			e.Rule = simRule{Kinds: slices.Concat(slices.Delete(slices.Clone(simTraffic), heard, heard+1)...), Delay: time.Duration(200+rnd.IntN(1000)) * time.Millisecond}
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
	w.trace("%s", e)
	m := w.machines[e.Node-1]
	switch e.Kind {
	case simTriggered:
		w.awaitTrigger(ctx, e.Trigger)
	case simDeposes:
		w.depose(ctx, e.Trigger)
	case simTransfers:
		w.transfer(ctx, uint32(e.In), e.Node, e.For)
	case simTakeTurns:
		w.members.takeTurns(ctx)
	case simIsolated, simResets, simHearsNone, simDown:
		w.afflict(ctx, m, simFault{Kind: e.Kind, For: e.For}, 0)
	case simRules:
		defer w.wire.rule(e.Rule)()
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
		w.transfer(ctx, 1, e.Node, simTransferLimit)
	case simStandsTwo:
		w.standTwo(ctx, e)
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
