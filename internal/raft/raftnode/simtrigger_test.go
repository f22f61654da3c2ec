package raftnode

import (
	"context"
	"fmt"
	"slices"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/raftwire"
	"lockstep/internal/testkit/simnet"
)

// Faults at random times hardly ever hit an election, a transfer or a change of configuration, which last milliseconds. So a
// trigger waits for a message or a write of some kind, disturbs it, and starts faults on the nodes that have a part in it. The
// seed draws all of that; no trigger is written for a known bug.

const (
	simTriggered = "trigger"
	simDeposes   = "deposes" // the leader has the trigger's first fault until a moment of the election that follows
)

// Kinds of writes.
const (
	simWriteVote          = "write-vote"
	simWriteEntries       = "write-entries"
	simWriteFirstEntry    = "write-first-entry" // of a term
	simWriteConfiguration = "write-configuration"
	simWriteSnapshot      = "write-snapshot"
	simWriteDeletion      = "write-deletion" // of entries
)

// simOccasion is a message or a write. The node that writes is both sender and receiver.
type simOccasion struct {
	kind             string
	response         bool
	group            uint32
	sender, receiver int32
}

// simTrigger says which message or write to wait for, and what happens then.
type simTrigger struct {
	On        string // a raftwire.Kind, or a kind of write
	Response  bool
	Group     uint32
	Skip      int           // so many pass first
	Delay     time.Duration // of that message or write alone
	Fate      simnet.Fate
	Alone     bool // the sender's other links are cut until the message arrives, so a broadcast reaches one node first
	OnArrival bool // the faults begin when the message arrives, and not when it is sent
	Faults    []simFault
}

func (t simTrigger) String() string {
	s := fmt.Sprintf("on %s %d of group %d (response %v): delay %s %s", t.On, t.Skip+1, t.Group, t.Response, t.Delay, t.Fate)
	if t.Alone {
		s += " alone"
	}
	if t.OnArrival {
		s += ", and when it arrives"
	}
	for _, f := range t.Faults {
		s += fmt.Sprintf("; %s %s for %s", f.Who, f.Kind, f.For)
	}
	return s
}

// simFault is a fault of one node, which is named by its part in an occasion.
type simFault struct {
	Kind, Who string
	For       time.Duration
}

// Values of simFault.Who.
const (
	simSender       = "sender"
	simReceiver     = "receiver"
	simLeader       = "leader"
	simFormerLeader = "former-leader" // the last leader other than the sender
	simBystander    = "bystander"
)

// Values of simFault.Kind, besides simFreezes and simDiskStalls.
const (
	simIsolated    = "is-isolated"
	simHearsNone   = "hears-nothing"
	simResets      = "connections-reset"
	simEntriesLate = "entries-are-late" // to and from it, while heartbeats pass
	simDown        = "is-down"          // its process is killed, or its power fails
	simLost        = "is-lost"          // for good, if a majority remains
	simMissing     = "is-missing"       // like simLost, but it returns once every group has committed without it
	simGetsLead    = "gets-the-leadership"
)

// simArmed is a trigger that waits.
type simArmed struct {
	simTrigger
	fire func(simOccasion) // must not wait
}

// arm lets a trigger fire once, unless disarm is called before.
func (s *simWire) arm(t simTrigger, fire func(simOccasion)) (disarm func()) {
	s.mu.Lock()
	defer s.mu.Unlock()

	armed := &simArmed{t, fire}
	s.triggers = append(s.triggers, armed)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.triggers = slices.DeleteFunc(s.triggers, func(o *simArmed) bool { return o == armed })
	}
}

// match returns the trigger that fires at an occasion, nil if none does.
func (s *simWire) match(o simOccasion) *simArmed {
	s.mu.Lock()
	defer s.mu.Unlock()

	for i, t := range s.triggers {
		if t.On != o.kind || t.Response != o.response || t.Group != o.group {
			continue
		}
		t.Skip--
		if t.Skip < 0 {
			s.triggers = slices.Delete(s.triggers, i, i+1)
			return t
		}
	}
	return nil
}

// awaitTrigger plays simTriggered. Its goroutine starts the faults, before the simulated clock moves on.
func (w *simWorld) awaitTrigger(ctx context.Context, t simTrigger) {
	fired := make(chan simOccasion, 1)
	defer w.wire.arm(t, func(o simOccasion) { fired <- o })()

	select {
	case o := <-fired:
		w.count(func(c *simCounts) { c.Raft.Triggers++ })
		watch.Gather(t.Faults, func(f simFault) error {
			w.afflict(ctx, w.machines[w.whoIs(f.Who, o)-1], f, o.group)
			return nil
		})
	case <-ctx.Done():
	}
}

// depose plays simDeposes. The old leader returns soon after the message or write that the trigger has delayed.
func (w *simWorld) depose(ctx context.Context, t simTrigger) {
	n := w.leaderOf(t.Group)
	if n == nil {
		return
	}

	const longest = 6 * time.Second
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	fault := t.Faults[0]
	defer w.wire.arm(t, func(simOccasion) {
		w.count(func(c *simCounts) { c.Raft.Triggers++ })
		w.background.Go(func() {
			watch.Pause(ctx, t.Delay+fault.For/8)
			cancel()
		})
	})()
	w.afflict(ctx, w.machines[n.cfg.NodeID-1], simFault{Kind: fault.Kind, For: longest}, t.Group)
}

// whoIs returns the node that has a part in an occasion, or any node if none has it.
func (w *simWorld) whoIs(who string, o simOccasion) int32 {
	w.wire.mu.Lock()
	defer w.wire.mu.Unlock()

	leaders := w.wire.leaders[o.group]
	if leaders.newest != o.sender {
		leaders.former = leaders.newest
	}
	id := map[string]int32{simSender: o.sender, simReceiver: o.receiver, simLeader: leaders.newest, simFormerLeader: leaders.former}[who]
	if id == 0 {
		id = 1 + w.wire.rnd.Int32N(int32(len(w.machines)))
	}
	return id
}

// afflict lets a machine have a fault, and returns when that is over.
func (w *simWorld) afflict(ctx context.Context, m *simMachine, f simFault, group uint32) {
	w.trace("node %d %s for %s", m.id, f.Kind, f.For)
	switch f.Kind {
	case simIsolated:
		defer w.isolate(m.id)()
	case simHearsNone:
		for _, other := range w.machines {
			w.net.Cut(other.id, m.id, 1)
			defer w.net.Cut(other.id, m.id, -1)
		}
	case simResets:
		defer w.wire.rule(simRule{From: m.id, Kinds: raftwire.Kinds(), Lose: 1, Fate: simnet.Reset})()
		defer w.wire.rule(simRule{To: m.id, Kinds: raftwire.Kinds(), Lose: 1, Fate: simnet.Reset})()
	case simEntriesLate:
		kinds := []raftwire.Kind{raftwire.Entries, raftwire.Configuration}
		defer w.wire.rule(simRule{From: m.id, Kinds: kinds, Delay: f.For})()
		defer w.wire.rule(simRule{To: m.id, Kinds: kinds, Delay: f.For})()
	case simFreezes:
		defer w.isolate(m.id)()
		defer m.pace.Stall()()
	case simDiskStalls:
		defer m.pace.Stall()()
	case simDown:
		defer m.switchOff()()
	case simLost:
		w.members.lose(m)
		return
	case simMissing:
		w.members.miss(ctx, w.members.lose(m))
		return
	case simGetsLead:
		w.transfer(ctx, group, m.id, f.For)
		return
	}
	watch.Pause(ctx, f.For)
}
