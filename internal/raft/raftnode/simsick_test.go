package raftnode

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/simnet"
	"lockstep/internal/testkit/slowdisk"
)

const (
	simSlowDisks   = "slow-disks" // all take the plan's sync times, until the cluster has taken a write after the last fault
	simDiskStalls  = "disk-stalls"
	simLeaderStall = "leader's-disk-stalls"
	simAllStall    = "all-disks-stall"
	simFreezes     = "freezes" // its disk and its links stand still
	simNoLookups   = "lookups-fail"
)

// simSickFrom leaves the load the time to show what checkCounts asks for.
const simSickFrom = time.Second

// addSickness draws from a stream of its own, so that a seed keeps its other faults. Slow disks spread them over a longer round,
// or no election would end between two.
func (p *simPlan) addSickness() {
	rnd := rand.New(rand.NewPCG(p.Seed, 84))
	if rnd.IntN(2) == 0 {
		return
	}

	kinds := []string{simDiskStalls, simLeaderStall, simLeaderStall, simAllStall, simFreezes, simFreezes, simNoLookups, simDiesVoting, simDiesVoting}
	for range 1 + rnd.IntN(4) {
		p.Events = append(p.Events, simEvent{At: simSickFrom + time.Duration(rnd.IntN(10_000))*time.Millisecond, Kind: kinds[rnd.IntN(len(kinds))],
			Node: int32(1 + rnd.IntN(p.Nodes)), For: time.Duration(500+rnd.IntN(6000)) * time.Millisecond, In: rnd.IntN(3)})
	}

	p.Uneven.Syncs = slowdisk.DrawSyncs(rnd, p.Nodes)
	stretch := 1 + slices.Max(p.Uneven.Syncs)/(250*time.Millisecond)
	for i := range p.Events {
		p.Events[i].At = simSickFrom + (p.Events[i].At-simSickFrom)*stretch
	}

	p.Events = append(p.Events, simEvent{At: simSickFrom, Kind: simSlowDisks, Node: 1})
	slices.SortStableFunc(p.Events, func(a, b simEvent) int { return int(a.At - b.At) })
}

// sicken plays the events of addSickness.
func (w *simWorld) sicken(ctx context.Context, e simEvent) {
	m := w.machines[e.Node-1]
	if n := w.leader(); n != nil && e.Kind == simLeaderStall {
		m = w.machines[n.cfg.NodeID-1]
	}

	switch e.Kind {
	case simSlowDisks:
		for i, each := range w.machines {
			each.pace.SetSync(w.plan.Uneven.Syncs[i])
		}
	case simAllStall:
		for _, each := range w.machines {
			defer each.pace.Stall()()
		}
	case simFreezes:
		defer w.isolate(m.id)()
		defer m.pace.Stall()()
	case simNoLookups:
		w.net.SetLookups([]simnet.Lookups{simnet.LookupsFail, simnet.LookupsHang, simnet.LookupsLate}[e.In])
		defer w.net.SetLookups(simnet.LookupsWork)
	default:
		defer m.pace.Stall()()
	}
	watch.Pause(ctx, e.For)
}

// hastenDisks ends simSlowDisks.
func (w *simWorld) hastenDisks() {
	for _, m := range w.machines {
		m.pace.SetSync(0)
	}
}
