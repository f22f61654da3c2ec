package coordinator

import (
	"slices"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/fsm/txnids"
)

// stager returns a function that stages offsets of the consumer group g in an open transaction.
func (w *fixture) stager() func(what string, by Committer, epoch int16, want *kerr.Error, partitions ...int32) {
	p := txnids.Requester{ID: "tx", Producer: 7}
	w.catalog.Catalog.FeatureLevel = fsm.TransactionLevel
	w.apply(fsm.Control(fsm.KindSwitchTransactions, txnids.SwitchTransactions{On: true}))
	w.apply(fsm.Binary(&txnids.InitProducer{Requester: p, TimeoutMs: 1, Unused: 7, MaxIDs: 1}))
	w.apply(fsm.Binary(&txnids.AddToTransaction{Requester: p, Groups: []string{"g"}}))
	return func(what string, by Committer, epoch int16, want *kerr.Error, partitions ...int32) {
		w.t.Helper()
		stage, done := txnids.StageOffsets{Requester: p, Group: "g"}, make(chan int16, 1)
		for _, n := range partitions {
			stage.Offsets = append(stage.Offsets, consumers.OffsetToCommit{TP: fsm.TP{Topic: 1, Partition: n}})
		}
		stage.Epoch = epoch
		w.coordinator().StageTxnOffsets(by, stage, func(code int16, each []int16) { done <- slices.Max(append(each, code)) })
		if got := kerr.TypedErrorForCode(<-done); got != want {
			w.t.Errorf("%s: %v, want %v", what, got, want)
		}
	}
}

func TestStageInClassicGroups(t *testing.T) {
	withFixture(t, func(w *fixture) {
		stage := w.stager()
		stage("a member of an unknown consumer group", Committer{MemberID: "m", Generation: 1}, 0, kerr.IllegalGeneration, 0)
		stage("no member", Committer{Generation: -1}, 0, nil, 0)
		m := w.consumer("one")
		m.joinWithNewID()
		m.joined()
		synctest.Wait()
		by := Committer{MemberID: m.id, Instance: m.instance, Generation: m.generation}
		stage("before the assignment", by, 0, nil, 0)
		stage("no member, beside members", Committer{Generation: -1}, 0, nil, 0)
		stage("a fenced producer", by, 1, kerr.ProducerFenced, 0)
		stage("the coordinator goes on", by, 0, nil, 1)
		stage("another generation", Committer{MemberID: m.id, Generation: m.generation + 1}, 0, kerr.IllegalGeneration, 0)
		stage("no generation", Committer{MemberID: m.id, Generation: -1}, 0, kerr.IllegalGeneration, 0)
		stage("an unknown member", Committer{MemberID: "other", Generation: m.generation}, 0, kerr.UnknownMemberID, 0)
		stage("a replaced member", Committer{MemberID: "other", Instance: m.instance, Generation: m.generation}, 0, kerr.FencedInstanceID, 0)
		w.coordinator().Close()
		stage("an ended coordinator", by, 0, kerr.NotCoordinator, 0)
	})
}

func TestStageInTheConsumerProtocol(t *testing.T) {
	withFixture(t, func(w *fixture) {
		stage := w.stager()
		a, b := &modernClient{w: w, id: "a", topics: []string{"orders"}}, &modernClient{w: w, id: "b", topics: []string{"orders"}}
		a.sendHeartbeat(true)
		b.sendHeartbeat(true)
		a.sendHeartbeat(false)
		a.sendHeartbeat(false)
		b.sendHeartbeat(false)
		expectEpochs(t, "the first has given up partition 0", "a@3:2 b@3:1", a, b)
		stage("its epoch", Committer{MemberID: "a", Generation: 3}, 0, nil, 1, 2)
		stage("an older epoch", Committer{MemberID: "a", Generation: 2}, 0, nil, 1, 2)
		stage("and a partition that it has lost", Committer{MemberID: "a", Generation: 2}, 0, kerr.IllegalGeneration, 1, 0)
		stage("an epoch before it had the partition", Committer{MemberID: "b", Generation: 2}, 0, kerr.IllegalGeneration, 0)
		stage("a later epoch", Committer{MemberID: "a", Generation: 4}, 0, kerr.IllegalGeneration, 1)
		stage("an unknown member", Committer{MemberID: "c", Generation: 3}, 0, kerr.UnknownMemberID, 1)
		stage("no member", Committer{Generation: -1}, 0, nil, 0)
	})
}

func TestCommitsKeepTheirLeaderEpochs(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.stager()
		w.catalog.Catalog.FeatureLevel = fsm.LeaderEpochLevel
		by, done := Committer{Generation: -1}, make(chan int16, 1)
		answer := func(code int16, _ []int16) { done <- code }
		at := func(n int32) []consumers.OffsetToCommit {
			return []consumers.OffsetToCommit{{TP: fsm.TP{Topic: 1, Partition: n}, LeaderEpoch: 5}}
		}
		producer := txnids.Requester{ID: "tx", Producer: 7}
		w.coordinator().Commit(by, consumers.OffsetCommit{Group: "g", RetentionMs: -1, Offsets: at(0)}, answer)
		<-done
		w.coordinator().StageTxnOffsets(by, txnids.StageOffsets{Requester: producer, Group: "g", Offsets: at(1)}, answer)
		<-done
		w.apply(fsm.Binary(&txnids.DecideTransaction{Requester: producer, Commit: true}))
		for n, want := range []consumers.LeaderEpoch{5, 5} {
			if o, has := w.catalog.Catalog.Consumers.Groups["g"].Offsets[fsm.TP{Topic: 1, Partition: int32(n)}]; !has || o.LeaderEpoch != want {
				t.Errorf("partition %d: %+v, committed: %t", n, o, has)
			}
		}
	})
}
