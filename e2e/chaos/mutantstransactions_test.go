//go:build e2e

package chaos

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// markerTwice: a follower loses the connection that has a marker, and sends the marker again. Then its
// broker gets the first one.
var markerTwice = mutantCase{name: "marker-twice", relayed: true, prepare: (*mutantRun).prepareTransactions, run: func(m *mutantRun) {
	f := m.c.Others(m.leader().ID)[0]
	taken := m.brokers[f.Broker].hold(kmsg.WriteTxnMarkers, false)
	m.transact(commits)
	ctx, cancel := context.WithTimeout(m.ctx, 5*time.Second)
	defer cancel()
	select {
	case <-taken:
	case <-ctx.Done():
		m.t.Fatalf("node %d sends no marker to its broker", f.ID)
	}
	harness.WaitFor(m.t, "the transaction to end", 5*time.Second, m.tx.allEnded)
	harness.WaitFor(m.t, "the ends of the logs", 5*time.Second, m.tx.noteEnds)
	r := m.tx.reader(f, "repeated", true)
	if err := r.readAll(ctx); err != nil {
		m.t.Fatalf("node %d does not send the marker again: %v", f.ID, err)
	}
	r.cover(false)
	if len(m.brokers[f.Broker].deliver()) == 0 {
		m.t.Fatal("the broker does not answer the late marker")
	}
}}

// noRuleOfConnections: a commit is repeated over a new connection. The first one arrives in the middle
// of the next transaction, which is aborted.
var noRuleOfConnections = mutantCase{name: "no-rule-of-connections", prepare: (*mutantRun).prepareTransactions, run: func(m *mutantRun) {
	m.transact(plan{commit: true, delayEnd: true}, aborts)
}}

func (m *mutantRun) prepareTransactions() { m.tx = newTransactions(m.l) }

// transact has one producer follow some plans.
func (m *mutantRun) transact(plans ...plan) {
	w := &writer{x: m.tx, id: "directed", timeout: abandonedTimeout * 2}
	defer w.relay.close()
	defer w.drop()
	ctx, cancel := context.WithTimeout(m.ctx, 4*time.Second)
	defer cancel()
	for _, p := range plans {
		if err := w.transact(ctx, p); err != nil {
			m.t.Logf("the schedule goes on: %v", err)
			w.drop()
		}
	}
}
