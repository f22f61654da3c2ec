package raftnode

import (
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"lockstep/internal/testkit/raftwire"
	"lockstep/internal/testkit/simnet"
)

// simAim is what triggers are drawn from. A value that is listed twice is drawn twice as often.
type simAim struct {
	occasions []string
	mostSkips int
	fates     []simFate
	who       []string
	faults    []string
	brief     bool // delays and faults are short, so that the group mostly has a leader
}

// simFate is what a trigger does to its message.
type simFate int

const (
	simPasses simFate = iota
	simIsDropped
	simIsDelayed
	simArrivesAlone
)

var (
	simAnyFate  = []simFate{simPasses, simIsDropped, simIsDelayed, simIsDelayed, simArrivesAlone, simArrivesAlone}
	simAnybody  = []string{simSender, simReceiver, simLeader, simLeader, simFormerLeader, simFormerLeader, simBystander}
	simCuts     = []string{simResets, simResets, simIsolated, simHearsNone}
	simAnyFault = []string{simIsolated, simIsolated, simHearsNone, simResets, simResets, simEntriesLate, simFreezes, simDiskStalls, simDown, simMissing, simGetsLead}

	// Only a machine that stays away shows whether a half-finished step leaves a group stuck.
	simMostlySender = []string{simSender, simSender, simSender, simSender, simSender, simLeader, simReceiver, simBystander}
	simMostlyLoss   = []string{simMissing, simMissing, simMissing, simMissing, simMissing, simMissing, simMissing, simLost, simDown, simGetsLead}

	simElectionSteps = []string{string(raftwire.PreVote), string(raftwire.Vote), simWriteVote, simWriteFirstEntry, simWriteFirstEntry}
)

var (
	simAtFounding = simAim{occasions: append([]string{string(raftwire.Entries), simWriteConfiguration}, simElectionSteps...),
		mostSkips: 2, fates: simAnyFate, who: simMostlySender, faults: simMostlyLoss}

	simAtElections = simAim{occasions: simElectionSteps,
		mostSkips: 1, fates: simAnyFate, who: simAnybody, faults: simAnyFault}

	simAtDeposing = simAim{occasions: simElectionSteps,
		fates: simAnyFate, who: []string{simLeader}, faults: simCuts}

	simAtTransfers = simAim{occasions: []string{string(raftwire.TimeoutNow)},
		mostSkips: 1, fates: []simFate{simPasses, simIsDropped, simIsDelayed, simIsDelayed, simIsDelayed, simIsDelayed},
		who: []string{simSender, simReceiver, simLeader, simLeader, simLeader, simLeader}, faults: slices.Concat(simCuts, simCuts, simCuts, simAnyFault), brief: true}

	simAtChanges = simAim{occasions: append(slices.Repeat([]string{string(raftwire.Configuration)}, 7), simWriteConfiguration),
		mostSkips: 8, fates: append(slices.Repeat([]simFate{simArrivesAlone}, 8), simAnyFate...), who: simMostlySender, faults: simMostlyLoss}

	simAtReplication = simAim{occasions: []string{string(raftwire.Heartbeat), string(raftwire.Entries), string(raftwire.Snapshot), simWriteEntries, simWriteSnapshot, simWriteDeletion},
		mostSkips: 2, fates: simAnyFate, who: simAnybody, faults: simAnyFault}
)

func drawOne[T any](rnd *rand.Rand, from ...T) T { return from[rnd.IntN(len(from))] }

func drawUpTo(rnd *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(rnd.Int64N(limit.Milliseconds()+1)) * time.Millisecond
}

// drawTime returns a time of up to 4 s. More than half of them are below an election timeout.
func drawTime(rnd *rand.Rand) time.Duration {
	return time.Duration(1+rnd.IntN(drawOne(rnd, 100, 500, 2000, 4000))) * time.Millisecond
}

func (a simAim) draw(rnd *rand.Rand) simTrigger {
	t := simTrigger{On: drawOne(rnd, a.occasions...), Group: rnd.Uint32N(simGroups), Skip: rnd.IntN(1 + a.mostSkips)}
	lasts := drawTime(rnd)
	if strings.HasPrefix(t.On, "write") {
		t.Delay = drawOne(rnd, 0, lasts, lasts)
	} else {
		a.drawFate(rnd, &t)
	}

	for range 1 + rnd.IntN(2) {
		f := simFault{Who: drawOne(rnd, a.who...), Kind: drawOne(rnd, a.faults...)}
		f.For = drawOne(rnd, drawTime(rnd), lasts+drawTime(rnd)/8) // the ends of faults should meet, too
		if a.brief {
			f.For = 100*time.Millisecond + f.For/8
		}
		t.Faults = append(t.Faults, f)
	}
	return t
}

// drawFate draws what happens to the message itself.
func (a simAim) drawFate(rnd *rand.Rand, t *simTrigger) {
	t.Response, t.OnArrival = rnd.IntN(8) == 0, rnd.IntN(8) > 0
	switch drawOne(rnd, a.fates...) {
	case simIsDropped:
		t.Fate = drawOne(rnd, simnet.Reset, simnet.Silence)
	case simIsDelayed: // the longest delays outlast the 10 s for which a sender waits
		t.Delay = drawUpTo(rnd, drawOne(rnd, 500*time.Millisecond, 4*time.Second, 4*time.Second, 12*time.Second))
		if a.brief && rnd.IntN(4) > 0 {
			t.Delay = 500*time.Millisecond + drawUpTo(rnd, 1500*time.Millisecond)
		}
	case simArrivesAlone:
		t.Alone = true
	}
}
