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

// subscriberOf is a member with its own group and one topic. It never reports its partitions.
type subscriberOf struct {
	w                  *world
	kind, group, topic string
	id                 string // follows "m"
	epoch              int32
}

func (m *subscriberOf) beat() int16 {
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
		if m.epoch == epochJoins {
			req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
		}
		c.EpochHeartbeat(&EpochHeartbeat{ConsumerGroupHeartbeatRequest: req, Respond: func(r *kmsg.ConsumerGroupHeartbeatResponse) { note(r.ErrorCode, r.MemberEpoch) }})
	case shareProtocol:
		c.ShareHeartbeat(&kmsg.ShareGroupHeartbeatRequest{GroupID: m.group, MemberID: "m" + m.id, MemberEpoch: m.epoch, SubscribedTopicNames: topics},
			Client{}, func(r *kmsg.ShareGroupHeartbeatResponse) { note(r.ErrorCode, r.MemberEpoch) })
	default:
		req := &kmsg.StreamsGroupHeartbeatRequest{Group: m.group, MemberID: "m" + m.id, MemberEpoch: m.epoch, RebalanceTimeoutMillis: 300_000}
		if none := []kmsg.TaskIDs{}; m.epoch == epochJoins {
			req.ProcessID, req.Topology, req.ActiveTasks, req.StandbyTasks, req.WarmupTasks = new("p"), topologyOf(m.topic), none, none, none
			req.Topology.Subtopologies[0].StateChangelogTopics = nil
		}
		c.StreamsHeartbeat(req, Client{}, func(r *kmsg.StreamsGroupHeartbeatResponse, _ []kmsg.CreateTopicsRequestTopic) {
			note(r.ErrorCode, r.MemberEpoch)
		})
	}
	return <-codes
}

func (w *world) limitAssigned(partitions int) {
	s := *w.settings.Load()
	s.MaxAssigned = partitions
	w.settings.Store(&s)
}

func (w *world) expectCounted(want int64) {
	w.t.Helper()
	if got := w.coordinator().assigned.Load(); got != want {
		w.t.Fatalf("%d partitions count, want %d", got, want)
	}
}

// expectServed sends a heartbeat of each member. want has a + for each that is served, and a - for each that finds no room.
func expectServed(t *testing.T, when, want string, members ...*subscriberOf) {
	t.Helper()
	got := ""
	for _, m := range members {
		switch code := m.beat(); code {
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

// forEachType runs a test with four groups of a topic. New groups find room for two times orders, running ones for four times.
func forEachType(t *testing.T, topic string, test func(w *world, m []*subscriberOf)) {
	for _, kind := range []string{consumerProtocol, shareProtocol, streamsProtocol} {
		t.Run(kind, func(t *testing.T) {
			inWorld(t, func(w *world) {
				w.offerStreams(false)
				w.limitAssigned(12)
				var members []*subscriberOf
				for i := range 4 {
					members = append(members, &subscriberOf{w: w, kind: kind, group: fmt.Sprint("g", i), topic: topic})
				}
				test(w, members)
			})
		})
	}
}

// A streams group has no tasks during its initial delay, and must count all the same.
func TestGroupsCountFromTheirJoin(t *testing.T) {
	forEachType(t, "orders", func(w *world, m []*subscriberOf) {
		expectServed(w.t, "joining at once", "++--", m...)
		pass(5 * time.Second)
		expectServed(w.t, "with assignments", "++--", m...)
		w.takeOver()
		expectServed(w.t, "at the next coordinator", "--++", m[3], m[2], m[1], m[0])
		m[0].epoch = epochLeaves
		expectServed(w.t, "one group stops", "+++-", m...)
		pass(time.Minute)
		synctest.Wait()
		expectServed(w.t, "all sessions have expired", "+", m[3])
	})
}

func TestGroupsCountTopicsThatComeLater(t *testing.T) {
	forEachType(t, "later", func(w *world, m []*subscriberOf) {
		expectServed(w.t, "without the topic", "++++", m...)
		w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "later", Partitions: 3, Groups: 1}))
		pass(5 * time.Second)
		expectServed(w.t, "with the topic", "++--", m...)
		w.takeOver()
		expectServed(w.t, "at the next coordinator", "++--", m...)
	})
}

