package fsm

import (
	"cmp"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
)

func TestAdoptedProducerMayRepeatItsBatches(t *testing.T) {
	m := newMachine(t, 1)
	logs := make([]AdoptedPartition, testTP.Partition+1)
	logs[testTP.Partition].End = 100
	m.applyOne(Control(KindOpenAdopted, Open{CatalogIndex: 1, Topic: testTP.Topic, Name: "t", Total: 4, Partitions: []int32{testTP.Partition},
		Adopted: &Adopted{Sources: []string{"a"}, Partitions: logs}}))
	adopt := Control(KindAdoptProducers, AdoptProducers{TP: testTP, End: 100, Batches: []AdoptedBatch{
		{Producer: 7, Sequence: 40, Count: 2, Offset: 90},
		{Producer: 8, Sequence: 1, Count: 5, Offset: 91}, // overlaps
		{Producer: 7, Sequence: 42, Count: 3, Offset: 95},
		{Producer: ClientProducerBase, Sequence: 9, Count: 1, Offset: 98}, // may be given out here
		{Producer: 9, Count: 2, Offset: 99},                               // beyond the end
	}})
	m.entry(0, adopt, adopt)
	m.Group = reload(t, m.Group)
	if n := m.Partitions[testTP].producers.len(); n != 1 {
		t.Errorf("%d producers", n)
	}
	for seq, want := range map[int32][2]int32{40: {2, 90}, 42: {3, 95}} {
		if r := m.send(batchSpec{pid: 7, seq: seq, count: want[0]}); r.Verdict != Duplicate || r.BaseOffset != int64(want[1]) {
			t.Errorf("sequence %d again: %+v", seq, r)
		}
	}
	if r := m.send(batchSpec{pid: 7, seq: 46}); r.Code != kerr.OutOfOrderSequenceNumber.Code {
		t.Errorf("a gap: %+v", r)
	}
	if r := m.send(batchSpec{pid: 7, seq: 45}); r.Verdict != Appended || r.BaseOffset != 100 {
		t.Errorf("the next batch: %+v", r)
	}
}

// moved returns a producer that a broker's coordinator knew with epoch 5.
func moved(t *testing.T, h txnids.Handover, epoch int16) (*ledger, caller) {
	l := newLedger(t)
	order := Control(KindAdoptTransactionalIDs, txnids.AdoptTransactionalIDs{MaxIDs: 10,
		IDs: []txnids.AdoptedTransactionalID{{Name: []byte("a"), Producer: 3, Epoch: 5, TimeoutMs: 1000, Handover: h}, {Producer: 4}}})
	if l.step(order).Verdict != Rejected {
		t.Fatal("adopted below the feature level")
	}
	l.step(Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: WitnessLevel}))
	l.step(order)
	c := l.caller("a")
	c.ProducerEpoch = txnids.ProducerEpoch{Producer: 3, Epoch: epoch}
	return l, c
}

// unasked is what the coordinator does for a batch.
func (c caller) unasked(tp TP) int16 {
	c.Connection = txnids.Unasked
	return c.add(tp)
}

// unaskedStage is what the coordinator does for offsets.
func (c caller) unaskedStage(group string, tp TP, offset int64) int16 {
	adder := c
	adder.Connection = txnids.Unasked
	return cmp.Or(adder.addGroup(group), c.stage(group, tp, offset))
}

// end is EndTxn in the second protocol.
func (c *caller) end(commit bool) int16 {
	r := c.l.step(Binary(&txnids.DecideTransaction{Requester: c.Requester, Commit: commit, Raises: true, Unused: 77})).Transaction
	if r.Code == 0 {
		c.ProducerEpoch = r.ProducerEpoch
	}
	return r.Code
}

var movedTP = TP{Topic: 1}

