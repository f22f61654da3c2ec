//go:build synctests

package slips

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"lockstep/internal/adopt/decisions"
	"lockstep/internal/broker"
	"lockstep/internal/testkit/simnet"
	"lockstep/internal/testkit/testdir"
	"lockstep/internal/testkit/wiretest"
)

// In these tests a new cluster begins on the brokers of an earlier one. The first node, whose broker has the lowest id, has missed
// the last commits of the exactly-once workers.

// sweepsWithin is long enough for a new node to delete all rows that it takes for finished.
const sweepsWithin = 100 * time.Second

func afterLosingAllNodes(t *testing.T, work, test func(r *aloneRound)) {
	dir, artifacts := testdir.InMemory(t), t.ArtifactDir()
	synctest.Test(t, func(t *testing.T) {
		r := newAloneRound(t, 1, dir)
		defer r.close(artifacts)
		defer func() { r.apps.stop() }() // the new cluster has others
		r.survivor = r.machines[0]
		r.startWithOrders()
		r.rewind()
		work(r)

		for _, m := range r.machines {
			m.stopNode()
		}
		r.apps.stop()
		r.setLag(nil)
		test(r)
	})
}

// commitWithoutFirstNode leaves each worker's second transaction open on the first broker, without its decision. That broker has
// nothing of the first worker's third transaction.
func (r *aloneRound) commitWithoutFirstNode() {
	ctx := r.apps.writing
	clients := make(map[string]*kgo.Client)
	begin := func(name string) {
		r.must(clients[name].BeginTransaction())
		r.must(fillTransaction(ctx, clients[name], name, r.acked[name]+1))
	}
	commit := func(name string) {
		r.must(clients[name].EndTransaction(ctx, kgo.TryCommit))
		r.acked[name]++
	}

	for _, name := range workers {
		clients[name], _ = r.apps.newClient(ctx, kgo.TransactionalID(name), kgo.TransactionTimeout(time.Minute), wiretest.EitherProtocol(name))
		begin(name)
		commit(name)
		begin(name)
	}
	r.pass(time.Second)
	r.survivor.stopNode()
	r.pass(5 * time.Second)
	for _, client := range clients { // franz-go gives up an EndTxn if its coordinator refuses the connection
		client.ForceMetadataRefresh()
	}
	r.pass(time.Second)

	for _, name := range workers {
		commit(name)
	}
	begin(workers[0])
	commit(workers[0])
	r.pass(15 * time.Second) // in which the other brokers' coordinators get the offsets
}

// The new cluster writes to the brokers' tables, and sweeps them, between the two adoptions.
func TestRecoverNewClusterTakesTheNewestOffsets(t *testing.T) {
	afterLosingAllNodes(t, (*aloneRound).commitWithoutFirstNode, func(r *aloneRound) {
		r.beginNewCluster(r.machines...)
		partial := r.mustAdopt(invoices, "&from=3&discard=1")
		r.commitInNewCluster()
		r.pass(sweepsWithin)
		r.mustAdopt(orders, "&from=1")
		r.checkAdopted(r.machines[2], partial)
	})
}

func TestRecoverNewClusterFinishesAndNamesTheCommitsOfOtherBrokers(t *testing.T) {
	afterLosingAllNodes(t, (*aloneRound).commitWithoutFirstNode, func(r *aloneRound) {
		r.beginNewCluster(r.machines...)
		r.mustAdopt(orders, "")
		r.checkAdopted(r.survivor, r.mustAdopt(invoices, "&from=1&discard=2&discard=3"))

		seen := r.committedInvoices()
		for _, name := range workers {
			if has := seen[name+" 2"]; len(has) != invoicesPartitions {
				r.fail("whole transactions", "the second transaction of %s is committed in the partitions %v", name, has)
			}
		}
	})
}

func TestRecoverNewClusterWaitsForEveryBroker(t *testing.T) {
	afterLosingAllNodes(t, (*aloneRound).commitWithoutFirstNode, func(r *aloneRound) {
		r.beginNewCluster(r.machines...)
		before := r.openInvoices()
		r.machines[2].stopBroker()
		r.pass(15 * time.Second)

		for _, topic := range []string{orders, invoices} {
			if said := r.adopt(topic, "&from=1&discard=2"); !strings.Contains(said, "all must respond (node 3 could not be queried") {
				r.fail("whole transactions", "%s is adopted without the decisions of node 3: %s", topic, said)
			}
		}
		if after := r.openInvoices(); len(before) == 0 || !slices.Equal(after, before) {
			r.fail("whole transactions", "the open transactions were %v, and are now %v", before, after)
		}
	})
}

