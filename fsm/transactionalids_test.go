package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
)

func TestLifeOfATransaction(t *testing.T) {
	l := newLedger(t)
	version := l.Catalog.Version
	l.is("an unknown id", l.caller("a").add(inOrders), kerr.InvalidProducerIDMapping)
	p := l.producer("a")
	if p.Epoch != 0 || p.Producer != l.unused {
		t.Fatalf("a new producer is %+v", p.ProducerEpoch)
	}
	l.is("an end without a transaction", p.decide(false), kerr.InvalidTxnState)
	l.is("an unknown partition", p.add(inOrders, TP{Topic: 1, Partition: 3}), kerr.UnknownTopicOrPartition)
	l.is("add", p.add(inPayments, inOrders), nil)
	l.is("add again", p.add(inOrders), nil)
	first := p.known().Current
	if got := p.known().Partitions; !slices.Equal(got, []TP{inOrders, inPayments}) || first.Writer != partlog.NewWriter(uint64(seedA)+1) {
		t.Fatalf("partitions %v of %+v", got, first)
	}
	verify := func(p txnids.ProducerEpoch, tp TP) int16 { _, code := l.ids().Verify("a", p, tp); return code }
	l.is("a batch", verify(p.ProducerEpoch, inOrders), nil)
	l.is("a batch for another partition", verify(p.ProducerEpoch, TP{Topic: 1, Partition: 1}), kerr.InvalidTxnState)
	l.is("a batch of another epoch", verify(txnids.ProducerEpoch{Producer: p.Producer, Epoch: 1}, inOrders), kerr.InvalidProducerEpoch)
	l.is("a batch of another producer", verify(txnids.ProducerEpoch{Producer: p.Producer + 1, Epoch: 0}, inOrders), kerr.InvalidProducerIDMapping)

	l.is("commit", p.decide(true), nil)
	l.is("a batch after the decision", verify(p.ProducerEpoch, inOrders), kerr.InvalidTxnState)
	l.is("add while it ends", p.add(inOrders), kerr.ConcurrentTransactions)
	p.timeOut()
	for range 2 { // while it ends, and afterwards
		l.is("commit again", p.decide(true), nil)
		l.is("abort after the commit", p.decide(false), kerr.InvalidTxnState)
		p.complete()
	}
	l.is("the next one", p.add(inOrders), nil)
	if next := p.known(); next.Current != (partlog.Transaction{Number: 2, Producer: first.Producer, Turn: 1}) || len(next.Partitions) != 1 {
		t.Errorf("%+v follows %+v", next, first)
	}
	for _, late := range []Command{Control(KindAbortTransaction, txnids.AbortTransaction{Number: 1}), Control(KindCompleteTransaction, txnids.CompleteTransaction{Number: 1}),
		Control(KindCompleteTransaction, txnids.CompleteTransaction{Number: 2})} {
		l.step(late)
		if p.known().State != txnids.TransactionOpen {
			t.Fatalf("%s ends an open transaction 2", late.Body)
		}
	}
	if l.Catalog.Version != version {
		t.Error("transactions change the catalog's version")
	}
}

func TestPartitionThatIsNotOpenJoinsNoTransaction(t *testing.T) {
	l := newLedger(t)
	l.step(Control(KindCreatePartitions, CreatePartitions{Topic: 1, Total: 4, Groups: 2}))
	l.is("add", l.producer("a").add(TP{Topic: 1, Partition: 3}), kerr.UnknownTopicOrPartition)
}

func TestSuccessorFences(t *testing.T) {
	l := newLedger(t)
	old := l.producer("a")
	old.add(inOrders)
	next := l.caller("a")
	l.is("beside an open transaction", next.init(), kerr.ConcurrentTransactions)
	l.is("while it is aborted", next.init(), kerr.ConcurrentTransactions)
	l.is("the old one commits", old.decide(true), kerr.ProducerFenced)
	old.complete()
	if old.known().Outcome != partlog.Abort {
		t.Fatalf("%+v", old.known())
	}
	l.is("the old one asks for an epoch", old.init(), kerr.ProducerFenced)
	l.is("after the end", next.init(), nil)
	if next.ProducerEpoch != (txnids.ProducerEpoch{Producer: old.Producer, Epoch: 2}) {
		t.Errorf("%+v follows %+v", next.ProducerEpoch, old.ProducerEpoch)
	}
	l.is("the old one adds", old.add(inOrders), kerr.ProducerFenced)
	l.is("the new one has no transaction", next.decide(false), kerr.InvalidTxnState)
}

