package slips

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/testkit/testdir"
)

// The oracle of progress: while disks are slow or stall, machines freeze and lookups fail, a cluster whose status tolerates a
// failure acknowledges a write to each partition within a bound after any one node stops.

// Bounds of a pause in the writes. Each has a part that grows with the sync time of the slowest disk that is needed.
var (
	afterFailure = bound{5 * time.Second, 30} // a node has stopped, or its disk or machine stands still
	afterStall   = bound{2 * time.Second, 30} // all disks go on
	afterRestart = bound{10 * time.Second, 40}
)

type bound struct {
	fixed time.Duration
	syncs int
}

// claimTime is how long a status must have tolerated a failure before a node is stopped.
const claimTime = 5 * time.Second

// TestSickMachines runs SIM_ROUNDS rounds. SIM_SEED is the seed of the first; each further round adds one.
func TestSickMachines(t *testing.T) {
	first := fromEnvironment(t, "SIM_SEED", 1)
	rounds := uint64(3)
	if testing.Short() {
		rounds = 1
	}

	for i := range fromEnvironment(t, "SIM_ROUNDS", rounds) {
		t.Run(fmt.Sprintf("seed-%d", first+i), func(t *testing.T) {
			dir, artifacts := testdir.InMemory(t), t.ArtifactDir()
			synctest.Test(t, func(t *testing.T) {
				p := newSickPlan(first + i)
				r := newSickRound(t, first+i, p.cluster, dir)
				defer r.close(artifacts)
				defer r.cure()
				r.play(p.trials)
			})
		})
	}
}

// sickRound is a round whose clients do not wait for one write before they send the next.
type sickRound struct {
	*round
	producers producers
	still     map[*machine]ailmentKind // machines that are frozen, or whose disks stall
	cures     []func()                 // each may be called twice
	pauses    []string                 // for the test's log
	stopped   bool                     // a trial has stopped a node
}

func newSickRound(t *testing.T, seed uint64, c cluster, dir string) *sickRound {
	return &sickRound{round: newRound(t, seed, plan{cluster: c}, dir), still: make(map[*machine]ailmentKind),
		producers: producers{newest: make(map[partition]time.Time), acked: make(offsets)}}
}

// beginPlain starts a cluster with only the plain topic, and its consumers.
func (r *sickRound) beginPlain() {
	r.tell("%+v", r.plan.cluster)
	for _, m := range r.machines {
		m.start()
	}
	r.heal()
	r.createTopics(plain)
	r.startReaders()
}

func (r *sickRound) play(trials []trial) {
	r.beginPlain()
	for _, t := range trials {
		r.try(t)
	}

	for _, m := range r.machines {
		m.pace.SetSync(0)
	}
	if err := r.awaitReadable(); err != nil {
		r.fail("records", "%v\n%s", err, r.problems())
	}
	r.checkReads()
	r.t.Logf("%s, %d acknowledged, %+v, pauses %q", time.Since(r.began).Round(time.Second), r.counts.Acknowledged, r.counts.paths, r.pauses)
}

func (r *sickRound) try(t trial) {
	r.tell("%+v", t)
	for i, m := range r.machines {
		m.start()
		m.pace.SetSync(t.Syncs[i])
	}
	r.producers.busy = !t.Idle
	if r.stopped {
		r.awaitClaim(tick)
	}

	if t.First.Kind == allRestart { // a new process needs one lookup
		r.restartAll()
	}
	r.net.SetLookups(t.Lookups)

	if !r.suffer(t.First) {
		r.awaitClaim(claimTime)
	}
	r.stopOne(t)
	r.cure()
}

func (r *sickRound) restartAll() {
	r.tell("%s", allRestart)
	var opened sync.WaitGroup
	errs := make([]error, len(r.machines))
	for _, m := range r.machines {
		m.stopNode()
	}
	for i, m := range r.machines {
		m.newNode()
		opened.Go(func() { errs[i] = m.node.Open() })
	}
	opened.Wait()

	r.must(errors.Join(errs...))
	r.expectWrites("restart", afterRestart)
}

