package fsm

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/txnids"
)

func ledgerAt(t *testing.T, level int) *ledger {
	l := newLedger(t)
	l.step(Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: level}))
	return l
}

func TestProducerAbortsAfterItsTimeout(t *testing.T) {
	for _, epoch := range []int16{0, lastEpoch - 1} {
		l := ledgerAt(t, MajorityLevel)
		p := l.producer("a")
		p.Epoch, p.known().Epoch = epoch, epoch
		p.add(inOrders)
		p.timeOut()
		l.is("commit", p.decide(true), kerr.ProducerFenced)
		l.is("more of the transaction", p.add(TP{Topic: 2, Partition: 0}), kerr.ProducerFenced)
		for range 2 { // while it ends, and afterwards
			l.is("abort", p.decide(false), nil)
			l.is("commit after the abort", p.decide(true), kerr.InvalidTxnState)
			p.complete()
		}
		l.is("the next transaction in the same epoch", p.add(inOrders), nil)
		p.timeOut()
		p.complete()
		l.is("abort", p.decide(false), nil)
		l.is("the next epoch", p.init(), nil)
		l.is("its transaction", p.add(inOrders), nil)
	}
}

func TestAbortGivesNoOtherEpochBack(t *testing.T) {
	for name, tc := range map[string]struct {
		level int
		after func(l *ledger, p caller)
		want  *kerr.Error
	}{
		"below the level":        {MajorityLevel - 1, func(*ledger, caller) {}, kerr.ProducerFenced},
		"a successor that waits": {MajorityLevel, func(l *ledger, _ caller) { next := l.caller("a"); next.init() }, kerr.ProducerFenced},
		"a successor":            {MajorityLevel, func(l *ledger, p caller) { p.complete(); l.producer("a") }, kerr.ProducerFenced},
		"it has the next epoch":  {MajorityLevel, func(_ *ledger, p caller) { p.complete(); p.init() }, kerr.ProducerFenced},
		"an operator's abort": {MajorityLevel, func(l *ledger, p caller) {
			p.complete()
			p.decide(false)
			p.add(inOrders)
			l.step(Control(KindAbortTransaction, txnids.AbortTransaction{Number: p.known().Current.Number}))
		}, kerr.ProducerFenced},
		// The producer believes in a transaction. With its epoch it would commit the rest of that.
		"a connection that it has left": {MajorityLevel, func(_ *ledger, p caller) {
			p = p.reconnected()
			p.complete()
			p.decide(false)
			p.add(inOrders)
			p.timeOut()
		}, kerr.NotCoordinator},
	} {
		l := ledgerAt(t, tc.level)
		p := l.producer("a")
		p.add(inOrders)
		p.timeOut()
		tc.after(l, p)
		l.is(name, p.decide(false), tc.want)
		l.is(name+", then more", p.reconnected().add(inOrders), kerr.ProducerFenced)
	}
}

func TestTopicThatIsCreatedAgainJoinsTheTransaction(t *testing.T) {
	for level, want := range map[int]*kerr.Error{MajorityLevel - 1: kerr.InvalidTxnState, MajorityLevel: nil} {
		l := ledgerAt(t, level)
		p := l.producer("a")
		unasked := p
		unasked.Connection = txnids.Unasked
		again := func(topic uint64, name string) {
			l.step(Control(KindDeleteTopic, DeleteTopic{Topic: topic}))
			l.step(Control(KindTopicClosed, TopicClosed{Topic: topic}))
			l.topic(name)
		}
		p.add(TP{Topic: 2, Partition: 1})
		again(1, "orders") // topic 3
		l.is("while its topic exists", unasked.add(TP{Topic: 3, Partition: 1}), kerr.InvalidTxnState)
		again(2, "payments") // topic 4
		l.topic("new")
		l.is("a topic with a new name", unasked.add(TP{Topic: 5, Partition: 1}), kerr.InvalidTxnState)
		l.is("another partition", unasked.add(TP{Topic: 4, Partition: 0}), kerr.InvalidTxnState)
		l.is("the partition that it has added by name", unasked.add(TP{Topic: 4, Partition: 1}), want)
		p.decide(true)
		p.complete()
		l.is("after the transaction", unasked.add(TP{Topic: 4, Partition: 1}), kerr.InvalidTxnState)
	}
}
