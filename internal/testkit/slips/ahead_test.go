package slips

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/finding"
	"lockstep/internal/testkit/testdir"
)

// These rounds aim their faults at the time in which a leader has acknowledged or delivered records that no broker has.

// TestAheadOfBrokers runs SIM_ROUNDS rounds. SIM_SEED is the seed of the first; each further round adds one.
func TestAheadOfBrokers(t *testing.T) {
	first := fromEnvironment(t, "SIM_SEED", 1)
	rounds := uint64(4)
	if testing.Short() {
		rounds = 1
	}

	for i := range fromEnvironment(t, "SIM_ROUNDS", rounds) {
		t.Run(fmt.Sprintf("seed-%d", first+i), func(t *testing.T) { playAhead(t, first+i, aheadRound.playFaults) })
	}
}

// The operator does what status says, on one broker after the other. No replica may need a rebuild.
func TestRefusedBatchIsKeptUntilTheCauseIsRemoved(t *testing.T) {
	for name, seed := range map[string]uint64{"three brokers": 1, "beside a witness": 4} {
		t.Run(name, func(t *testing.T) {
			playAhead(t, seed, func(r aheadRound) {
				r.compressed = 0
				began := time.Now()
				var repairs []func()
				for _, m := range r.machines[:r.plan.brokers()] {
					// A leader that already knows of the refusal does not acknowledge the batch. A broker that responds in no time
					// would leave the order of the two to the scheduler.
					m.faults.delay.Set(time.Millisecond)
					repairs = append(repairs, r.refuse(m))
				}
				r.produceFor(20 * time.Second)
				if !r.producers.servedSince(began) {
					r.fail("coverage", "some partition has acknowledged no refused batch")
				}
				for _, m := range r.machines {
					if st := m.status(); !showsRefusal(&st) {
						r.fail("status", "node %s does not name the refused batch\n%s", m, r.problems())
					}
				}

				for _, repair := range repairs {
					repair()
					r.produceFor(15 * time.Second)
				}
				r.checkEveryBroker()
				for _, m := range r.machines {
					if st := m.status(); !st.Healthy {
						r.fail("healing", "node %s is not healthy\n%s", m, r.problems())
					}
				}
				if r.hasLogged("partition quarantined") {
					r.fail("healing", "a replica was quarantined")
				}
			})
		})
	}
}

// hasLogged searches the nodes' logs.
func (r *round) hasLogged(text string) bool {
	synctest.Wait()
	return strings.Contains(r.logged.String(), text)
}

func showsRefusal(st *status.Cluster) bool {
	return slices.ContainsFunc(st.Shown(), func(f finding.Finding) bool { return f.Kind == finding.BatchRefused })
}

// aheadRound has producers that send in bursts.
type aheadRound struct {
	*sickRound
	compressed float64 // the share of such batches, which wait for the broker and may be truncated
}

func playAhead(t *testing.T, seed uint64, play func(aheadRound)) {
	dir, artifacts := testdir.InMemory(t), t.ArtifactDir()
	synctest.Test(t, func(t *testing.T) {
		rnd := rand.New(rand.NewPCG(seed, 107))
		c := cluster{Nodes: 3, Groups: 1 + rnd.IntN(2), Witness: seed%4 == 0, UsersSettings: true}
		if seed%16 == 15 {
			c.Nodes, c.Groups = 5, 1
		}

		r := aheadRound{newSickRound(t, seed, c, dir), oneOf(rnd, 0, 0.1, 0.4)}
		defer r.close(artifacts)
		defer r.cure()
		r.beginPlain()
		play(r)
	})
}

const faultsInRound = 3

// playFaults lets a node fail in the middle of half of the faults.
func (r aheadRound) playFaults() {
	r.produceFor(2 * time.Second)
	for range faultsInRound {
		leader := r.fromLeader(0)
		undo := oneOf(r.rnd, r.refuseAll, r.slowLeader, r.slowAll, r.cutOff)(leader)
		r.produceFor(r.upTo(oneOf(r.rnd, 300*time.Millisecond, 3*time.Second, 8*time.Second)))
		if r.rnd.IntN(2) == 0 {
			undoSecond := oneOf(r.rnd, r.cutOff, r.killNode, r.killMachine, r.killAllNodes)(leader)
			r.produceFor(r.upTo(6 * time.Second))
			undoSecond()
			r.produceFor(r.upTo(3 * time.Second))
		}

		undo()
		r.produceFor(2 * time.Second)
		r.heal()
	}

	r.checkEveryBroker()
	r.checkReads()
	r.t.Logf("%s %+v", time.Since(r.began).Round(time.Second), r.counts)
}

