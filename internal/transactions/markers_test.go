package transactions_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/cluster/status"
	"lockstep/internal/replica/apply"
	"lockstep/internal/testkit/clustertest"
)

// While a broker does not take a marker, the coordinator asks again and again. That must fill neither the
// log nor the applier's list of waiters.
func TestEndIsProposedOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, func(c *clustertest.Config) { c.Transactions.StuckAfter = time.Millisecond })
		c := r.producer("tx", time.Hour)
		c.write(1)
		m := r.leader(1)
		leading, waiting := m.Node.Group(1).Leading.Get(), r.hold(m)
		r.is("commit", c.end(true), nil)
		waiters := func() (all []func(error)) {
			m.Applier.Edit(func() { all, m.Applier.Waiters = m.Applier.Waiters, nil })
			return all
		}
		for range 3 {
			waiting(1)
			for _, fail := range waiters() {
				fail(apply.ErrQuarantined)
			}
		}
		r.Reports(r.leader(fsm.CatalogGroup), "a question that had no answer", func(s status.Cluster) bool { return mentions(s, "not written yet", "deadline") })
		left := waiters()
		m.Applier.Release(nil)
		for _, written := range left {
			written(nil)
		}
		c.becomes("CompleteCommit")

		log, ends := m.Node.Group(1).Log(), 0
		for i := uint64(1); i <= log.Applied().Get(); i++ {
			data, err := log.Entry(i)
			if err != nil {
				t.Fatal(err)
			}
			if _, cmds, _ := fsm.DecodeEntry(data); slices.ContainsFunc(cmds, func(c fsm.Command) bool { return c.Kind == fsm.KindEndTransaction }) {
				ends++
			}
		}
		if now := m.Node.Group(1).Leading.Get(); ends != 1 || len(left) != 1 {
			t.Errorf("%d ends in the log and %d waiters; the leadership was %v, and is %v", ends, len(left), leading, now)
		}
	})
}

func mentions(s status.Cluster, words ...string) bool {
	return slices.ContainsFunc(words, func(w string) bool { return strings.Contains(strings.Join(s.Problems(), "\n"), w) })
}

// The producer has added the partition by its name.
func TestTopicIsCreatedAgainInATransaction(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := start(t, clustertest.Running, nil)
		r.LevelIs(r.leader(fsm.CatalogGroup), fsm.FeatureLevel)
		c := r.producer("tx", time.Hour)
		r.is("AddPartitionsToTxn", c.add(1), nil)
		old := r.topic.ID
		r.Submit(c.at.Node, fsm.CatalogGroup, fsm.KindDeleteTopic, fsm.DeleteTopic{Topic: old})
		r.Holds(c.at, fsm.CatalogGroup, "the end of the deletion", func(g *fsm.Group) bool { return g.Catalog.Topics[old] == nil })
		r.topic = r.Create(c.at, "orders", clustertest.Groups)
		var group uint32
		c.at.Node.Catalog().Read(func(g *fsm.Group) { group = g.Catalog.Topics[r.topic.ID].Groups[1] })
		var code int16
		r.Until("an answer to the batch", func() bool {
			code = c.sendTo(r.leader(group), 1, clustertest.Wait)
			return code == 0 || !kerr.TypedErrorForCode(code).Retriable
		})
		r.is("Produce", code, nil)
		r.is("commit", c.end(true), nil)
		r.Holds(r.leader(group), group, "the record and its marker", func(g *fsm.Group) bool {
			p := g.Partitions[r.at(1)]
			return p.StableOffset() == 2 && p.LastBatch.Outcome == partlog.Commit
		})
	})
}
