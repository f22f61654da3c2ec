//go:build e2e

package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"lockstep/e2e/check"
	"lockstep/e2e/harness"
	"lockstep/internal/testkit/mutant"
)

// mutantVariable names the mistake that a test build makes.
const mutantVariable = mutant.Variable

// scheduleLimit bounds a mutant's schedule, from the first fault to the last.
const scheduleLimit = 10 * time.Second

// mutantCase is a mistake, and what brings it to light.
type mutantCase struct {
	name     string
	settings func(n *harness.Node) []string
	// quarantine: the schedule damages a broker, so that a product without
	// mistakes takes a partition there out of service.
	quarantine bool
	witness    bool                     // node 3 has no broker
	relayed    bool                     // the nodes reach their brokers through relays
	seed       func(c *harness.Cluster) // what is done to the brokers before the nodes start; may be nil
	prepare    func(m *mutantRun)       // what is there before the schedule begins; may be nil
	run        func(m *mutantRun)
}

var mutantCases = []mutantCase{
	{name: "ack-before-commit", run: func(m *mutantRun) {
		// The leader alone takes records in, and dies.
		leader := m.leader()
		undo := m.isolate(leader)
		m.sendFor(leader, 350*time.Millisecond, 200*time.Millisecond)
		m.kill(leader)
		undo()
		m.sendUntil(5)
		leader.StartProxy(m.t)
	}},
	{name: "skip-end-offset-check", run: func(m *mutantRun) {
		// A follower starts again, with a broker that has everything.
		m.load()
		m.acks(30)
		f := m.c.Others(m.leader().ID)[0]
		m.kill(f)
		f.StartProxy(m.t)
		m.acks(10)
	}},
	{name: "ignore-base-offset", quarantine: true, run: func(m *mutantRun) {
		// A client writes to a follower's broker.
		m.load()
		m.acks(5)
		f := m.c.Others(m.leader().ID)[1]
		for p := range m.topic.partitions {
			b := harness.Batch{ProducerID: -1, Epoch: -1, Sequence: -1, Values: []string{"not through lockstep"}}
			if _, code, err := harness.RawProduce(m.ctx, f.Broker.Addr(), m.topic.name, p, b); err != nil || code != 0 {
				m.t.Fatalf("write to the broker: error code %d, %v", code, err)
			}
		}
		m.acks(20)
	}},
	{name: "drop-fsync", run: func(m *mutantRun) {
		// All proxies die at once.
		m.load()
		m.acks(60)
		m.kill(m.c.Nodes...)
		for _, n := range m.c.Nodes {
			n.StartProxy(m.t)
		}
		m.acks(5)
	}},
	{name: "serve-when-deposed", run: func(m *mutantRun) {
		// The leader is cut off from its peers, not from its clients.
		leader := m.leader()
		m.sendUntil(3)
		defer m.isolate(leader)()
		other := m.newLeader(leader)
		for range 10 {
			if m.send(other, time.Second) == 0 { // it lost its office at once
				other = m.newLeader(leader)
			}
			for p := range m.topic.partitions {
				m.l.askEnd("client", leader, m.topic.name, p)
			}
		}
	}},
	{name: "timeout-is-failure", run: func(m *mutantRun) {
		// The followers get the leader's entries, their responses do not come.
		leader := m.leader()
		m.sendUntil(3)
		var undo []func()
		for _, f := range m.c.Others(leader.ID) {
			undo = append(undo, m.net.OneWay(f.ID, leader.ID))
		}
		m.sendFor(leader, 300*time.Millisecond, time.Second)
		m.newLeader(leader)
		for _, f := range undo {
			f()
		}
		m.sendUntil(5)
	}},
	{name: "compact-too-early", settings: func(*harness.Node) []string {
		return []string{"raft.snapshot_bytes=64KiB", "raft.log_retain_bytes=1", "log.level=debug"}
	}, prepare: func(m *mutantRun) {
		// What the brokers have flushed, by the time that it matters.
		m.loadEvery(8 * time.Millisecond)
		m.acks(10)
		for _, n := range m.c.Nodes {
			n.Broker.Stop(m.t)
			if err := os.CopyFS(n.Broker.Dir+"/before", os.DirFS(n.Broker.DataDir())); err != nil {
				m.t.Fatal(err)
			}
			n.Broker.Restart(m.t)
		}
		ctx, cancel := context.WithTimeout(m.ctx, 20*time.Second)
		defer cancel()
		_ = harness.WaitUntil(ctx, 50*time.Millisecond, func(ctx context.Context) error { // a correct product cuts nothing
			return errors.Join(logWasCut(m.c.Nodes[0]), logWasCut(m.c.Nodes[1]), logWasCut(m.c.Nodes[2]))
		})
	}, run: func(m *mutantRun) {
		// All machines lose their power.
		m.kill(m.c.Nodes...)
		for _, n := range m.c.Nodes {
			n.Broker.Stop(m.t)
			if err := errors.Join(os.RemoveAll(n.Broker.DataDir()), os.Rename(n.Broker.Dir+"/before", n.Broker.DataDir())); err != nil {
				m.t.Fatal(err)
			}
			n.Broker.Restart(m.t)
			n.StartProxy(m.t)
		}
	}},
	{name: "start-over-on-empty-broker", settings: func(n *harness.Node) []string {
		return []string{"raft.snapshot_bytes=64KiB", "raft.log_retain_bytes=1", "broker.log_dirs=" + n.Broker.DataDir(), "log.level=debug"}
	}, prepare: func(m *mutantRun) {
		m.loadEvery(5 * time.Millisecond)
		for _, n := range m.c.Nodes {
			harness.WaitFor(m.t, "the log to be cut", 30*time.Second, func(context.Context) error { return logWasCut(n) })
		}
	}, run: func(m *mutantRun) {
		// A follower's broker comes back without its data, of which the log
		// holds the end alone.
		f := m.c.Others(m.leader().ID)[0]
		m.kill(f)
		f.Broker.Stop(m.t)
		if err := os.RemoveAll(f.Broker.DataDir()); err != nil {
			m.t.Fatal(err)
		}
		f.Broker.Restart(m.t)
		f.StartProxy(m.t)
		m.acks(10)
	}},
	{name: "keep-repeated-part", run: func(m *mutantRun) {
		// Small producers send batches twice.
		m.l.crowd(m.topic, 20*time.Millisecond)
		m.acks(400)
	}},
	brokersDelete,
	trustOwnClock,
	forgetDefaults,
	continueCopy,
	markerTwice,
	noRuleOfConnections,
	ignoreFloor,
	acceptBeforeCommit,
	settleWithoutTerm,
	shortReadIsHole,
}

