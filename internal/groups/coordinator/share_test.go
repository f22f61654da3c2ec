package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// upgrade raises the feature level, to allow share groups.
func (w *fixture) upgrade() {
	s := testSettings
	s.MaxSize, s.ConsumerMaxSize = 100, 100
	w.settings.Store(&s)
	w.catalog.Catalog.FeatureLevel = fsm.ShareLevel
}

func (w *fixture) shareHeartbeat(id string, epoch int32, want string) {
	w.t.Helper()
	req := &kmsg.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: id, MemberEpoch: epoch}
	if epoch == joinEpoch {
		req.SubscribedTopicNames = []string{"orders"}
	}
	answers := make(chan *kmsg.ShareGroupHeartbeatResponse, 1)
	w.coordinator().ShareHeartbeat(req, Client{}, func(r *kmsg.ShareGroupHeartbeatResponse) { answers <- r })
	r := <-answers
	got := fmt.Sprint("epoch ", r.MemberEpoch)
	if r.ErrorCode != 0 {
		got = kerr.TypedErrorForCode(r.ErrorCode).Message
	} else if r.Assignment != nil {
		got += fmt.Sprint(" has ", len(r.Assignment.TopicPartitions[0].Partitions))
	}
	if got != want {
		w.t.Fatalf("%s in epoch %d: %s, want %s", id, epoch, got, want)
	}
}

func (w *fixture) resetSharePartition() int16 {
	done := make(chan int16, 1)
	w.coordinator().AlterShareOffsets(consumers.AlterShareOffsets{Group: []byte("g"), Starts: []consumers.StartOffset{{TP: fsm.TP{Topic: 1}, Offset: 7}}},
		func(code int16, _ string) { done <- code })
	return <-done
}

func TestShareGroupMembers(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.upgrade()
		w.apply(fsm.Control(fsm.KindAlterGroupConfig, consumers.GroupConfig{Group: []byte("g"), Set: map[string]string{"share.session.timeout.ms": "60000"}}))
		w.shareHeartbeat("a", 0, "epoch 2 has 3")
		w.shareHeartbeat("b", 0, "epoch 3 has 3")
		w.shareHeartbeat("c", 0, "epoch 4 has 2")
		w.failOver()
		w.shareHeartbeat("a", 2, "epoch 4 has 2")
		w.shareHeartbeat("a", 2, "epoch 4 has 2") // the member has missed the response
		w.shareHeartbeat("a", 9, "FENCED_MEMBER_EPOCH")
		if code := w.resetSharePartition(); code != kerr.NonEmptyGroup.Code || w.catalog.Catalog.Consumers.Shared("g")[1] == nil {
			t.Errorf("a reset beside members: code %d", code)
		}
		advanceClock(50 * time.Second)
		w.shareHeartbeat("a", 4, "epoch 4")
		advanceClock(20 * time.Second)
		w.shareHeartbeat("b", 3, "UNKNOWN_MEMBER_ID")
		w.shareHeartbeat("a", 4, "epoch 6 has 3")
	})
}

func TestNameBelongsToOneType(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.upgrade()
		notFound, tool, classic := kerr.GroupIDNotFound.Code, &consumer{w: w, generation: -1}, w.consumer("")
		remove := func() int16 {
			done := make(chan int16, 1)
			w.coordinator().Delete("g", func(code int16) { done <- code })
			return <-done
		}
		if code := w.resetSharePartition(); code != 0 || w.coordinator().List()[0].GroupType != "share" {
			t.Fatalf("code %d, %v", code, w.coordinator().List())
		}
		classic.join()
		got := []int16{classic.joined(), (&modernClient{w: w, id: "a", topics: []string{"orders"}}).sendHeartbeat(true).ErrorCode, tool.commit(1), remove(), tool.commit(1), w.resetSharePartition()}
		if want := []int16{kerr.InconsistentGroupProtocol.Code, notFound, notFound, 0, 0, notFound}; !slices.Equal(got, want) {
			t.Errorf("codes %v, want %v", got, want)
		}
		w.shareHeartbeat("a", 0, "GROUP_ID_NOT_FOUND")

		remove()
		w.holdLog() // a commit takes the name while a member joins
		go tool.commit(1)
		synctest.Wait()
		time.AfterFunc(time.Second, w.release)
		w.shareHeartbeat("a", 0, "NOT_COORDINATOR")
		w.shareHeartbeat("a", 0, "GROUP_ID_NOT_FOUND")
	})
}

func TestSharePartitionLimit(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.upgrade()
		w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "wide", Partitions: fsm.MaxPartitions, Groups: 1}))
		if w.catalog.Catalog.Consumers.SharePartitionsFit(w.catalog.Catalog, longestText, []uint64{2}) {
			t.Error("the longest name fits 10,000 times")
		}
		for i := range consumers.MaxSharePartitions / fsm.MaxPartitions {
			w.apply(fsm.Control(fsm.KindAlterShareOffsets, consumers.AlterShareOffsets{Term: w.term, Group: fmt.Append(nil, i), Starts: []consumers.StartOffset{{TP: fsm.TP{Topic: 2}}}}))
		}
		w.shareHeartbeat("a", 0, "GROUP_MAX_SIZE_REACHED")
		if code := w.resetSharePartition(); code != kerr.GroupMaxSizeReached.Code {
			t.Errorf("a reset: code %d", code)
		}

		w.expectProblems("after the refusal", 1)
		advanceClock(refusalReportPeriod)
		w.expectProblems("later", 0)
	})
}

// Members join one after the other. Loads are even, each partition has two members, and little else moves.
func TestSharedAssignments(t *testing.T) {
	for _, partitions := range []map[uint64]int32{{1: 1}, {1: 3, 2: 2}, {1: 24}} {
		var members []*subscriber
		for n := 1; n <= 15; n++ {
			members = append(members, &subscriber{topics: []uint64{1, 2}})
			assignShared(members, partitions)
			all, readers, moved := int(partitions[1]+partitions[2]), make(map[fsm.TP]int), 0
			places := max(min(n, 2)*all, n)
			for _, m := range members {
				gets := union(m.newTarget, nil)
				if len(gets) < places/n || len(m.newTarget) > (places+n-1)/n {
					t.Fatalf("%v, %d members: one gets %v", partitions, n, m.newTarget)
				}
				for _, tp := range gets {
					readers[tp]++
				}
				m.oldTarget, m.newTarget, moved = gets, nil, moved+len(without(gets, m.oldTarget))
			}
			if len(readers) != all || slices.Min(slices.Collect(maps.Values(readers))) < min(n, 2) || moved > 2*len(members[n-1].oldTarget)+2 {
				t.Errorf("%v, %d members: %d moves to %v", partitions, n, moved, readers)
			}
		}
	}
}