func TestMovedProducerLosesOnlyItsOpenTransaction(t *testing.T) {
	for name, start := range map[string]txnids.Handover{"aborted by the move": txnids.Interrupted, "timed out on the broker": txnids.EpochAhead} {
		t.Run(name, func(t *testing.T) {
			l, c := moved(t, start, 5-int16(start&txnids.EpochAhead/txnids.EpochAhead))
			l.is("another partition", c.add(TP{Topic: 2}), nil)
			l.is("a batch for one that it added before", c.unasked(movedTP), nil)
			l.is("offsets", c.unaskedStage("g", movedTP, 9), nil)
			l.is("the commit of half a transaction", c.decide(true), kerr.UnknownProducerID)
			l.is("that commit again", c.decide(true), kerr.UnknownProducerID)
			l.is("the abort", c.decide(false), nil)
			c.complete()
			l.is("a late batch", c.unasked(movedTP), kerr.InvalidTxnState)
			l.is("the next transaction", c.add(movedTP), nil)
			l.is("a batch that nobody added", c.unasked(TP{Topic: 2}), kerr.InvalidTxnState)
			l.is("its commit", c.decide(true), nil)
			if l.Catalog.Consumers.Groups["g"] != nil {
				t.Error("the aborted offsets were committed")
			}
		})
	}
	l, c := moved(t, txnids.Interrupted, 5)
	for range 2 {
		l.is("an abort without another request", c.decide(false), nil)
	}
	l.is("a late batch", c.unasked(movedTP), kerr.InvalidTxnState)
	l, c = moved(t, txnids.Interrupted, 5)
	l.is("a commit in the second protocol", c.end(true), kerr.UnknownProducerID)
	l.is("a commit without another request", c.decide(true), kerr.UnknownProducerID)
	l.is("a new epoch in place of an abort", c.init(), nil)
	l.is("a batch", c.unasked(movedTP), nil)
	l.is("its commit", c.decide(true), nil)
}

func TestMovedProducerThatAddsNothing(t *testing.T) {
	l, c := moved(t, 0, 5)
	for range 2 {
		l.is("a batch", c.unasked(movedTP), nil)
		l.is("offsets", c.unaskedStage("g", movedTP, 9), nil)
		l.is("the commit", c.end(true), nil)
		l.is("a batch before the markers", c.unasked(movedTP), kerr.ConcurrentTransactions)
		l.is("the abort of a transaction without a batch", c.end(false), nil)
		if known := c.known(); known.Outcome != partlog.Commit {
			t.Fatalf("the outcome is %s", known.Outcome)
		}
		c.complete()
	}
	next := l.producer("a")
	l.is("a batch of its successor", next.unasked(movedTP), kerr.InvalidTxnState)
	l.is("its own", c.decide(true), kerr.ProducerFenced)
}

func TestEndFencesWhatIsLateOfAMovedProducer(t *testing.T) {
	for _, commit := range []bool{false, true} {
		for first, next := range map[int16]txnids.ProducerEpoch{5: {Producer: 3, Epoch: 6}, lastEpoch - 1: {Producer: 77, Epoch: 0}} {
			l, c := moved(t, 0, first)
			c.known().Epoch = first
			fenced := map[int64]*kerr.Error{3: kerr.ProducerFenced, 77: kerr.InvalidProducerIDMapping}[next.Producer]
			l.is("a batch", c.unasked(movedTP), nil)
			late, again, anew := c, c.reconnected(), c
			l.is("the end", c.end(commit), nil)
			l.is("the other outcome", again.end(!commit), fenced)
			l.is("the end again", again.end(commit), nil)
			c.complete()
			l.is("a late batch", late.unasked(movedTP), fenced)
			l.is("InitProducerId in place of the answer", anew.init(), nil)
			if c.ProducerEpoch != next || again.ProducerEpoch != next || anew.ProducerEpoch != next {
				t.Fatalf("after epoch %d: %v, %v and %v, want %v", first, c.ProducerEpoch, again.ProducerEpoch, anew.ProducerEpoch, next)
			}
			l.is("the next transaction", c.unasked(movedTP), nil)
			l.is("late offsets", late.stage("g", movedTP, 9), fenced)
			late.end(commit)
			if c.known().State != txnids.TransactionOpen {
				t.Error("a late EndTxn has ended the next transaction")
			}
			if _, code := l.ids().Verify("a", late.ProducerEpoch, movedTP); code == 0 {
				t.Error("a late batch gets into the next transaction")
			}
		}
	}
}

func TestWhoGetsARaisedEpoch(t *testing.T) {
	l, c := moved(t, 0, 5)
	nobody := l.caller("a")
	l.is("an abort without a producer", nobody.end(false), kerr.InvalidProducerIDMapping)
	l.is("a batch", c.unasked(movedTP), nil)
	c.timeOut()
	c.complete()
	l.is("a commit after the timeout", c.end(true), kerr.ProducerFenced)
	l.is("an abort after it", c.end(false), nil)
	l.is("a batch", c.unasked(movedTP), nil)
	zombie := c
	l.is("its commit", c.end(true), nil)
	c.complete()
	// This client saw the broker's features, but began no transaction there.
	c = l.producer("a")
	l.is("the commit again, beside a successor", zombie.end(true), kerr.ProducerFenced)
	l.is("the successor's batch", c.unasked(movedTP), kerr.InvalidTxnState)
	l.is("its abort", c.end(false), nil)
	l.is("its next batch", c.unasked(movedTP), nil)

	l = newLedger(t)
	c = l.producer("a")
	l.is("without a takeover", c.end(false), kerr.InvalidRequest)
}

