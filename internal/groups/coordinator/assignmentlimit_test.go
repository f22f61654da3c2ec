package coordinator

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/sys/finding"
)

// soleSubscriber is a member with its own group and one topic. It never reports its partitions.
type soleSubscriber struct {
	w                  *fixture
	kind, group, topic string
	id                 string // follows "m"
	epoch              int32
}

func (m *soleSubscriber) sendHeartbeat() int16 {
	codes, c, topics := make(chan int16, 1), m.w.coordinator(), []string{m.topic}
	note := func(code int16, epoch int32) {
		if code == codeNone {
			m.epoch = epoch
		}
		codes <- code
	}
	switch m.kind {
	case consumerProtocol:
		req := &kmsg.ConsumerGroupHeartbeatRequest{Version: 1, Group: m.group, MemberID: "m" + m.id, MemberEpoch: m.epoch, RebalanceTimeoutMillis: 300_000, SubscribedTopicNames: topics}
		if m.epoch == joinEpoch {
			req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		}
		c.ModernHeartbeat(&ModernHeartbeat{ConsumerGroupHeartbeatRequest: req, Respond: func(r *kmsg.ConsumerGroupHeartbeatResponse) { note(r.ErrorCode, r.MemberEpoch) }})
	case shareProtocol:
		c.ShareHeartbeat(&kmsg.ShareGroupHeartbeatRequest{GroupID: m.group, MemberID: "m" + m.id, MemberEpoch: m.epoch, SubscribedTopicNames: topics},
			Client{}, func(r *kmsg.ShareGroupHeartbeatResponse) { note(r.ErrorCode, r.MemberEpoch) })
	default:
		req := &kmsg.StreamsGroupHeartbeatRequest{Group: m.group, MemberID: "m" + m.id, MemberEpoch: m.epoch, RebalanceTimeoutMillis: 300_000}
		if none := []kmsg.TaskIDs{}; m.epoch == joinEpoch {
			req.ProcessID, req.Topology, req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = new("p"), topologyOf(m.topic), none, none, none
			req.Topology.Subtopologies[0].StateChangelogTopics = nil
		}
		c.StreamsHeartbeat(req, Client{}, func(r *kmsg.StreamsGroupHeartbeatResponse, _ []kmsg.CreateTopicsRequestTopic) {
			note(r.ErrorCode, r.MemberEpoch)
		})
	}
	return <-codes
}

func (w *fixture) limitAssigned(partitions int) {
	s := *w.settings.Load()
	s.MaxAssignedPartitions = partitions
	w.settings.Store(&s)
}

func (w *fixture) expectReserved(want int64) {
	w.t.Helper()
	if got := w.coordinator().totalReserved.Load(); got != want {
		w.t.Fatalf("%d partitions count, want %d", got, want)
	}
}

// expectServed sends a heartbeat for each member. want has a + for each that succeeds, and a - for each that is refused at the limit.
func expectServed(t *testing.T, when, want string, members ...*soleSubscriber) {
	t.Helper()
	got := ""
	for _, m := range members {
		switch code := m.sendHeartbeat(); code {
		case codeNone:
			got += "+"
		case kerr.GroupMaxSizeReached.Code:
			got += "-"
		default:
			t.Fatalf("%s: group %s: %v", when, m.group, kerr.ErrorForCode(code))
		}
	}
	if got != want {
		t.Fatalf("%s: %s, want %s", when, got, want)
	}
}

// forEachType runs a test with four groups of each type. The limit is twice the partitions of orders for new groups, and four times
// for running groups.
func forEachType(t *testing.T, topic string, test func(w *fixture, m []*soleSubscriber)) {
	for _, kind := range []string{consumerProtocol, shareProtocol, streamsProtocol} {
		t.Run(kind, func(t *testing.T) {
			withFixture(t, func(w *fixture) {
				w.enableStreams(false)
				w.limitAssigned(12)
				var members []*soleSubscriber
				for i := range 4 {
					members = append(members, &soleSubscriber{w: w, kind: kind, group: fmt.Sprint("g", i), topic: topic})
				}
				test(w, members)
			})
		})
	}
}

// A streams group has no tasks during its initial delay, but must already reserve them.
func TestGroupsReservePartitionsWhenTheyJoin(t *testing.T) {
	forEachType(t, "orders", func(w *fixture, m []*soleSubscriber) {
		expectServed(w.t, "joining at once", "++--", m...)
		advanceClock(5 * time.Second)
		expectServed(w.t, "with assignments", "++--", m...)
		w.failOver()
		expectServed(w.t, "at the next coordinator", "--++", m[3], m[2], m[1], m[0])
		m[0].epoch = leaveEpoch
		expectServed(w.t, "one group stops", "+++-", m...)
		advanceClock(time.Minute)
		synctest.Wait()
		expectServed(w.t, "all sessions have expired", "+", m[3])
	})
}

