//go:build e2e

package chaos

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/e2e/harness"
)

// The events that make a node pass the points of transactions.
const whenEnding, whenMarkerInDoubt = "ending", "marker-in-doubt"

// startTransactions has some under way at every kill.
func (k *pointKills) startTransactions() {
	k.tx = newTransactions(k.l)
	k.tx.produce("txn-0", 100*time.Millisecond, commits, commits, aborts)
	k.tx.produce("txn-1", 300*time.Millisecond, everyPlan...)
	k.tx.copy("copier", true)
}

// loseMarker cuts a node's connection to its broker when it has a marker. The broker gets that
// marker when the node has started again.
func (k *pointKills) loseMarker(n *harness.Node) (undo func()) {
	r := k.brokers[n.Broker]
	r.hold(kmsg.WriteTxnMarkers, false)
	return func() {
		r.pass()
		if !n.Running() {
			n.StartProxy(k.t)
		}
		k.c.WaitHealthy()
		if len(r.deliver()) == 0 {
			k.t.Errorf("the broker of node %d has not answered a late marker", n.ID)
		}
	}
}

// settleTransactions returns when every producer commits again.
func (k *pointKills) settleTransactions(ctx context.Context, r killRound) {
	k.t.Helper()
	if r.When != whenEnding && r.When != whenMarkerInDoubt {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, harness.SettleWithin)
	defer cancel()
	if err := k.tx.awaitCommits(ctx, 1); err != nil {
		k.t.Errorf("%s: %v", r, err)
	}
}