// suffer plays the ailment before a stop. If a status tolerates a failure in spite of it, it lasts, and suffer returns true.
func (r *sickRound) suffer(a ailment) (claimed bool) {
	if a.Kind == well || a.Kind == allRestart {
		return false
	}

	r.awaitClaim(tick)
	r.producers.busy = true // only a write shows that a disk stalls
	end := time.Now().Add(a.For)
	cure := r.afflict(a.Kind, r.fromLeader(a.Machine))
	if a.Kind == allStall {
		r.wait(a.For, func() bool { return false })
		cure()
		r.expectWrites("all stalled", afterStall)
		return false
	}

	if a.For > claimTime { // a shorter one ends in the middle of what it causes
		r.expectWrites(string(a.Kind), afterFailure)
	}
	if r.claims(claimTime, time.Until(end)) {
		return true
	}
	cure()
	return false
}

// stopOne stops a node, and wants the others to go on.
func (r *sickRound) stopOne(t trial) {
	victim := r.fromLeader(t.Victim)
	if r.still[victim] != "" { // it is as good as stopped already
		victim = r.fromLeader(t.Victim + 1)
	}

	r.stopped = true
	what := "kill"
	if t.Silent {
		what = "silence"
		r.afflict(freezes, victim)
		r.cures = slices.Insert(r.cures, 0, victim.stopNode)
	} else {
		r.tell("node %s is killed", victim)
		victim.stopNode()
	}

	if a := t.During; a.Kind != well {
		survivor := r.machines[(int(victim.id)+a.Machine)%len(r.machines)]
		r.wait(a.After, func() bool { return false })
		cure := r.afflict(a.Kind, survivor)
		r.wait(a.For, func() bool { return false })
		cure()
		what += ", then " + string(a.Kind)
	}
	r.expectWrites(what, afterFailure)
}

// fromLeader counts machines from the one that leads the round's partition.
func (r *sickRound) fromLeader(steps int) *machine {
	all := plain.all()
	if leader := r.namedLeader(all[r.seed/2%uint64(len(all))]); leader != nil {
		steps += int(leader.id) - 1
	}
	return r.machines[steps%len(r.machines)]
}

// awaitClaim waits until a status has tolerated a failure for some time. A status that never did would satisfy the oracle.
func (r *sickRound) awaitClaim(lasting time.Duration) {
	if !r.claims(lasting, healLimit) {
		r.fail("healing", "no status tolerates a failure after %s\n%s", healLimit, r.problems())
	}
}

// claims reports whether, within a limit, the status of one node has tolerated a failure for some time without a break.
func (r *sickRound) claims(lasting, limit time.Duration) bool {
	since := make(map[*machine]time.Time)
	return r.wait(limit, func() bool {
		for _, m := range r.responsive() {
			st := m.node.Status()
			switch {
			case st.Tolerance().Spare < 1:
				delete(since, m)
			case since[m].IsZero():
				since[m] = time.Now()
			case time.Since(since[m]) >= lasting:
				r.tell("node %s has tolerated a failure for %s", m, lasting)
				return true
			}
		}
		return false
	})
}

// expectWrites fails the round unless each partition acknowledges, within the bound, a record that is sent from now on.
func (r *sickRound) expectWrites(after string, b bound) {
	var slowest time.Duration
	for _, m := range r.running() {
		if r.still[m] == "" {
			slowest = max(slowest, m.pace.Sync())
		}
	}

	busy := r.producers.busy
	r.producers.busy = true
	began, limit := time.Now(), b.fixed+time.Duration(b.syncs)*slowest
	if !r.wait(limit, func() bool { return r.producers.servedSince(began) }) {
		r.fail("progress", "%s: no write within %s, with syncs of %s\n%s", after, limit, slowest, r.views())
	}
	r.producers.busy = busy

	r.tell("writes go on")
	r.pauses = append(r.pauses, fmt.Sprintf("%s|%s|%s", after, slowest, time.Since(began).Round(time.Millisecond)))
}