// KIP-360: a producer asks for its next epoch, and may repeat that.
func TestProducerAsksForItsNextEpoch(t *testing.T) {
	for name, before := range map[string]func(caller){
		"idle":      func(caller) {},
		"timed out": func(p caller) { p.add(inOrders); p.timeOut(); p.complete() },
		"open":      func(p caller) { p.add(inOrders); p.init(); p.complete() },
	} {
		for _, epoch := range []int16{0, lastEpoch - 2, lastEpoch - 1} {
			l := newLedger(t)
			p := l.producer("a")
			p.Epoch, p.known().Epoch = epoch, epoch
			before(p)
			first, again, late := p, p, p
			what := fmt.Sprint(name, " in epoch ", epoch)
			l.is(what, first.init(), nil)
			l.is(what+", again", again.init(), nil)
			want := txnids.ProducerEpoch{Producer: p.Producer, Epoch: epoch + 1}
			if epoch == lastEpoch-1 {
				want = txnids.ProducerEpoch{Producer: l.unused - 1, Epoch: 0}
			}
			if first.ProducerEpoch != want || again.ProducerEpoch != want {
				t.Errorf("%s: %+v, then %+v, want %+v", what, first.ProducerEpoch, again.ProducerEpoch, want)
			}
			l.is(what+", its transaction", first.add(inOrders), nil)
			late.init()
			if first.known().State != txnids.TransactionOpen {
				t.Errorf("%s: a late repeat aborts the next transaction", what)
			}
			first.decide(true)
			first.complete()
			l.producer("a")
			l.is(what+", after a successor", p.init(), kerr.ProducerFenced)
		}
	}
}

func TestLastEpochBeginsNothing(t *testing.T) {
	l := newLedger(t)
	p := l.producer("a")
	p.Epoch, p.known().Epoch = lastEpoch-1, lastEpoch-1
	p.add(inOrders)
	p.timeOut()
	p.complete()
	p.Epoch++
	l.is("a guessed epoch", p.add(inOrders), kerr.ProducerFenced)
}

// KAFKA-17754: the client repeats its EndTxn on a new connection, and the first one arrives later.
func TestLateEndTxnDoesNotCount(t *testing.T) {
	l := newLedger(t)
	left := l.producer("a")
	left.add(inOrders)
	p := left.reconnected()
	l.is("the repeat", p.decide(true), nil)
	p.complete()
	l.is("the next transaction", p.addGroup("g"), nil)
	l.is("the late commit", left.decide(true), kerr.NotCoordinator)
	l.is("a late add", left.add(inPayments), kerr.NotCoordinator)
	if now := p.known(); now.State != txnids.TransactionOpen || len(now.Partitions) != 0 {
		t.Fatalf("%+v", now)
	}
	// Offsets come on a connection of their own, which may be the older one.
	l.is("offsets", left.stage("g", inOrders, 1), nil)
	l.is("offsets on a new connection", left.reconnected().stage("g", inOrders, 2), nil)
	l.is("late offsets", left.stage("g", inOrders, 1), kerr.NotCoordinator)
	l.is("the abort", p.decide(false), nil)
}

// Flink commits after a restart with a stored producer id and epoch, and may repeat that much later.
func TestResumedCommit(t *testing.T) {
	l := newLedger(t)
	p := l.producer("sink-0-7")
	p.add(inOrders)
	l.is("resumed", p.reconnected().decide(true), nil)
	p.complete()
	for range 5 { // each use puts off forgetting
		l.after(MaxElapsedMs, Control(KindForgetTransactionalIDs, txnids.ForgetTransactionalIDs{IdleMs: MaxElapsedMs + 1}))
		l.is("repeated", p.reconnected().decide(true), nil)
	}
}

func TestEndedBelowAndTurns(t *testing.T) {
	l := newLedger(t)
	a, b := l.producer("a"), l.producer("b")
	completedBelow := func(want uint64) {
		t.Helper()
		if got := l.CompletedBelow(); got != want {
			t.Fatalf("EndedBelow is %d, want %d", got, want)
		}
	}
	completedBelow(1)
	a.add(inOrders)
	b.add(inOrders)
	b.decide(true)
	b.complete()
	a.decide(false)
	completedBelow(1)
	a.complete()
	completedBelow(3)
	a.known().Current.Turn = partlog.Turns - 2
	for _, want := range []partlog.Writer{{Producer: a.known().Current.Producer, Turn: partlog.Turns - 1}, partlog.NewWriter(uint64(seedA) + 4)} {
		a.add(inOrders)
		if a.known().Current.Writer != want {
			t.Errorf("%+v, want %+v", a.known().Current, want)
		}
		a.decide(true)
		a.complete()
	}
}