// TestMutants: for each mistake that a test build can be made to make there is
// a schedule of at most ten seconds that turns the checker red in at least 19
// of 20 runs, and stays green without the mistake. E2E_MUTANT_RUNS (1) says how
// often, E2E_MUTANT runs only those whose name holds it.
func TestMutants(t *testing.T) {
	harness.Sabotaged.Get(t) // the build must not count towards the time limit of the first run
	for _, name := range mutant.OfChaos() {
		if !slices.ContainsFunc(mutantCases, func(m mutantCase) bool { return m.name == name }) {
			t.Errorf("mutant %s has no schedule", name)
		}
	}
	runs := harness.EnvInt(t, "E2E_MUTANT_RUNS", 1)
	for _, mc := range mutantCases {
		if !strings.Contains(mc.name, os.Getenv("E2E_MUTANT")) {
			continue
		}
		t.Run(mc.name, func(t *testing.T) {
			t.Run("control", func(t *testing.T) {
				if r, took := runMutant(t, mc, ""); r.Verdict() == check.Failed {
					t.Errorf("red without the mistake, after %s:\n%s", harness.Ms(took), r.String())
				}
			})
			red := 0
			for i := range runs {
				t.Run(fmt.Sprint(i+1), func(t *testing.T) {
					r, took := runMutant(t, mc, mc.name)
					if r.Verdict() == check.Failed {
						red++
						t.Logf("red, schedule of %s: %v", harness.Ms(took), r.ByKind)
					} else {
						t.Logf("not red:\n%s", r.String())
					}
				})
			}
			t.Logf("red in %d of %d runs", red, runs)
			if 20*red < 19*runs {
				t.Errorf("red in %d of %d runs, want 19 of 20", red, runs)
			}
		})
	}
}