func TestGroupsReserveTopicsThatAreCreatedLater(t *testing.T) {
	forEachType(t, "later", func(w *fixture, m []*soleSubscriber) {
		expectServed(w.t, "without the topic", "++++", m...)
		w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "later", Partitions: 3, Groups: 1}))
		advanceClock(5 * time.Second)
		expectServed(w.t, "with the topic", "++--", m...)
		w.failOver()
		expectServed(w.t, "at the next coordinator", "++--", m...)
	})
}

func TestRunningGroupsMayGrowFurtherThanNewOnes(t *testing.T) {
	forEachType(t, "orders", func(w *fixture, m []*soleSubscriber) {
		expectServed(w.t, "joining", "++-", m[:3]...)
		w.apply(fsm.Control(fsm.KindCreatePartitions, fsm.CreatePartitions{Topic: 1, Total: 6, Groups: 1}))
		advanceClock(5 * time.Second)
		expectServed(w.t, "up to the limit", "++-", m[:3]...)
		w.apply(fsm.Control(fsm.KindCreatePartitions, fsm.CreatePartitions{Topic: 1, Total: 7, Groups: 1}))
		expectServed(w.t, "beyond it", "---", m[:3]...)
	})
}

// Groups that were created by an earlier release, or under a higher limit, keep running.
func TestGroupsAboveALowerLimitContinue(t *testing.T) {
	forEachType(t, "orders", func(w *fixture, m []*soleSubscriber) {
		expectServed(w.t, "joining", "++", m[:2]...)
		advanceClock(5 * time.Second)
		if m[0].kind == shareProtocol { // with two topics, a share group reserves more than the next coordinator loads
			w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "second", Partitions: 1, Groups: 1}))
			expectServed(w.t, "a second member", "+", &soleSubscriber{w: w, kind: shareProtocol, group: m[0].group, id: "2", topic: "second"})
		}
		expectServed(w.t, "with assignments", "++", m[:2]...)
		w.limitAssigned(1)
		w.failOver()
		w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "other", Partitions: 3, Groups: 1}))
		expectServed(w.t, "above the limit", "++-", m[:3]...)
	})
}

func TestPartitionsStayReservedUntilRevoked(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.limitAssigned(6)
		a := &soleSubscriber{w: w, kind: consumerProtocol, group: "a", topic: "orders"}
		b := &soleSubscriber{w: w, kind: consumerProtocol, group: "b", topic: "orders"}
		expectServed(t, "joining", "+-", a, b)
		a.topic = "none"
		expectServed(t, "unsubscribed, but not revoked", "+-", a, b)
	})
}

// Members may come and go above the limit, and the next coordinator counts targets that no member has taken yet.
func TestRebalanceAboveTheLimit(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a, b := &modernClient{w: w, id: "a", topics: []string{"orders"}}, &modernClient{w: w, id: "b", topics: []string{"orders"}}
		a.sendHeartbeat(true)
		w.limitAssigned(1)
		if r := b.sendHeartbeat(true); r.ErrorCode != codeNone {
			t.Fatal(*r.ErrorMessage)
		}
		w.limitAssigned(20)
		w.apply(fsm.Control(fsm.KindCreatePartitions, fsm.CreatePartitions{Topic: 1, Total: 20, Groups: 1}))
		b.sendHeartbeat(false)
		w.failOver()
		w.expectReserved(20)
	})
}

func TestGroupWhoseNameIsTakenReservesNothing(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.upgrade()
		w.limitAssigned(6)
		w.holdLog()
		go w.resetSharePartition()
		synctest.Wait()
		go (&soleSubscriber{w: w, kind: consumerProtocol, group: "g", topic: "orders"}).sendHeartbeat()
		synctest.Wait()
		w.release()
		synctest.Wait()
		expectServed(t, "g has become a share group", "+", &soleSubscriber{w: w, kind: consumerProtocol, group: "other", topic: "orders"})
	})
}

func TestStandbyTasksAreReserved(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.enableStreams(false)
		w.limitAssigned(5)
		a, b := w.thread("a1"), w.thread("b1")
		a.expectStatus("GROUP_MAX_SIZE_REACHED")
		if a.missing != nil {
			t.Errorf("a group that was refused creates %v", a.missing)
		}
		w.limitAssigned(6)
		a.sendHeartbeat()
		w.limitAssigned(5)
		b.expectStatus("GROUP_MAX_SIZE_REACHED")
		w.limitAssigned(6)
		b.sendHeartbeat()
		if a.epoch == joinEpoch || b.epoch == joinEpoch {
			t.Error("three active and three standby tasks do not fit into six")
		}
	})
}