func TestRunningGroupsMayGrowFurtherThanNewOnes(t *testing.T) {
	forEachType(t, "orders", func(w *world, m []*subscriberOf) {
		expectServed(w.t, "joining", "++-", m[:3]...)
		w.apply(fsm.Control(fsm.KindCreatePartitions, fsm.CreatePartitions{Topic: 1, Total: 6, Groups: 1}))
		pass(5 * time.Second)
		expectServed(w.t, "up to the limit", "++-", m[:3]...)
		w.apply(fsm.Control(fsm.KindCreatePartitions, fsm.CreatePartitions{Topic: 1, Total: 7, Groups: 1}))
		expectServed(w.t, "beyond it", "---", m[:3]...)
	})
}

// Groups from an earlier build, or from a coordinator with more memory, continue.
func TestGroupsAboveALowerLimitContinue(t *testing.T) {
	forEachType(t, "orders", func(w *world, m []*subscriberOf) {
		expectServed(w.t, "joining", "++", m[:2]...)
		pass(5 * time.Second)
		if m[0].kind == shareProtocol { // with two topics it counts more than the targets that the next coordinator loads
			w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "second", Partitions: 1, Groups: 1}))
			expectServed(w.t, "a second member", "+", &subscriberOf{w: w, kind: shareProtocol, group: m[0].group, id: "2", topic: "second"})
		}
		expectServed(w.t, "with assignments", "++", m[:2]...)
		w.limitAssigned(1)
		w.takeOver()
		w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "other", Partitions: 3, Groups: 1}))
		expectServed(w.t, "above the limit", "++-", m[:3]...)
	})
}

func TestPartitionsCountUntilTheyAreRevoked(t *testing.T) {
	inWorld(t, func(w *world) {
		w.limitAssigned(6)
		a := &subscriberOf{w: w, kind: consumerProtocol, group: "a", topic: "orders"}
		b := &subscriberOf{w: w, kind: consumerProtocol, group: "b", topic: "orders"}
		expectServed(t, "joining", "+-", a, b)
		a.topic = "none"
		expectServed(t, "unsubscribed, but not revoked", "+-", a, b)
	})
}

// Members may come and go above the limit, and the next coordinator counts targets that no member has taken yet.
func TestRebalanceAboveTheLimit(t *testing.T) {
	inWorld(t, func(w *world) {
		a, b := &epochClient{w: w, id: "a", topics: []string{"orders"}}, &epochClient{w: w, id: "b", topics: []string{"orders"}}
		a.beat(true)
		w.limitAssigned(1)
		if r := b.beat(true); r.ErrorCode != codeNone {
			t.Fatal(*r.ErrorMessage)
		}
		w.limitAssigned(20)
		w.apply(fsm.Control(fsm.KindCreatePartitions, fsm.CreatePartitions{Topic: 1, Total: 20, Groups: 1}))
		b.beat(false)
		w.takeOver()
		w.expectCounted(20)
	})
}

func TestGroupThatLosesItsNameDoesNotCount(t *testing.T) {
	inWorld(t, func(w *world) {
		w.upgrade()
		w.limitAssigned(6)
		w.holdLog()
		go w.resetSharePartition()
		synctest.Wait()
		go (&subscriberOf{w: w, kind: consumerProtocol, group: "g", topic: "orders"}).beat()
		synctest.Wait()
		w.release()
		synctest.Wait()
		expectServed(t, "g has become a share group", "+", &subscriberOf{w: w, kind: consumerProtocol, group: "other", topic: "orders"})
	})
}

func TestStandbyTasksCount(t *testing.T) {
	inWorld(t, func(w *world) {
		w.offerStreams(false)
		w.limitAssigned(5)
		a, b := w.thread("a1"), w.thread("b1")
		a.hears("GROUP_MAX_SIZE_REACHED")
		if a.missing != nil {
			t.Errorf("a group that was refused creates %v", a.missing)
		}
		w.limitAssigned(6)
		a.beat()
		w.limitAssigned(5)
		b.hears("GROUP_MAX_SIZE_REACHED")
		w.limitAssigned(6)
		b.beat()
		if a.epoch == epochJoins || b.epoch == epochJoins {
			t.Error("three active and three standby tasks do not fit into six")
		}
	})
}

