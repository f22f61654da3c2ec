package slips

import (
	"math/rand/v2"
	"time"

	"lockstep/internal/testkit/simnet"
	"lockstep/internal/testkit/slowdisk"
)

// sickPlan is what a seed decides for a round of TestSickMachines.
type sickPlan struct {
	cluster
	trials []trial
}

// A trial begins with a cluster that tolerates a failure. Its disks become slow, and something happens to it. Then a node stops.
type trial struct {
	Syncs   []time.Duration // by machine
	Idle    bool            // clients write only when progress is checked, so the nodes may not know their disks
	Lookups simnet.Lookups

	First ailment // before the stop

	Victim int     // a machine, counted from the leader of a partition
	Silent bool    // its machine vanishes, and closes no connection
	During ailment // of a survivor, while the others elect
}

type ailment struct {
	Kind    ailmentKind
	Machine int           // counted from the leader of a partition
	After   time.Duration // the stop
	For     time.Duration
}

type ailmentKind string

const (
	well       ailmentKind = "well"
	oneStalls  ailmentKind = "one disk stalls"
	allStall   ailmentKind = "all disks stall"
	freezes    ailmentKind = "a machine freezes"
	allRestart ailmentKind = "all nodes restart"
)

func newSickPlan(seed uint64) sickPlan {
	rnd := rand.New(rand.NewPCG(seed, 84))
	p := sickPlan{Nodes: 3, Groups: 1 + rnd.IntN(2), Witness: seed%4 == 0, UsersSettings: true}
	if seed%16 == 15 {
		p.Nodes, p.Groups = 5, 1
	}

	p.trials = []trial{newTrial(rnd, p.Nodes)}
	if seed%3 == 0 { // the second meets the timeouts and back-offs that the first has left
		p.trials = append(p.trials, newTrial(rnd, p.Nodes))
	}
	return p
}

func newTrial(rnd *rand.Rand, nodes int) trial {
	upTo := func(d time.Duration) time.Duration {
		return time.Duration(rnd.Int64N(int64(d))).Round(time.Millisecond)
	}
	mostlyLeader := func() int { return rnd.IntN(2) * rnd.IntN(nodes) }

	t := trial{Syncs: slowdisk.DrawSyncs(rnd, nodes), Idle: rnd.IntN(4) == 0, Victim: mostlyLeader(), Silent: rnd.IntN(2) == 0,
		Lookups: oneOf(rnd, simnet.LookupsWork, simnet.LookupsWork, simnet.LookupsFail, simnet.LookupsHang, simnet.LookupsLate)}
	t.First = ailment{Kind: oneOf(rnd, well, well, oneStalls, oneStalls, allStall, freezes, allRestart), Machine: mostlyLeader(),
		For: time.Second + upTo(oneOf(rnd, 4*time.Second, 12*time.Second, 30*time.Second))}
	t.During = ailment{Kind: oneOf(rnd, well, well, well, oneStalls, allStall, freezes), Machine: rnd.IntN(nodes - 1),
		After: upTo(2 * time.Second), For: upTo(4 * time.Second)}
	return t
}

func oneOf[T any](rnd *rand.Rand, all ...T) T { return all[rnd.IntN(len(all))] }
