//go:build e2e

package chaos

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
)

const (
	// loseBroker needs the floor: only the witness can give the node that was away what it missed.
	loseBroker = "lose-broker-other-away"
	// aloneGap is the room in the schedule for a fault that comes alone.
	aloneGap = 3 * time.Second
	// awayFor is several times as long as a log reaches back under chaosSettings, but for the floor.
	awayFor = 8 * time.Second
)

func (x *chaos) witness() *harness.Node {
	return x.c.Nodes[slices.IndexFunc(x.c.Nodes, func(n *harness.Node) bool { return n.Witness })]
}

// mayLose returns the one node whose broker's data faults take.
func (x *chaos) mayLose() *harness.Node {
	if x.loss.node == nil {
		x.loss.node = x.c.Serving()[x.cfg.Seed%2]
	}
	return x.loss.node
}

// keeper returns the node whose broker never loses data.
func (x *chaos) keeper() *harness.Node {
	return harness.WithBrokers(x.c.Others(x.mayLose().ID))[0]
}

// beginAlone waits for the end of all other faults, and stops the schedule's clock while a
// machine is lost and replaced, or a fault of several steps goes on. A third fault would be more than a witness promises to survive.
func (x *chaos) beginAlone(number int, s step, k *chaosKind) {
	fault := check.Event{Kind: check.Fault, Seq: number, Text: s.Kind}
	if len(x.active) > 0 {
		if time.Since(x.began) < x.cfg.Duration {
			x.after(250*time.Millisecond, func() { x.beginAlone(number, s, k) })
			return
		}
		x.t.Logf("%6.1f s: left out, other faults go on: %s", time.Since(x.began).Seconds(), s.Kind)
		if k.fixed != nil { // it never lands, so the run shows too little
			x.log.Add(fault)
		}
		return
	}
	do := func() error {
		if err := x.awaitRefill(); err != nil {
			return fmt.Errorf("not healthy before it: %w", err)
		}
		return k.whole(x)
	}
	what := "on the healthy cluster"
	if k.alone != nil {
		lost, away := k.alone(x)
		fault.Node, what = lost.ID, fmt.Sprintf("node %d is lost while node %d is away", lost.ID, away.ID)
		do = func() error { return x.lose(lost, away) }
	}
	x.t.Logf("%6.1f s: %s: %s", time.Since(x.began).Seconds(), s.Kind, what)
	x.log.Add(fault)
	began := time.Now()
	if err := do(); err != nil {
		// The history must still be judged, but nothing comes right any more.
		x.l.fatal("%s: %v", s.Kind, err)
		x.pending = nil
		for _, n := range x.c.Nodes {
			x.revive(n)
		}
		return
	}
	x.log.Add(check.Event{Kind: check.Landed, Seq: number})
	x.t.Logf("        healthy again after %s, for which the schedule stood still", harness.Ms(time.Since(began)))
	x.began, x.stood = x.began.Add(time.Since(began)), x.stood+time.Since(began)
}

// awaitRefill is awaitHealth while the schedule stands still. The producers slow down, or each
// refill would have several times as much to copy as the one before it.
func (x *chaos) awaitRefill() error {
	x.l.slowed.Store(true)
	defer x.l.slowed.Store(false)
	return x.awaitHealth()
}

// lose takes one node away, lets the two others go on, and then destroys one of them. The two that
// are left must go on, and take a new machine in.
func (x *chaos) lose(lost, away *harness.Node) error {
	if err := x.awaitRefill(); err != nil {
		return fmt.Errorf("not healthy before it: %w", err)
	}
	ctx, cancel := context.WithTimeout(x.t.Context(), healWithin)
	defer cancel()
	x.c.TakeAway(away)
	harness.Pause(ctx, awayFor)
	if err := x.l.waitAcks(ctx, 10); err != nil {
		return fmt.Errorf("with node %d away: %w", away.ID, err)
	}
	x.c.Lose(lost)
	if !lost.Witness {
		// The new node never had the backup's topics, so it would leave them to `lockstep rebuild --force`.
		x.loss.backup = ""
	}
	x.c.RestartNode(away.ID)
	if err := x.l.waitAcks(ctx, 10); err != nil {
		return fmt.Errorf("with node %d back and node %d lost: %w", away.ID, lost.ID, err)
	}
	if err := x.c.Replace(ctx, lost); err != nil {
		return err
	}
	return x.awaitRefill()
}

// ignoreFloor: one node with a broker is away while the log goes on, and the other one is lost.
var ignoreFloor = mutantCase{name: "ignore-floor", witness: true, settings: func(n *harness.Node) []string {
	return n.Flushing("raft.snapshot_bytes=64KiB", "raft.log_retain_bytes=1", "log.level=debug")
}, prepare: func(m *mutantRun) {
	m.loadEvery(5 * time.Millisecond)
	m.acks(10)
	m.kill(m.c.Node(1))
	// Raft asks for a cut after each snapshot. A correct product leaves what node 1 lacks.
	for _, n := range m.c.Others(1) {
		const asks = "compacting logs: "
		before := len(n.LogLines(asks))
		harness.WaitFor(m.t, "some snapshots", time.Minute, func(context.Context) error {
			if got := len(n.LogLines(asks)) - before; got < 5 {
				return fmt.Errorf("node %d has taken %d", n.ID, got)
			}
			return nil
		})
	}
}, run: func(m *mutantRun) {
	m.lost = m.c.Node(2)
	m.c.Lose(m.lost)
	m.c.Node(1).StartProxy(m.t)
	m.acks(10)
}}

// TestChaosScheduleWithAWitness: every run loses a broker's machine while the other is away, in a
// gap between the other faults, and some runs lose machines in the other ways.
func TestChaosScheduleWithAWitness(t *testing.T) {
	seen := map[string]int{}
	const seeds = 50
	for seed := range uint64(seeds) {
		steps := chaosSchedule(chaosConfig{Seed: seed, Duration: 2 * time.Minute, Broker: "kafka", Witness: true})
		for i, s := range steps {
			seen[s.Kind]++
			if s.Kind == loseBroker && slices.ContainsFunc(steps[:i], func(o step) bool { return o.Lasts == 0 || o.At+o.Lasts > s.At }) {
				t.Errorf("seed %d: another fault lasts when a machine is lost: %+v", seed, steps[:i+1])
			}
		}
	}
	for _, k := range chaosKinds {
		if seen[k.name] == 0 && !k.segments || k.name == loseBroker && seen[k.name] != seeds {
			t.Errorf("%s comes %d times in %d runs", k.name, seen[k.name], seeds)
		}
	}
}