func TestTransactionalIDsAreForgotten(t *testing.T) {
	l := newLedger(t)
	l.maxIDs = 3
	has := func(want string) {
		t.Helper()
		var names []string
		for id := range l.ids().All() {
			names = append(names, id.Name[:1])
		}
		slices.Sort(names)
		if strings.Join(names, "") != want {
			t.Fatalf("the ids are %v, want %s", names, want)
		}
	}
	a, b, _ := l.producer("a"), l.producer("b"), l.producer("c")
	a.add(inOrders)
	b.init()
	d := l.producer("d")
	has("abd")
	b.add(inOrders)
	b.decide(true)
	d.add(inOrders)
	e := l.caller("e")
	l.is("all have a transaction", e.init(), kerr.CoordinatorLoadInProgress)
	b.complete()
	forget := Control(KindForgetTransactionalIDs, txnids.ForgetTransactionalIDs{IdleMs: 1000})
	l.after(999, forget)
	has("abd")
	l.after(1, forget)
	has("ad")
	l.is("a forgotten id", b.decide(true), kerr.InvalidProducerIDMapping)

	l.maxIDs = 10
	l.producer(strings.Repeat("x", txnids.MaxTransactionalID))
	l.producer(strings.Repeat("y", txnids.MaxTransactionalID))
	has("ady")
}

func TestSwitchOfTransactions(t *testing.T) {
	l := newLedger(t)
	open, idle, late := l.producer("a"), l.producer("b"), l.caller("c")
	open.add(inOrders)
	l.step(Control(KindSwitchTransactions, txnids.SwitchTransactions{WhyOff: "broker"}))
	if l.Catalog.Version != l.Index {
		t.Error("views do not notice")
	}
	l.is("a new producer", late.init(), kerr.CoordinatorNotAvailable)
	l.is("a new transaction", idle.add(inOrders), kerr.InvalidTxnState)
	l.is("a known id's next epoch", idle.init(), nil)
	l.is("an open one grows", open.add(inPayments), nil)
	l.is("and ends", open.decide(true), nil)

	m := generationsMachine(t)
	if r := m.in(3, Control(KindSwitchTransactions, txnids.SwitchTransactions{On: true})); r.Verdict != Rejected || m.Catalog.Transactions.On {
		t.Errorf("below the level: %+v", r)
	}
}

// The feeder's state machine may begin with a leader's snapshot, and must not keep what that had.
func TestFeederKeepsNoTransactionalIDs(t *testing.T) {
	l := newLedger(t)
	l.producer("a").add(inOrders)
	l.applyOne(Binary(&txnids.InitProducer{ID: "b", TimeoutMs: 1, Unused: 1, MaxIDs: 10}))
	if ids, unended := l.ids().Count(); ids+unended != 0 {
		t.Errorf("%d ids, %d transactions", ids, unended)
	}
}

func TestRecoveryFencesTransactionalProducers(t *testing.T) {
	l := newLedger(t)
	open, decided, idle := l.producer("open"), l.producer("decided"), l.producer("idle")
	idle.add(inOrders)
	idle.decide(true)
	idle.complete()
	before := idle.known().Current
	open.add(inOrders)
	decided.add(inOrders)
	decided.decide(true)
	l.step(Control(KindRecover, Recover{Number: 2}))
	if a, b := open.known(), decided.known(); a.State != txnids.TransactionPrepared || a.Outcome != partlog.Abort || b.Outcome != partlog.Commit {
		t.Fatalf("%+v\n%+v", a, b)
	}
	l.is("a commit of a transaction that the catalog has lost", idle.decide(true), kerr.ProducerFenced)
	l.is("before every group has EndedBelow", idle.init(), kerr.CoordinatorLoadInProgress)
	open.complete()
	decided.complete()
	if completedBelow := l.CompletedBelow(); completedBelow != 2<<counterBits+1 {
		t.Errorf("EndedBelow is %#x", completedBelow)
	}
	l.step(Control(KindFinishRecovery, txnids.FinishRecovery{Recovery: 1}))
	l.is("after an earlier recovery's EndedBelow", idle.init(), kerr.CoordinatorLoadInProgress)
	l.step(Control(KindFinishRecovery, txnids.FinishRecovery{Recovery: 2, Differences: make([]string, 99)}))
	for _, p := range []caller{idle, open} {
		old := p.Producer
		l.is("afterwards", p.init(), nil)
		if p.Producer == old {
			t.Errorf("%s keeps its producer id, whose epochs the catalog may have lost", p.ID)
		}
		p.add(inOrders)
		if p.known().Current.Number>>counterBits != 2 || p.known().Current.Producer == before.Producer || p.known().Current.Turn != 0 {
			t.Errorf("%+v follows %+v", p.known().Current, before)
		}
	}
	if n := len(l.ids().Differences); n != maxDifferences {
		t.Errorf("%d differences", n)
	}
	l.after(5, Control(KindForgetTransactionalIDs, txnids.ForgetTransactionalIDs{IdleMs: 5}))
	if l.ids().Differences != nil {
		t.Error("differences stay for ever")
	}
}