func (r aheadRound) upTo(d time.Duration) time.Duration { return time.Duration(r.rnd.Int64N(int64(d))) }

func (r aheadRound) produceFor(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); r.noteAcknowledged() {
		if len(r.running()) > 0 {
			r.send(oneOf(r.rnd, plain.all()...), r.rnd.Float64() < r.compressed)
		}
		<-time.After(r.upTo(oneOf(r.rnd, time.Millisecond, 30*time.Millisecond, 300*time.Millisecond)))
	}
}

// checkEveryBroker wants each acknowledged or delivered record from the cluster, and on as many brokers as replicate it.
func (r aheadRound) checkEveryBroker() {
	r.pass(settleTime)
	r.noteAcknowledged()
	if err := r.awaitReadable(); err != nil {
		r.fail("kept records", "%v\n%s", err, r.problems())
	}

	r.checkLastCopies() // reads the disks
	for _, p := range plain.all() {
		complete := slices.DeleteFunc(r.running(), func(m *machine) bool { return m.witness || !m.hasExactly(p) })
		if len(complete) < min(r.plan.brokers(), 3) {
			r.fail("kept records", "only the brokers %v have all of %v", complete, p)
		}
	}
}

func (r aheadRound) refuseAll(*machine) (undo func()) { return r.refuse(r.machines...) }

func (r aheadRound) refuse(all ...*machine) (undo func()) {
	return r.setFault("the brokers refuse every batch", all, func(f *brokerFaults, on bool) { f.refuses.Store(on) })
}

func (r aheadRound) slowLeader(leader *machine) (undo func()) { return r.slow(leader) }

func (r aheadRound) slowAll(*machine) (undo func()) { return r.slow(r.machines...) }

func (r aheadRound) slow(all ...*machine) (undo func()) {
	delay := r.upTo(oneOf(r.rnd, 100*time.Millisecond, time.Second, 10*time.Second))
	return r.setFault(fmt.Sprintf("an append takes %s", delay), all, func(f *brokerFaults, on bool) {
		if on {
			f.delay.Set(delay)
		} else {
			f.delay.Set(0)
		}
	})
}

func (r aheadRound) setFault(what string, all []*machine, set func(f *brokerFaults, on bool)) (undo func()) {
	return r.during(fmt.Sprintf("%s on %v", what, all), func(on bool) {
		for _, m := range all {
			set(&m.faults, on)
		}
	})
}

// cutOff separates a machine from the others. Its clients and its broker still reach its node.
func (r aheadRound) cutOff(m *machine) (undo func()) {
	return r.during(fmt.Sprintf("machine %s is cut off", m), func(on bool) {
		by := -1
		if on {
			by = 1
		}
		for _, other := range r.machines {
			if other != m {
				r.net.Cut(m.id, other.id, by)
				r.net.Cut(other.id, m.id, by)
			}
		}
	})
}

func (r aheadRound) killNode(m *machine) (undo func()) { return r.kill("node", (*machine).stopNode, m) }

func (r aheadRound) killMachine(m *machine) (undo func()) {
	return r.kill("machine", (*machine).stop, m)
}

func (r aheadRound) killAllNodes(*machine) (undo func()) {
	return r.kill("nodes", (*machine).stopNode, r.machines...)
}

func (r aheadRound) kill(what string, stop func(*machine), all ...*machine) (undo func()) {
	r.tell("killed: %s %v", what, all)
	for _, m := range all {
		stop(m)
	}
	return func() {
		r.tell("started: %s %v", what, all)
		for _, m := range all {
			m.start()
		}
	}
}

// during begins a fault, which ends with the round at the latest.
func (r aheadRound) during(what string, set func(on bool)) (undo func()) {
	r.tell("%s", what)
	set(true)
	undo = sync.OnceFunc(func() {
		r.tell("no longer: %s", what)
		set(false)
	})
	r.cures = append(r.cures, undo)
	return undo
}
