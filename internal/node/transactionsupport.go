package node

import (
	"context"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/broker/examine"
	"lockstep/internal/sys/watch"
)

// Back-off between probes of the broker's transaction support.
const (
	minTransactionsPause = 500 * time.Millisecond
	maxTransactionsPause = time.Minute
)

// transactionSupport is what a node knows of its broker's handling of transactions.
type transactionSupport struct {
	enabled  bool                  // transactions.enabled; set before Open
	examiner *examine.Transactions // owned by watchTransactions
	found    watch.Value[broker.TransactionSupport]
}

// examination returns the result of probing the broker, or nil if transactions are disabled. The node then reports no failure: it
// still serves partitions that have had transactions, and completes open transactions.
func (t *transactionSupport) examination() *watch.Value[broker.TransactionSupport] {
	if !t.enabled {
		return nil
	}
	return &t.found
}

// watchTransactions probes the broker's transaction support in the background: whenever the broker comes up, and when it rejects
// a transaction because of a setting or a permission. A successful probe is not repeated otherwise.
func (b *localBroker) watchTransactions(ctx context.Context) {
	if !b.transactions.enabled {
		b.transactions.found.Set(broker.TransactionsDisabled())
		return
	}
	for pause := minTransactionsPause; ; {
		changed := b.health.Changed()
		var retry <-chan time.Time
		if b.health.State().Up && b.examineTransactions(ctx) {
			retry = time.After(pause)
			pause = min(2*pause, maxTransactionsPause)
		} else {
			pause = minTransactionsPause
		}
		select {
		case <-changed:
			pause = minTransactionsPause
		case <-retry:
		case <-b.appender.Doubts():
			watch.Pause(ctx, minTransactionsPause) // the applier retries all the time
		case <-ctx.Done():
			return
		}
	}
}

// examineTransactions runs one probe, stores its result, and reports whether to retry.
func (b *localBroker) examineTransactions(ctx context.Context) (again bool) {
	found, again := b.transactions.examiner.Examine(ctx, b.profile.Get())
	before := b.transactions.found.Get()
	// An inconclusive result never replaces a failure, because the node serves transactions while support is unknown.
	if ctx.Err() != nil || found == before || !found.Examined && (found.Reason == "" || before.Examined && !before.Able) {
		return again
	}
	b.transactions.found.Set(found)
	if found.Able {
		b.log.Info("the broker can hold transactions")
	} else {
		b.log.Warn("the broker cannot hold transactions: see docs/reference/brokers.md", "reason", found.Reason)
	}
	return again
}
