package raftnode

import (
	"math/rand/v2"
	"strings"
	"time"

	"lockstep/internal/testkit/raftwire"
	"lockstep/internal/testkit/simnet"
)

// simAim is what triggers are drawn from. A value that is listed twice is drawn twice as often.
type simAim struct {
	occasions []string
	mostSkips int
	who       []string
	faults    []string
}

var (
	simAnybody  = []string{simSender, simReceiver, simLeader, simLeader, simFormerLeader, simFormerLeader, simBystander}
	simAnyFault = []string{simIsolated, simIsolated, simHearsNone, simResets, simResets, simResets, simEntriesLate, simFreezes, simDiskStalls, simDown, simLost, simGetsLead}

	// Only a loss for good shows whether a half-finished step leaves a group stuck, so it is frequent while members change.
	simMostlySender = []string{simSender, simSender, simSender, simSender, simLeader, simReceiver, simBystander}
	simMostlyLoss   = []string{simLost, simLost, simLost, simLost, simLost, simDown, simIsolated, simGetsLead}

	simAtFounding = simAim{[]string{string(raftwire.PreVote), string(raftwire.Vote), string(raftwire.Entries), simWriteVote, simWriteFirstEntry, simWriteConfiguration},
		2, simMostlySender, simMostlyLoss}
	simAtElections = simAim{[]string{string(raftwire.PreVote), string(raftwire.Vote), simWriteVote, simWriteFirstEntry, simWriteFirstEntry},
		1, simAnybody, simAnyFault}
	simAtDeposing  = simAim{simAtElections.occasions, 0, []string{simLeader}, []string{simResets, simResets, simIsolated, simHearsNone}}
	simAtTransfers = simAim{[]string{string(raftwire.TimeoutNow)}, 1, simAnybody, simAnyFault}
	simAtChanges   = simAim{[]string{string(raftwire.Configuration), string(raftwire.Configuration), string(raftwire.Configuration), simWriteConfiguration},
		8, simMostlySender, simMostlyLoss}
	simAtReplication = simAim{[]string{string(raftwire.Heartbeat), string(raftwire.Entries), string(raftwire.Snapshot), simWriteEntries, simWriteSnapshot, simWriteDeletion},
		2, simAnybody, simAnyFault}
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
		t.Faults = append(t.Faults, f)
	}
	return t
}

// drawFate draws what happens to the message itself.
func (a simAim) drawFate(rnd *rand.Rand, t *simTrigger) {
	t.Response, t.OnArrival = rnd.IntN(6) == 0, rnd.IntN(6) > 0
	switch rnd.IntN(8) {
	case 0:
		t.Fate = drawOne(rnd, simnet.Reset, simnet.Silence)
	case 1, 2, 3:
		t.Delay = drawTime(rnd) * drawOne[time.Duration](rnd, 1, 4) // the longest outlast the 10 s for which a sender waits
	case 4, 5, 6:
		t.Alone = true
	}
}
