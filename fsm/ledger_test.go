package fsm

import (
	"math"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/consumers"
	"lockstep/fsm/txnids"
)

const ledgerTerm = 3

// Numbers of package txnids that decide what a state holds, so they never change.
const (
	lastEpoch      = math.MaxInt16
	counterBits    = 48
	maxDifferences = 32
)

// ledger is a catalog with transactions on, and the topics 1 and 2 with three partitions each.
type ledger struct {
	*machine
	maxIDs      int32
	connections uint64
	unused      int64
}

func newLedger(t testing.TB) *ledger {
	l := &ledger{machine: newMachine(t, CatalogGroup), maxIDs: 100, unused: ClientProducerBase}
	l.topic("orders")
	l.topic("payments")
	l.step(Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: TransactionLevel, Seed: seedA}))
	l.step(Control(KindSwitchTransactions, txnids.SwitchTransactions{On: true}))
	return l
}

func (l *ledger) topic(name string) {
	id := l.step(Control(KindCreateTopic, CreateTopic{Name: name, Partitions: 3, Groups: 2})).Topic
	l.step(Control(KindTopicOpened, TopicOpened{Topic: id, Partitions: 3}))
}

// after applies a command, and goes on from a snapshot.
func (l *ledger) after(elapsedMs uint32, cmd Command) Result {
	l.t.Helper()
	r, err := l.ApplyInTerm(ledgerTerm, l.Index+1, EncodeEntry(elapsedMs, []Command{cmd}))
	if err != nil {
		l.t.Fatal(err)
	}
	l.Group = reload(l.t, l.Group)
	return r[0]
}

func (l *ledger) step(cmd Command) Result { l.t.Helper(); return l.after(0, cmd) }

func (l *ledger) ids() *txnids.Transactions { return l.Catalog.Transactions }

// caller is a producer on one connection.
type caller struct {
	l *ledger
	txnids.Requester
}

func (l *ledger) caller(id string) caller {
	return caller{l, txnids.Requester{ID: id, ProducerEpoch: txnids.NoProducer}}.reconnected()
}

// producer returns a caller that has its producer id.
func (l *ledger) producer(id string) caller {
	l.t.Helper()
	c := l.caller(id)
	l.is("InitProducerId of "+id, c.init(), nil)
	return c
}

func (c caller) reconnected() caller {
	c.l.connections++
	c.Connection, c.Accepted = c.l.connections, c.l.Index
	return c
}

func (c *caller) init() int16 {
	c.l.unused++
	r := c.l.step(Binary(&txnids.InitProducer{Requester: c.Requester, TimeoutMs: 60_000, Unused: c.l.unused, MaxIDs: c.l.maxIDs})).Transaction
	if r.Code == 0 {
		c.ProducerEpoch = r.ProducerEpoch
	}
	return r.Code
}

func (c caller) add(partitions ...TP) int16 {
	return c.l.step(Binary(&txnids.AddToTransaction{Requester: c.Requester, NowMs: 1_700_000_000_000, Partitions: partitions})).Transaction.Code
}

func (c caller) addGroup(group string) int16 {
	return c.l.step(Binary(&txnids.AddToTransaction{Requester: c.Requester, Groups: []string{group}})).Transaction.Code
}

func (c caller) stage(group string, tp TP, offset int64) int16 {
	r := c.l.step(Binary(&txnids.StageOffsets{Requester: c.Requester, Term: ledgerTerm, Group: group, Offsets: []consumers.OffsetToCommit{{TP: tp, Offset: offset, Metadata: "m", LeaderEpoch: 0}}})).Transaction
	return slices.Max(append(r.Codes, r.Code))
}

func (c caller) decide(commit bool) int16 {
	return c.l.step(Binary(&txnids.DecideTransaction{Requester: c.Requester, Commit: commit})).Transaction.Code
}

func (c caller) known() *txnids.TransactionalID { return c.l.ids().Named(c.ID) }

func (c caller) complete() {
	c.l.step(Control(KindCompleteTransaction, txnids.CompleteTransaction{Number: c.known().Current.Number}))
}

func (c caller) timeOut() {
	c.l.step(Control(KindAbortTransaction, txnids.AbortTransaction{Number: c.known().Current.Number, TimedOut: true}))
}

func (l *ledger) is(what string, code int16, want *kerr.Error) {
	l.t.Helper()
	if got := kerr.TypedErrorForCode(code); got != want {
		l.t.Fatalf("%s: %v, want %v", what, got, want)
	}
}

var inOrders, inPayments = TP{Topic: 1, Partition: 0}, TP{Topic: 2, Partition: 1}