// The other machines are new, so their brokers have neither the topics nor any decisions.
func TestRecoverNewClusterBesideEmptyBrokers(t *testing.T) {
	afterLosingAllNodes(t, func(r *aloneRound) {
		for _, name := range workers {
			r.work(r.apps.writing, name, 1)
		}
		r.pass(time.Second)
	}, func(r *aloneRound) {
		for _, m := range r.machines[1:] {
			m.stopBroker()
			m.disk = m.newDisk()
			m.startBroker()
		}
		r.beginNewCluster(r.machines...)
		r.mustAdopt(orders, "")
		r.checkAdopted(r.survivor, r.mustAdopt(invoices, ""))
	})
}

// The only broker that is left has the decisions, and lacks the records of one Raft group.
func TestRecoverNewClusterNamesPartialTransactions(t *testing.T) {
	afterLosingAllNodes(t, func(r *aloneRound) {
		r.cutSurvivorFrom(1)
		for _, name := range workers {
			r.work(r.apps.writing, name, 1)
		}
		r.pass(time.Second)
	}, func(r *aloneRound) {
		r.plan.sets = append(r.plan.sets, "raft.peers=1="+simnet.Address(1))
		r.beginNewCluster(r.survivor)
		r.mustAdopt(orders, "")
		r.checkAdopted(r.survivor, r.mustAdopt(invoices, ""))
	})
}

func (r *aloneRound) brokerOf(m *machine) *broker.Admin {
	return broker.NewAdmin(broker.Config{BootstrapServer: m.address(brokerPort), Network: m.host, Logger: r.log})
}

func (r *aloneRound) openInvoices() []broker.Producer {
	b := r.brokerOf(r.survivor)
	defer b.Close()
	open, err := b.OpenProducers(r.t.Context(), invoices, invoicesPartitions)
	r.must(err)
	return open
}

func (r *aloneRound) beginNewCluster(machines ...*machine) {
	r.tell("a new cluster begins on the brokers %v", machines)
	r.plan.sets = append(r.plan.sets, "topics.adopt=ask")
	for _, m := range machines {
		r.must(os.RemoveAll(m.dataDir()))
		r.must(os.Mkdir(m.dataDir(), 0o700))
		r.must(os.WriteFile(m.dataDir()+"/new-cluster", nil, 0o600))
		m.startNode()
	}
	r.apps = newApplications(r.round)
	r.pass(15 * time.Second)
}

// commitInNewCluster makes every node write the new cluster's clock into its broker's table.
func (r *aloneRound) commitInNewCluster() {
	client, closeClient := r.apps.newClient(r.apps.writing, kgo.TransactionalID("new"))
	defer closeClient()
	r.must(client.BeginTransaction())
	r.must(client.ProduceSync(r.apps.writing, &kgo.Record{Topic: invoices}).FirstErr())
	r.must(client.EndTransaction(r.apps.writing, kgo.TryCommit))
}

// adopt returns the last line of the response, which follows the keep-alives.
func (r *aloneRound) adopt(topic, options string) string {
	said := strings.TrimSpace(string(r.machines[0].admin(http.MethodPost, fmt.Sprint("/adopt?abort_open=true&topic=", topic, options))))
	return said[strings.LastIndex(said, "\n")+1:]
}

// mustAdopt returns the transactions that the adoption names.
func (r *aloneRound) mustAdopt(topic, options string) (partial []decisions.Partial) {
	said := r.adopt(topic, options)
	r.tell("the operator adopts %s: %s", topic, said)
	var response struct {
		Result struct {
			TopicID uint64 `json:"topic_id"`
			Partial []struct {
				ID                 string `json:"transactional_id"`
				Partitions, Groups []string
			} `json:"partial_transactions"`
		}
	}
	if err := json.Unmarshal([]byte(said), &response); err != nil || response.Result.TopicID == 0 {
		r.fail("healing", "%s is not adopted: %s", topic, said)
	}
	for _, p := range response.Result.Partial {
		partial = append(partial, decisions.Partial(p))
	}
	return partial
}

// checkAdopted reads the broker whose invoices were adopted, when it has the new cluster's offsets.
func (r *aloneRound) checkAdopted(source *machine, partial []decisions.Partial) {
	r.pass(30 * time.Second)
	r.survivor = source
	r.admin = r.brokerOf(source)
	defer r.admin.Close()
	r.checkTransactions(partial)
}
