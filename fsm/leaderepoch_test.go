package fsm

import (
	"errors"
	"math"
	"testing"

	"lockstep/fsm/consumers"
	"lockstep/fsm/txnids"
)

// Plain and staged offsets keep their leader epochs through snapshots, from their level on. Offsets from
// before it have none.
func TestCommittedLeaderEpochs(t *testing.T) {
	l := newLedger(t)
	p := l.producer("a")
	commit := func(plain, staged int32) {
		l.step(CommitCommand([]consumers.OffsetCommit{
			{Group: "other", Epoch: ledgerTerm, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 0}}}},
			{Group: "g", Epoch: ledgerTerm, RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 0}, LeaderEpoch: consumers.LeaderEpochOf(plain)}}}}))
		p.addGroup("g")
		l.step(Binary(&txnids.StageOffsets{Requester: p.Requester, Term: ledgerTerm, Group: "g", Offsets: []consumers.OffsetToCommit{{TP: TP{Topic: 1, Partition: 1}, LeaderEpoch: consumers.LeaderEpochOf(staged)}}}))
	}
	decided := func(plain, staged int32) {
		t.Helper()
		l.is("commit", p.decide(true), nil)
		l.step(Control(KindCompleteTransaction, txnids.CompleteTransaction{Number: p.known().Current.Number}))
		g := l.Catalog.Consumers.Groups["g"].Offsets
		if len(g) != 2 || g[TP{Topic: 1, Partition: 0}].LeaderEpoch.Kafka() != plain || g[TP{Topic: 1, Partition: 1}].LeaderEpoch.Kafka() != staged {
			t.Fatalf("%+v, want the epochs %d and %d", g, plain, staged)
		}
		if o := l.Catalog.Consumers.Groups["other"].Offsets[TP{Topic: 1, Partition: 0}]; o.LeaderEpoch != 0 {
			t.Fatalf("an offset without an epoch: %+v", o)
		}
	}
	commit(3, 4)
	l.step(Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: LeaderEpochLevel}))
	decided(-1, -1)
	commit(0, math.MaxInt32)
	compareWithFile(t, l.Group, "testdata/state-v12-epochs.hex")
	decided(0, math.MaxInt32)
	commit(-1, math.MinInt32)
	decided(-1, -1)
}

// A command has one encoding, which without leader epochs is that of older builds.
func TestLeaderEpochsInCommands(t *testing.T) {
	for _, of := range []func(consumers.LeaderEpoch) Command{
		func(e consumers.LeaderEpoch) Command {
			return CommitCommand([]consumers.OffsetCommit{{Offsets: []consumers.OffsetToCommit{{}, {LeaderEpoch: e}}}})
		},
		func(e consumers.LeaderEpoch) Command {
			return Binary(&txnids.StageOffsets{Offsets: []consumers.OffsetToCommit{{}, {LeaderEpoch: e}}})
		},
	} {
		old := of(0)
		if got := string(of(8).Body); got != string(old.Body)+"\x00\x08" {
			t.Errorf("kind %d: %x, and without epochs %x", old.Kind, got, old.Body)
		}
		for _, end := range []string{"\x00\x00", "\x01", "\x01\x01\x01", "\x00\x81\x80\x80\x80\x08"} {
			if err := CheckReadable(Command{Kind: old.Kind, Body: []byte(string(old.Body) + end)}); !errors.Is(err, ErrCorruptEntry) {
				t.Errorf("kind %d with %x at its end: %v", old.Kind, end, err)
			}
		}
	}
}
