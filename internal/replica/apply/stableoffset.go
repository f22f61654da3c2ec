package apply

import (
	"context"
	"fmt"

	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/advice"
)

// adviceTxnUnsupported replaces the usual advice to restart the broker, because serial mode outlasts a restart.
const adviceTxnUnsupported = "fix or replace that broker, as docs/reference/brokers.md says. If it is in serial mode and the cause is gone, " +
	"delete the topic lockstep-scratch on it, and restart its node"

// stableFinding is a broker's last stable offset that differs from the committed one at the same log end offset.
type stableFinding struct{ end, stable int64 }

// compareStable compares the broker's last stable offset with the state machine's, once, before anything is sent. A broker that
// ended a transaction by itself, or missed its marker, has the right batches and still shows consumers the wrong records. A late
// append may land between the reads of the two offsets, and a broker does not move them atomically. So a difference counts only
// if it is seen again after a reconnect.
func (conn *connection) compareStable(ctx context.Context) error {
	p := conn.p
	l := conn.p.l
	if conn.stableCompared {
		return nil
	}
	conn.stableCompared = true
	s := l.view()
	hidden := max(conn.start, l.start.get().want, l.copied.flatEnd.Load())
	want := conn.committedStable(&s.progress.prevBatch)
	before := p.wrongStable
	if !s.history.transactions || !want.Known {
		return nil
	}
	got, err := l.a.cfg.Broker.StableOffset(ctx, l.name, l.tp.Partition)
	if err != nil {
		return err
	}
	if repair.StableFits(got, want.Offset, hidden) {
		p.wrongStable = nil
		return nil
	}
	p.wrongStable = &stableFinding{conn.end, got}
	why := fmt.Sprintf("the broker's last stable offset is %d at log end offset %d, but the committed one is %d", got, conn.end, want.Offset)
	if before == nil || *before != *p.wrongStable {
		return fmt.Errorf("%s: %w", why, errReconnect)
	}
	return repair.CauseDivergent.Errorf("%s: its open transactions are not those of the committed log", why)
}

// committedStable returns the state machine's stable offset at the broker's log end.
func (conn *connection) committedStable(previous *backlog.Item) backlog.StableAfter {
	for _, it := range []*backlog.Item{conn.p.last, previous} {
		if it != nil && it.End() == conn.end && it.Stable.Known {
			return it.Stable
		}
	}
	return backlog.StableAfter{}
}

// whyTxnUnsupported returns why the broker must not host the partition, or "". A broker that failed the transaction self-test
// (package examine) could write a marker twice, or show aborted records. examined is closed when the result may have changed. It
// is nil for a partition without transactions.
func (l *lane) whyTxnUnsupported(s *laneState) (why string, examined <-chan struct{}) {
	if !s.history.transactions || l.a.cfg.Transactions == nil {
		return "", nil
	}
	found, examined := l.a.cfg.Transactions.Changed()
	if found.Examined && !found.Able {
		why = "the partition has had transactions, and this node's broker cannot hold them: " + advice.Defuse(found.Reason) + advice.Next + adviceTxnUnsupported
	}
	return why, examined
}

func (l *lane) txnUnsupported(s *laneState) bool {
	why, _ := l.whyTxnUnsupported(s)
	return why != ""
}

// awaitTransactionSupport is the step of fill that appends nothing for as long as the broker must not host the partition.
func (conn *connection) awaitTransactionSupport(ctx context.Context) error {
	p := conn.p
	l := p.l
	for {
		if err := conn.checkLog(ctx); err != nil {
			return err
		}
		why, examined := l.whyTxnUnsupported(l.view())
		if why == "" {
			p.lacksTransactions = false
			return nil
		}

		if err := p.deleteRecords(ctx); err != nil {
			return err
		}
		if !p.lacksTransactions {
			p.lacksTransactions = true
			l.a.log.Error("this node does not serve a partition with transactions", "topic", l.name, "partition", l.tp.Partition, "reason", why)
		}
		l.enter(filling{}, laneCondition{state: replicastate.Connecting, reason: why})
		if err := conn.wait(ctx, examined); err != nil {
			return err
		}
	}
}
