package raftnode

import (
	"encoding/binary"
	"hash/crc32"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/fsm/txnids"
)

// bank is a cluster of one node with a transactional producer, whose topic has a partition in each of the two Raft groups.
type bank struct {
	*testCluster
	by    txnids.Requester
	parts [2]fsm.TP // by group
}

func newBank(t *testing.T) *bank {
	b := &bank{testCluster: newTestCluster(t, 1, smallLogs(StoreWAL)), by: txnids.Requester{ID: "bank", ProducerEpoch: txnids.NoProducer, Connection: 1}}
	b.start(1)
	b.waitReady()
	b.do(0, fsm.Control(fsm.KindRaiseFeatureLevel, fsm.RaiseFeatureLevel{Level: fsm.FeatureLevel, Seed: 1}))
	b.do(0, fsm.Control(fsm.KindSwitchTransactions, txnids.SwitchTransactions{On: true}))

	id := b.do(0, fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "t", Partitions: 2, Groups: 2})).Topic
	var groups []uint32
	b.nodes[1].Catalog().Read(func(g *fsm.Group) { groups = g.Catalog.Topics[id].Groups })
	for n, group := range groups {
		b.parts[group] = fsm.TP{Topic: id, Partition: int32(n)}
		b.do(group, fsm.Control(fsm.KindOpen, fsm.Open{Topic: id, Name: "t", Total: 2, Partitions: []int32{int32(n)}}))
	}
	b.do(0, fsm.Control(fsm.KindTopicOpened, fsm.TopicOpened{Topic: id, Partitions: 2}))

	b.by.ProducerEpoch = b.do(0, fsm.Binary(&txnids.InitProducer{Requester: b.by, TimeoutMs: 60_000, Unused: 7, MaxIDs: 1})).Transaction.ProducerEpoch
	return b
}

func (b *bank) do(group uint32, cmd fsm.Command) fsm.Result {
	b.t.Helper()
	r, err := b.leader(group).Group(group).ProposeAndWait(b.ctx(), cmd)
	if err != nil || r.Verdict == fsm.Rejected || r.Transaction != nil && r.Transaction.Code != 0 {
		b.t.Fatalf("command of kind %d: %+v, %+v, %v", cmd.Kind, r, r.Transaction, err)
	}
	return r
}

func (b *bank) begin() (t partlog.Transaction) {
	b.do(0, fsm.Binary(&txnids.AddToTransaction{Requester: b.by, Partitions: b.parts[:]}))
	b.nodes[1].Catalog().Read(func(g *fsm.Group) { t = g.Catalog.Transactions.Named(b.by.ID).Current })
	return t
}

// write appends the first batch of a transaction to a group's partition.
func (b *bank) write(group uint32, t partlog.Transaction) {
	batch := loadBatch(10)
	batch[22] |= 0x10   // transactional
	clear(batch[43:57]) // producer id, epoch and sequence
	binary.BigEndian.PutUint32(batch[17:], crc32.Checksum(batch[21:], crc32.MakeTable(crc32.Castagnoli)))
	b.do(group, fsm.AppendInTransactionCommand(b.parts[group], t, batch))
}

func (b *bank) decide(commit bool) {
	b.do(0, fsm.Binary(&txnids.DecideTransaction{Requester: b.by, Commit: commit}))
}

func (b *bank) complete(t partlog.Transaction) {
	b.do(0, fsm.Control(fsm.KindCompleteTransaction, txnids.CompleteTransaction{Number: t.Number}))
}

func (b *bank) end(group uint32, t partlog.Transaction, o partlog.Outcome) fsm.Result {
	return b.do(group, fsm.Control(fsm.KindEndTransaction, fsm.EndTransaction{Transaction: t, Outcome: o, Partitions: b.parts[group : group+1]}))
}

func (b *bank) snapshot() {
	if err := b.nodes[1].Catalog().SaveState(b.ctx()); err != nil {
		b.t.Fatal(err)
	}
}

// trim removes the entries so far from the catalog's log.
func (b *bank) trim() {
	defer b.moveCheckpoints(1)()
	catalog := b.nodes[1].Catalog()
	last := catalog.LogStatus().LastIndex
	b.eventually("a trimmed log", func() (bool, string) {
		b.do(0, fsm.AppendCommand(b.parts[0], loadBatch(4<<10)))
		b.snapshot()
		return catalog.LogStatus().FirstIndex > last, ""
	})
}

// The log of group 1 ends before the marker of a transaction. In group 0, the producer's next transaction has replaced it.
func TestRecoveryFindsACommitThatTheStateHasForgotten(t *testing.T) {
	for name, test := range map[string]struct {
		history func(*bank, partlog.Transaction)
		want    partlog.Outcome
	}{
		"in a partition's log": {func(b *bank, t partlog.Transaction) {
			b.end(0, t, partlog.Commit)
			t.Number, t.Turn = t.Number+1, t.Turn+1
			b.end(0, t, partlog.Abort)
		}, partlog.Commit},
		"in the catalog's log": {func(b *bank, t partlog.Transaction) {
			b.decide(true)
			b.complete(t)
			b.begin()
		}, partlog.Commit},
		"in the catalog's log before its snapshots": {func(b *bank, t partlog.Transaction) {
			b.decide(true)
			b.complete(t)
			b.begin()
			b.snapshot()
			b.decide(false)
			b.snapshot()
		}, partlog.Commit},
		"between the catalog's snapshots": {func(b *bank, t partlog.Transaction) {
			b.trim()
			b.snapshot()
			b.decide(true)
			b.complete(t)
			b.begin()
			b.snapshot()
		}, partlog.Commit},
		"only in the catalog's snapshot": {func(b *bank, t partlog.Transaction) {
			b.decide(true)
			b.complete(t)
			b.trim()
			b.begin()
		}, partlog.Commit},
		"only in a partition's snapshot": {func(b *bank, t partlog.Transaction) {
			b.end(0, t, partlog.Commit)
			b.trim()
			t.Number, t.Turn = t.Number+1, t.Turn+1
			b.end(0, t, partlog.Abort)
		}, partlog.Commit},
		"an abort before a commit": {func(b *bank, t partlog.Transaction) {
			b.decide(false)
			b.complete(t)
			next := b.begin()
			b.decide(true)
			b.complete(next)
		}, partlog.Abort},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				b := newBank(t)
				transfer := b.begin()
				b.write(1, transfer)
				test.history(b, transfer)
				b.recoverAndWant(transfer, test.want)
			})
		})
	}
}

func (b *bank) recoverAndWant(t partlog.Transaction, want partlog.Outcome) {
	b.t.Helper()
	b.stop(1)
	if _, err := b.newNode(b.config(1)).Recover(withoutGaps); err != nil {
		b.t.Fatal(err)
	}
	b.start(1)
	if markers := b.end(1, t, partlog.Abort).Transaction.Markers; len(markers) != 1 || markers[0].Outcome != want { // as the coordinator does
		b.t.Errorf("the markers are %+v, want one that says %s", markers, want)
	}
}
