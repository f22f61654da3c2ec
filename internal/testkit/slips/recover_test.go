//go:build synctests

package slips

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/cluster/status"
	"lockstep/internal/node"
	"lockstep/internal/replica/offsetgap"
	"lockstep/internal/testkit/raftwire"
	"lockstep/internal/testkit/simnet"
	"lockstep/internal/testkit/testdir"
)

// TestRecover loses the majority while clients run, and recovers a node that lags by another amount in each Raft group. make slips
// runs it, because franz-go works in simulated time only with the build tag synctests.
func TestRecover(t *testing.T) {
	first := fromEnvironment(t, "SIM_SEED", 1)
	for i := range fromEnvironment(t, "SIM_ROUNDS", 2) {
		t.Run(fmt.Sprintf("seed-%d", first+i), func(t *testing.T) {
			dir, artifacts := testdir.InMemory(t), t.ArtifactDir()
			synctest.Test(t, func(t *testing.T) {
				r := newRecoveryRound(t, first+i, dir)
				defer r.close(artifacts)
				defer r.apps.stop()
				r.play()
			})
		})
	}
}

// longestLag is the most time by which a Raft group of the survivor is behind.
const longestLag = 8 * time.Second

// recoveryRound is a round in which all machines but one are lost.
type recoveryRound struct {
	*round
	survivor    *machine
	apps        *applications
	lostRecords map[position]string // what the lost brokers had
	gaps        offsetgap.Plan

	mu      sync.Mutex           // guards lagFrom
	lagFrom map[uint32]time.Time // by Raft group, when its messages stop reaching the survivor
}

func newRecoveryRound(t *testing.T, seed uint64, dir string) *recoveryRound {
	rnd := rand.New(rand.NewPCG(seed, 5))
	c := cluster{Nodes: 3, Groups: 2 + rnd.IntN(2), Witness: seed%4 == 0, ShortLogs: rnd.IntN(2) == 0}

	r := &recoveryRound{round: newRound(t, seed, plan{cluster: c}, dir)}
	r.survivor = r.machines[rnd.IntN(c.brokers())]
	r.apps = newApplications(r.round)
	r.net.Intercept(func(from, to int32) (there, back simnet.Relay) {
		if from == to || from >= writersHost {
			return simnet.Unchanged, simnet.Unchanged
		}
		return raftwire.Relays(r.dropIfLagging)
	})
	return r
}

func (r *recoveryRound) dropIfLagging(m *raftwire.Message, p *simnet.Packet) {
	r.mu.Lock()
	defer r.mu.Unlock()

	from, lags := r.lagFrom[m.Group]
	if lags && !time.Now().Before(from) && (m.From.Node == r.survivor.id || m.To.Node == r.survivor.id) {
		p.Fate = simnet.Reset
	}
}

func (r *recoveryRound) setLag(from map[uint32]time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lagFrom = from
}

func (r *recoveryRound) lost() []*machine {
	return slices.DeleteFunc(slices.Clone(r.machines), func(m *machine) bool { return m == r.survivor })
}

func (r *recoveryRound) play() {
	r.tell("%+v; node %s will survive", r.plan.cluster, r.survivor)
	for _, m := range r.machines {
		m.start()
	}
	r.heal()
	r.observeEpochs()
	r.apps.start()
	r.awaitApplications("the applications start", r.apps.groupHasCommitted)

	r.loseMajority()
	kept := r.survivor.readAll(brokerPort)
	r.recoverSurvivor()
	r.apps.run(6 * time.Second)
	r.apps.stopWriting()
	r.checkRecovery(kept)
	r.checkEpochs()

	if r.rnd.IntN(2) == 0 {
		r.returnOldNodes()
	}
	if r.seed%3 == 1 {
		r.addWitness()
	}
	r.t.Logf("%s %s", time.Since(r.began).Round(time.Second), r.apps)
}

func (r *recoveryRound) awaitApplications(what string, done func() bool) {
	if !r.await(healLimit, done) {
		r.fail("healing", "waited %s until %s\n%s", healLimit, what, r.problems())
	}
}

