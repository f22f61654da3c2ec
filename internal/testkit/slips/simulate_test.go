package slips

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/internal/cluster/divergence"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/testkit/simnet"
	"lockstep/internal/testkit/testdir"
)

// TestSlips runs SIM_ROUNDS rounds. SIM_SEED is the seed of the first; each further round adds one.
func TestSlips(t *testing.T) {
	first, rounds := uint64(4), uint64(2) // one has a witness, and the other machines that start empty
	if testing.Short() {
		first, rounds = 1, 1
	}

	first = fromEnvironment(t, "SIM_SEED", first)
	for i := range fromEnvironment(t, "SIM_ROUNDS", rounds) {
		t.Run(fmt.Sprintf("seed-%d", first+i), func(t *testing.T) {
			dir, artifacts := testdir.InMemory(t), t.ArtifactDir()
			synctest.Test(t, func(t *testing.T) {
				r := newRound(t, first+i, newPlan(first+i), dir)
				defer r.close(artifacts)
				r.play()
			})
		})
	}
}

func fromEnvironment(t *testing.T, name string, usual uint64) uint64 {
	text := os.Getenv(name)
	if text == "" {
		return usual
	}

	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// round is one cluster and all that happens to it. One goroutine plays the operator, the clients and the oracles.
type round struct {
	t     *testing.T
	seed  uint64
	plan  plan
	rnd   *rand.Rand // for choices that depend on how the round goes
	net   *simnet.Network
	began time.Time

	machines []*machine
	records  []*record       // by number
	keys     []*keyState     // of the table, by number
	chosen   *machine        // whose replica the operator prefers in conflicts; nil before the first
	copies   census          // the latest
	epochs   *epochObservers // nil in rounds without that oracle
	readers  *readers        // the same
	writing  bool            // clients write while time passes

	morePartitions []partition // beside those of every round

	story  []string
	log    hclog.Logger
	logged bytes.Buffer // guarded by log
	counts counts
}

// counts say what a round has exercised.
type counts struct {
	Acknowledged, WrittenPast, Saved int // records
	Claims, Stops                    int // settled statuses that were tried; those for which nodes were stopped
	NewDisks, Rebuilds               int // by the operator
	Holes, Decisions                 int // of conflicts
	Epochs                           int // with a leader, summed over the partitions
	paths
}

func newRound(t *testing.T, seed uint64, p plan, dir string) *round {
	r := &round{t: t, seed: seed, plan: p, rnd: rand.New(rand.NewPCG(seed, 3)), net: simnet.New(seed), began: time.Now()}
	r.log = hclog.New(&hclog.LoggerOptions{Output: &r.logged, Level: hclog.Info, TimeFormat: "04:05.000"})
	for i := range r.plan.Nodes {
		r.machines = append(r.machines, newMachine(r, int32(i+1), dir))
	}
	return r
}

// begin starts the cluster, and creates its topics.
func (r *round) begin() {
	r.tell("%+v", r.plan.cluster)
	for _, m := range r.machines {
		m.start()
	}
	r.heal()
	r.createTopics(topics...)
	r.heal()
}

func (r *round) play() {
	r.begin()
	r.observeEpochs()
	r.startReaders()
	for range history {
		r.mustWrite(partitions()[0])
	}

	for _, e := range r.plan.episodes {
		r.playEpisode(e)
	}
	r.loseMiddle()
	r.startEmptyMachines()
	r.tryEveryFailure()
	r.produceSaved()
	r.checkEpochs()
	r.checkReads()

	r.t.Logf("%s %+v", time.Since(r.began).Round(time.Second), r.counts)
}

// close stops everything. It leaves the nodes' log in a directory that go test -artifacts keeps.
func (r *round) close(artifacts string) {
	r.epochs.close()
	r.readers.close()
	for _, m := range r.machines {
		m.stop()
	}
	<-time.After(time.Minute) // the bubble must not end before the timeouts of abandoned calls

	r.must(os.WriteFile(filepath.Join(artifacts, "nodes.log"), r.logged.Bytes(), 0o600))
	for line := range strings.Lines(r.logged.String()) {
		if strings.Contains(line, raftnode.DivergedEvent) || strings.Contains(line, divergence.DiffersEvent) {
			r.fail("divergence", "%s", line)
		}
	}
}

// tell adds a line to the story that a failed round prints.
func (r *round) tell(format string, args ...any) {
	line := fmt.Sprintf(format, args...)
	r.story = append(r.story, time.Now().Format("04:05.000 ")+line)
	r.log.Info("simulator", "step", line)
}

// fail ends the round. The nightly steps of the mutants look for the name of the check.
func (r *round) fail(check, format string, args ...any) {
	r.t.Helper()
	r.tell("failed")
	r.t.Fatalf("SIM_SEED=%d SIM_ROUNDS=1: %s: %s\n%s", r.seed, check, fmt.Sprintf(format, args...), strings.Join(r.story, "\n"))
}

// failAndGoOn is fail for a check that the round can continue after, so that it does not hide later checks.
func (r *round) failAndGoOn(check, format string, args ...any) {
	r.t.Helper()
	r.t.Errorf("SIM_SEED=%d SIM_ROUNDS=1: %s: %s", r.seed, check, fmt.Sprintf(format, args...))
}

func (r *round) must(err error) {
	r.t.Helper()
	if err != nil {
		r.fail("error", "%v", err)
	}
}

// tick is how often clients write, brokers apply their own retention, and the operator looks.
const tick = 500 * time.Millisecond

// pass lets time go by.
func (r *round) pass(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); {
		if r.writing {
			r.write(r.anyPartition(), smallValue)
			r.writeTable(1)
		}
		for _, m := range r.machines {
			m.tick()
		}
		<-time.After(tick)
		r.checkReads()
	}
}

// await reports whether a condition came true in time.
func (r *round) await(limit time.Duration, done func() bool) bool {
	for end := time.Now().Add(limit); !done(); r.pass(tick) {
		if time.Now().After(end) {
			return false
		}
	}
	return true
}
