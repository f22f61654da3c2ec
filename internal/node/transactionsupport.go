package node

import (
	"context"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/broker/examine"
	"lockstep/internal/sys/watch"
)

// Pauses between two examinations of a broker that stays up.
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

// examination returns its result, nil if there is none. With transactions disabled no failure is reported: the
// node still serves partitions that have had transactions, and ends those that are open.
func (t *transactionSupport) examination() *watch.Value[broker.TransactionSupport] {
	if !t.enabled {
		return nil
	}
	return &t.found
}

// watchTransactions examines the broker whenever it comes up, and when it rejects a transaction because of a
// setting or a permission. Nothing waits for that, and a broker that has passed is left alone.
func (b *localBroker) watchTransactions(ctx context.Context) {
	if !b.transactions.enabled {
		b.transactions.found.Set(broker.TransactionsDisabled())
		return
	}
	for pause := minTransactionsPause; ; {
		changed := b.health.Changed()
		var retry <-chan time.Time
		if b.health.State().Up && b.examineTransactions(ctx) {
			retry, pause = time.After(pause), min(2*pause, maxTransactionsPause)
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

// examineTransactions notes the result of one examination, and reports whether another must follow.
func (b *localBroker) examineTransactions(ctx context.Context) (again bool) {
	found, again := b.transactions.examiner.Examine(ctx, b.profile.Get())
	before := b.transactions.found.Get()
	// A failure stays until the broker passes: unknown would let the node serve transactions.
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