func (r *recoveryRound) loseMajority() {
	loss, from := time.Now().Add(longestLag), make(map[uint32]time.Time)
	for group := range uint32(r.plan.Groups) {
		if r.rnd.IntN(3) > 0 {
			lag := time.Duration(r.rnd.Int64N(int64(longestLag)))
			from[group] = loss.Add(-lag)
			r.tell("node %s will miss the last %s of Raft group %d", r.survivor, lag.Round(time.Millisecond), group)
		}
	}
	r.setLag(from)
	r.apps.run(longestLag - settleTime)
	r.useUpProducerIDs()
	r.apps.run(settleTime)

	r.tell("machines %v are lost", r.lost())
	for _, m := range r.lost() {
		m.stopNode()
	}
	r.lostRecords = make(map[position]string)
	for _, m := range r.lost() {
		if !m.witness {
			maps.Copy(r.lostRecords, m.readAll(brokerPort))
		}
		m.stopBroker()
	}
	r.pass(time.Duration(1+r.rnd.IntN(6)) * tick)
	r.survivor.stopNode()
	r.setLag(nil)
}

// useUpProducerIDs asks a node for so many ids that it must reserve another block, which a lagging catalog then misses.
func (r *recoveryRound) useUpProducerIDs() {
	const moreThanABlock = 1100
	for range moreThanABlock {
		resp, err := ask[*kmsg.InitProducerIDResponse](r.lost()[0], kafkaPort, &kmsg.InitProducerIDRequest{Version: 1})
		if err != nil || resp.ErrorCode != 0 {
			return // the catalog may have no leader just now
		}
		r.apps.noteProducer(0, resp.ProducerID)
	}
}

func (r *recoveryRound) recoverSurvivor() {
	m := r.survivor
	for range 1 + r.rnd.IntN(5)/4 { // an operator who is not sure runs the command again
		recovered, err := node.Recover(m.host, m.config(), "test", r.log.Named("recover"), node.RecoverOptions{})
		r.must(err)
		r.tell("node %s is recovered: %+v, %+v", m, *recovered.Recovered, recovered.Gaps)
		if recovered.Number == 1 {
			r.gaps = recovered.Gaps
		}
	}

	// Unlike Kafka, the embedded broker keeps one epoch for a producer in all partitions. After a record of the new epoch it
	// would refuse the earlier records that another partition still lacks. So only the consumer reaches the node at once.
	r.net.Cut(writersHost, m.id, 1)
	r.apps.noteRecovery(m)
	m.startNode()
	r.awaitApplications("the recovered node is healthy", func() bool { return m.node.Status().Healthy })
	r.checkLogEnds()
	r.net.Cut(writersHost, m.id, -1)
}

// returnOldNodes starts the lost machines with their disks. Their nodes must stop before they serve anybody.
func (r *recoveryRound) returnOldNodes() {
	r.tell("node %s restarts, and machines %v return", r.survivor, r.lost())
	r.survivor.stopNode()
	r.survivor.startNode()
	for _, m := range r.lost() {
		r.net.SetLength(m.id, r.survivor.id, 200*time.Millisecond) // so they could elect a leader before they hear of the recovery
	}

	var started sync.WaitGroup
	for _, m := range r.lost() {
		m.startBroker()
		m.newNode()
		started.Go(func() { _ = m.node.Open() }) // Err has the reason
	}
	started.Wait()
	<-time.After(settleTime)

	for _, m := range r.lost() {
		if err := m.node.Err(); err == nil || !strings.Contains(err.Error(), "recovered without this node") {
			r.fail("one cluster", "node %s has returned, and its error is %v", m, err)
		}
		m.stop()
		r.net.SetLength(m.id, r.survivor.id, 0)
	}
}

// addWitness adds a lost machine as a witness, which replays the entries of the recovery and must come to the same state. A new
// embedded broker could not take the records: unlike Kafka, it keeps one epoch for a producer in all partitions.
func (r *recoveryRound) addWitness() {
	r.awaitApplications("the recovered node is healthy", func() bool { return r.survivor.node.Status().Healthy })
	m := r.lost()[0]
	m.witness = true
	r.must(os.RemoveAll(m.dataDir()))

	said := r.survivor.admin(http.MethodPost, fmt.Sprintf("/members?order=add-witness&node=%d&address=%s", m.id, simnet.Address(m.id)))
	r.tell("machine %s is added as a witness: %s", m, strings.TrimSpace(string(said)))
	m.start()
	r.awaitApplications("the witness has joined", func() bool {
		return slices.ContainsFunc(r.survivor.node.Status().Nodes, func(n status.Node) bool { return n.ID == m.id && n.Alive && n.Membership == "" })
	})
	r.pass(2 * settleTime) // the nodes compare their states
}
