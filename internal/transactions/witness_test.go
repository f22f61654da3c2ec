package transactions_test

import (
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/sys/finding"
	"lockstep/internal/testkit/clustertest"
)

// Two brokers that hold transactions are all brokers. A witness that leads the catalog does not
// coordinate, and the next leader ends what was decided.
func TestTransactionsWithAWitness(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := &rig{Rig: clustertest.Witnessed(t, func(c *clustertest.Config) {
			if c.Transactions.StuckAfter = time.Nanosecond; c.Self != 3 {
				holdsTransactions(c)
			}
		})}
		r.topic = r.Create(r.Members[1], "orders", clustertest.Groups)
		r.Sees(r.Members[2], "transactions and the topic", func(s *clientview.Published) bool { return s.View.Transactions && s.View.Topics.Named("orders") != nil })
		c := r.producer("a", time.Hour)
		c.write(0, 1, 2)
		slow := r.LeaderOf(1)
		waiting := r.hold(slow)
		r.is("EndTxn", c.end(true), nil)
		waiting(1)
		r.LetWitnessLead()
		witness := r.Members[3]
		r.Submit(witness.Node, fsm.CatalogGroup, fsm.KindTouchGroups, consumers.TouchGroups{})
		if problems, _ := finding.Messages(witness.Cluster.Transactions.Findings()); problems != nil {
			t.Errorf("the witness coordinates: %q", problems)
		}
		r.Stop(slow.ID)
		r.Start(slow.ID)
		c.becomes("CompleteCommit")
		r.ends(2, 2, 2)
	})
}