func TestSharedPartitionsCountTwice(t *testing.T) {
	inWorld(t, func(w *world) {
		w.upgrade()
		w.limitAssigned(6)
		w.shareBeat("a", 0, "epoch 2 has 3")
		w.limitAssigned(5)
		w.shareBeat("b", 0, "GROUP_MAX_SIZE_REACHED")
		w.limitAssigned(6)
		w.shareBeat("b", 0, "epoch 3 has 3")
		w.shareBeat("c", 0, "epoch 4 has 2")
		w.expectCounted(6) // although a and b have yet to hear of their new targets
	})
}

func TestGroupsCountWhileTheyUseTheConsumerProtocol(t *testing.T) {
	inWorld(t, func(w *world) {
		w.upgrade()
		classic, modern := w.classicClient(true), &epochClient{w: w, id: "b", topics: []string{"orders"}}
		run := func() {
			for range 30 {
				classic.next()
				pass(time.Second)
				synctest.Wait()
			}
		}
		run()
		w.limitAssigned(2)
		if r := modern.beat(true); r.ErrorCode != kerr.GroupMaxSizeReached.Code || w.coordinator().List()[0].GroupType != "classic" {
			t.Fatalf("without room: code %d, %+v", r.ErrorCode, w.coordinator().List())
		}
		w.limitAssigned(3)
		if r := modern.beat(true); r.ErrorCode != codeNone {
			t.Fatalf("with room: %s", *r.ErrorMessage)
		}
		w.expectCounted(3)
		modern.leave(epochLeaves)
		run()
		if w.coordinator().List()[0].GroupType != "classic" {
			t.Errorf("not downgraded: %+v", w.coordinator().List())
		}
		w.expectCounted(0)
	})
}

// The next coordinator does not know what a group without targets has asked for.
func TestGroupInItsInitialDelayCountsAtTheNextCoordinator(t *testing.T) {
	inWorld(t, func(w *world) {
		w.offerStreams(false)
		w.limitAssigned(6)
		a, b := &subscriberOf{w: w, kind: streamsProtocol, group: "a", topic: "orders"}, &subscriberOf{w: w, kind: streamsProtocol, group: "b", topic: "orders"}
		expectServed(t, "joining", "+-", a, b)
		w.takeOver()
		expectServed(t, "at the next coordinator", "+-", b, a)
	})
}

func TestGroupCannotPileUpPartitionsThatItDoesNotRevoke(t *testing.T) {
	inWorld(t, func(w *world) {
		w.upgrade()
		w.limitAssigned(9)
		for i := range 10 {
			m := &subscriberOf{w: w, kind: consumerProtocol, group: "g", id: fmt.Sprint(i), topic: fmt.Sprint("t", i)}
			w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: m.topic, Partitions: 3, Groups: 1}))
			if m.beat() == codeNone {
				m.topic = "none"
				expectServed(t, "unsubscribing", "+", m)
			}
		}
		w.expectCounted(9)
	})
}

func TestStatusAndLogTellOfTheLimit(t *testing.T) {
	forEachType(t, "orders", func(w *world, m []*subscriberOf) {
		for i, want := range []string{"0 0", "0 1", "1 0", "1 0", "1 0"} {
			if problems, warnings := finding.Messages(w.coordinator().Findings()); fmt.Sprint(len(problems), len(warnings)) != want {
				w.t.Errorf("after %d joins: problems %q, warnings %q", i, problems, warnings)
			}
			m[i%len(m)].beat()
		}
		if n := strings.Count(w.logged.String(), "refused to assign"); n != 1 {
			w.t.Errorf("two refusals in a row are logged %d times", n)
		}
	})
}

// A group stays as long as its offsets do.
func TestGroupGivesBackTheMemoryOfItsPartitions(t *testing.T) {
	heap := func() int64 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		return int64(m.HeapAlloc)
	}
	forEachType(t, "wide", func(w *world, members []*subscriberOf) {
		const partitions = 10_000
		w.limitAssigned(1 << 20)
		w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "wide", Partitions: partitions, Groups: 1}))
		before := heap()
		expectServed(w.t, "joining", "++++", members...)
		pass(5 * time.Second)
		expectServed(w.t, "with assignments", "++++", members...)
		for _, m := range members {
			m.epoch = epochLeaves
		}
		expectServed(w.t, "leaving", "++++", members...)
		if each := (heap() - before) / (4 * partitions); each > 48 { // a share group keeps its start offsets
			w.t.Errorf("%d bytes stay for each partition", each)
		}
	})
}