func TestMovedProducerRepeatsItsCommit(t *testing.T) {
	l, c := moved(t, txnids.Committed|txnids.EpochAhead, 4)
	l.is("the commit in the second protocol", c.end(true), nil)
	if c.Epoch != 5 {
		t.Errorf("it gets epoch %d", c.Epoch)
	}
	l, c = moved(t, txnids.Committed, 5)
	l.is("an abort of what is committed", c.decide(false), kerr.InvalidTxnState)
	l.is("the commit", c.decide(true), nil)
	l, c = moved(t, txnids.Committed, 4)
	l.is("the commit of a fenced producer", c.decide(true), kerr.ProducerFenced)
	l, c = moved(t, txnids.Committed|txnids.EpochAhead, 4)
	l.is("a batch of the committed epoch", c.unasked(movedTP), kerr.ProducerFenced)
	l.is("the commit that raised the epoch", c.decide(true), nil)
	l.is("the next transaction", c.unasked(movedTP), nil)
	l.is("its abort", c.decide(false), nil)
	l.is("a commit after it", c.decide(true), kerr.InvalidTxnState)
	l, c = moved(t, txnids.Committed|txnids.EpochAhead, 5)
	l.is("a batch of the new epoch", c.unasked(movedTP), nil)
	c.Epoch--
	l.is("the older epoch afterwards", c.decide(true), kerr.ProducerFenced)
	l, c = moved(t, 0, 5)
	l.is("a commit of nothing", c.decide(true), kerr.InvalidTxnState)
}

func TestAdoptionAndWhatClientsKnow(t *testing.T) {
	l := &ledger{machine: newMachine(t, CatalogGroup)}
	note := Control(KindNoteBrokerTopics, NoteBrokerTopics{Waiting: []string{"b", "a", "b"}})
	if l.step(note).Verdict != Rejected || !l.Catalog.BrokersUnasked() {
		t.Fatal("a new cluster notes the brokers' topics below the feature level")
	}
	l.step(Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: WitnessLevel, Seed: seedA}))
	adopt := func(name string, known *KnownAs) *CatalogTopic {
		id := l.step(Control(KindReserveTopic, ReserveTopic{Name: name})).Topic
		l.step(Control(KindAdoptTopic, AdoptTopic{Topic: id, Name: name, Groups: 1, KnownAs: known, LastProducer: ClientProducerBase + 77,
			Adopted: &Adopted{Sources: []string{"x"}, Partitions: make([]AdoptedPartition, 1)}}))
		return l.Catalog.Topics[id]
	}
	if got := adopt("c", &KnownAs{ID: [16]byte{9}, Epochs: []int32{4}}); got.KafkaID(seedA) != [16]byte{9} || got.KnownAs.Epochs[0] != 4 || !l.Catalog.BrokersUnasked() {
		t.Errorf("adopted before the note: %+v, which is awaited: %t", got, l.Catalog.BrokersUnasked())
	}
	l.step(note)
	if got := adopt("a", &KnownAs{}); got.KafkaID(seedA) != TopicSeed(seedA).ID(got.ID) {
		t.Errorf("the id of a topic that had none: %x", got.KafkaID(seedA))
	}
	if l.Catalog.BrokersUnasked() || l.Catalog.Upgraded() || !slices.Equal(l.Catalog.Adoption.Waiting, []string{"b"}) {
		t.Errorf("the adoption: %+v", l.Catalog.Adoption)
	}
	if first := l.step(Control(KindAllocateProducers, AllocateProducers{Count: 1})).FirstProducerID; first != ClientProducerBase+78 {
		t.Errorf("the first producer id is %d above the base", first-ClientProducerBase)
	}
	if newLedger(t).Catalog.BrokersUnasked() {
		t.Error("an older cluster with topics waits for the brokers' topics")
	}
}

func TestAnUpgradedClusterOfAdoptedTopicsIsNotNew(t *testing.T) {
	l := &ledger{machine: newMachine(t, CatalogGroup)}
	l.step(Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: TransactionLevel, Seed: seedA}))
	id := l.step(Control(KindReserveTopic, ReserveTopic{Name: "a"})).Topic
	l.step(Control(KindAdoptTopic, AdoptTopic{Topic: id, Name: "a", Groups: 1, Adopted: &Adopted{Sources: []string{"x"}, Partitions: make([]AdoptedPartition, 1)}}))
	l.step(Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: WitnessLevel}))
	if len(l.Catalog.Topics) != 1 || l.Catalog.BrokersUnasked() || !l.Catalog.Upgraded() {
		t.Errorf("with %d topics its adoption is %+v", len(l.Catalog.Topics), l.Catalog.Adoption)
	}
}
