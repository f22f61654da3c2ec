//go:build synctests

package slips

import (
	"fmt"
	"math/rand/v2"
	"os"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/node"
	"lockstep/internal/testkit/testdir"
)

// TestRecoverProducerIDs continues one cluster in several ways, none of which knows of the others: by a recovery of each of two
// nodes, and by new clusters on its brokers. Producers may outlive all of that, so no id may be given out twice.
func TestRecoverProducerIDs(t *testing.T) {
	first := fromEnvironment(t, "SIM_SEED", 1)
	for i := range fromEnvironment(t, "SIM_ROUNDS", 2) {
		t.Run(fmt.Sprintf("seed-%d", first+i), func(t *testing.T) {
			dir, artifacts := testdir.InMemory(t), t.ArtifactDir()
			synctest.Test(t, func(t *testing.T) {
				r := &producerIDRound{newRound(t, first+i, plan{Nodes: 3, Groups: 2}, dir), make(map[int64]string)}
				defer r.close(artifacts)
				r.play()
			})
		})
	}
}

type producerIDRound struct {
	*round
	givenBy map[int64]string // by producer id, the cluster that gave it out
}

func (r *producerIDRound) play() {
	r.startNewCluster("the first cluster")

	rnd := rand.New(rand.NewPCG(r.seed, 6))
	for _, i := range rnd.Perm(len(r.machines))[:2] {
		m := r.machines[i]
		_, err := node.Recover(m.host, m.config(), "test", r.log.Named("recover"), node.RecoverOptions{})
		r.must(err)
		r.serve("the recovery of node "+m.String(), m)
	}

	r.startNewCluster("the second cluster")
	r.startNewCluster("the third cluster")
}

func (r *producerIDRound) startNewCluster(name string) {
	for _, m := range r.machines {
		r.must(os.RemoveAll(m.dataDir()))
	}
	r.serve(name, r.machines...)
}

// serve starts the machines, takes ids from the moment at which their nodes give out any, and stops the nodes.
func (r *producerIDRound) serve(name string, machines ...*machine) {
	r.tell("%s starts", name)
	for _, m := range machines {
		m.start()
	}
	for _, m := range machines {
		r.takeID(name, m, nil)
		r.takeID(name, m, new(name+" on node "+m.String()))
		for range r.rnd.IntN(1200) { // sometimes more than a block
			r.takeID(name, m, nil)
		}
	}
	for _, m := range machines {
		m.stopNode()
	}
	r.pass(tick)
}

// takeID asks a node for an idempotent producer's id, or every running node for a transactional one's, until it gets one.
func (r *producerIDRound) takeID(cluster string, from *machine, transactionalID *string) {
	asked := []*machine{from}
	if transactionalID != nil {
		asked = r.running()
	}

	var id int64
	got := r.await(healLimit, func() bool {
		for _, m := range asked {
			resp, err := ask[*kmsg.InitProducerIDResponse](m, kafkaPort,
				&kmsg.InitProducerIDRequest{Version: 1, TransactionalID: transactionalID, TransactionTimeoutMillis: 10_000})
			if err == nil && resp.ErrorCode == 0 {
				id = resp.ProducerID
				return true
			}
		}
		return false
	})
	if !got {
		r.fail("healing", "%s gives out no producer id\n%s", cluster, r.problems())
	}
	if earlier, used := r.givenBy[id]; used {
		r.fail("unique producers", "%s gave out the producer id %d, and %s does so again", earlier, id, cluster)
	}
	r.givenBy[id] = cluster
}