func TestSharedPartitionsAreReservedTwice(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.upgrade()
		w.limitAssigned(6)
		w.shareHeartbeat("a", 0, "epoch 2 has 3")
		w.limitAssigned(5)
		w.shareHeartbeat("b", 0, "GROUP_MAX_SIZE_REACHED")
		w.limitAssigned(6)
		w.shareHeartbeat("b", 0, "epoch 3 has 3")
		w.shareHeartbeat("c", 0, "epoch 4 has 2")
		w.expectReserved(6) // although a and b have not received their new assignments yet
	})
}

func TestReservationFollowsUpgradeAndDowngrade(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.upgrade()
		classic, modern := w.classicClient(true), &modernClient{w: w, id: "b", topics: []string{"orders"}}
		run := func() {
			for range 30 {
				classic.next()
				advanceClock(time.Second)
				synctest.Wait()
			}
		}
		run()
		w.limitAssigned(2)
		if r := modern.sendHeartbeat(true); r.ErrorCode != kerr.GroupMaxSizeReached.Code || w.coordinator().List()[0].GroupType != "classic" {
			t.Fatalf("above the limit: code %d, %+v", r.ErrorCode, w.coordinator().List())
		}
		w.limitAssigned(3)
		if r := modern.sendHeartbeat(true); r.ErrorCode != codeNone {
			t.Fatalf("within the limit: %s", *r.ErrorMessage)
		}
		w.expectReserved(3)
		modern.leave(leaveEpoch)
		run()
		if w.coordinator().List()[0].GroupType != "classic" {
			t.Errorf("not downgraded: %+v", w.coordinator().List())
		}
		w.expectReserved(0)
	})
}

// The next coordinator does not know what a group without targets has asked for.
func TestGroupInItsInitialDelayReservesAgainAfterFailover(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.enableStreams(false)
		w.limitAssigned(6)
		a, b := &soleSubscriber{w: w, kind: streamsProtocol, group: "a", topic: "orders"}, &soleSubscriber{w: w, kind: streamsProtocol, group: "b", topic: "orders"}
		expectServed(t, "joining", "+-", a, b)
		w.failOver()
		expectServed(t, "at the next coordinator", "+-", b, a)
	})
}

func TestGroupCannotPileUpPartitionsThatItDoesNotRevoke(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.upgrade()
		w.limitAssigned(9)
		for i := range 10 {
			m := &soleSubscriber{w: w, kind: consumerProtocol, group: "g", id: fmt.Sprint(i), topic: fmt.Sprint("t", i)}
			w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: m.topic, Partitions: 3, Groups: 1}))
			if m.sendHeartbeat() == codeNone {
				m.topic = "none"
				expectServed(t, "unsubscribing", "+", m)
			}
		}
		w.expectReserved(9)
	})
}

func TestStatusAndLogReportTheLimit(t *testing.T) {
	forEachType(t, "orders", func(w *fixture, m []*soleSubscriber) {
		for i, want := range []string{"0 0", "0 1", "1 0", "1 0", "1 0"} {
			if problems, warnings := finding.Messages(w.coordinator().Findings()); fmt.Sprint(len(problems), len(warnings)) != want {
				w.t.Errorf("after %d joins: problems %q, warnings %q", i, problems, warnings)
			}
			m[i%len(m)].sendHeartbeat()
		}
		if n := strings.Count(w.logged.String(), "refused to assign"); n != 1 {
			w.t.Errorf("two refusals in a row are logged %d times", n)
		}
	})
}

// An empty group lives as long as its offsets, so it must not keep the memory of its partitions.
func TestGroupFreesTheMemoryOfItsPartitions(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	forEachType(t, "wide", func(w *fixture, members []*soleSubscriber) {
		const partitions = 10_000
		w.limitAssigned(1 << 20)
		w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "wide", Partitions: partitions, Groups: 1}))
		before := heap()
		expectServed(w.t, "joining", "++++", members...)
		advanceClock(5 * time.Second)
		expectServed(w.t, "with assignments", "++++", members...)
		for _, m := range members {
			m.epoch = leaveEpoch
		}
		expectServed(w.t, "leaving", "++++", members...)
		if each := (heap() - before) / (4 * partitions); each > 48 { // a share group keeps its start offsets
			w.t.Errorf("%d bytes stay for each partition", each)
		}
	})
}
