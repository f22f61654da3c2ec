package sharepartition_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/proxy"
)

// The consumer holds its last attempt for a moment, and asks again at once.
func TestNodesTakeTurnsWithLastAttempts(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(groupconfig.DeliveryLimit, "2")
		w.produce(100)
		m, waits := w.member(), w.member()
		m.gets(100, "0-99#1")
		waits.oneNode = false
		got := make(chan string)
		go func() { got <- waits.fetch(100) }()
		w.pass(time.Second / 10)
		m.acks(0, ack(release, 0, 99))
		if records := <-got; records != "" {
			t.Fatalf("a request that was waiting gets %s", records)
		}
		var first, last time.Duration = time.Hour, 0
		for n, began := 0, time.Now(); n < 100; w.pass(20 * time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatalf("only %d last attempts came", n)
			}
			if waits.fetch(100) != "" {
				at := time.Duration(time.Now().UnixNano()) % (1500 * time.Millisecond)
				n, first, last = n+1, min(first, at), max(last, at)
			}
		}
		if first < 500*time.Millisecond || last >= 750*time.Millisecond {
			t.Errorf("the second of three nodes delivers from %s to %s of a round", first, last)
		}
	})
}

// Of four members, two have only partition 1.
func TestMemberOfOneNodeNeedsNoTurn(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(groupconfig.DeliveryLimit, "2")
		_, c := w.Coordinator()
		id, epochs := "", make(map[string]int32)
		for name := range strings.FieldsSeq("a b c d a b c d a b c d") {
			done := make(chan *kmsg.ShareGroupHeartbeatResponse, 1)
			c.ShareHeartbeat(&kmsg.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: name, MemberEpoch: epochs[name], SubscribedTopicNames: []string{"jobs"}},
				coordinator.Client{}, func(r *kmsg.ShareGroupHeartbeatResponse) { done <- r })
			r := <-done
			if epochs[name] = r.MemberEpoch; r.Assignment != nil && len(r.Assignment.TopicPartitions) > 0 && slices.Equal(r.Assignment.TopicPartitions[0].Partitions, []int32{1}) {
				id = name
			}
			w.pass(time.Second)
		}
		w.produce(10)
		m := &member{w.LeaderOf(1).Cluster.SharePartitions.OpenShareSession("g", id), w, 1 << 20, false}
		m.gets(10, "0-9#1")
		m.acks(0, ack(release, 0, 9))
		for at := range 10 {
			m.gets(10, fmt.Sprintf("%d-%d#2", at, at))
			w.pass(250 * time.Millisecond)
		}
	})
}

func TestLastAttemptComesToAClientThatMissesEveryTurn(t *testing.T) {
	inWorld(t, func(w *world) {
		w.set(groupconfig.DeliveryLimit, "2")
		w.produce(1)
		m := w.member()
		m.gets(1, "0-0#1")
		m.acks(0, ack(release, 0, 0))
		m.oneNode = false
		for range 25 {
			w.pass(1500*time.Millisecond - time.Duration(time.Now().UnixNano())%(1500*time.Millisecond))
			if m.fetch(1) == "0-0#2" {
				return
			}
		}
		t.Error("it never comes")
	})
}

// Node 1 leads partition 0, which is idle. Node 2 has the member's backlog.
func TestMemberDoesNotWaitAtAnIdleNode(t *testing.T) {
	inWorld(t, func(w *world) {
		w.alter(map[proxy.TopicPartition]int64{w.topic.At(0): 0})
		_, c := w.Coordinator()
		joined := make(chan *kmsg.ShareGroupHeartbeatResponse, 1)
		c.ShareHeartbeat(&kmsg.ShareGroupHeartbeatRequest{GroupID: "g", MemberID: "m", SubscribedTopicNames: []string{"jobs"}}, coordinator.Client{},
			func(r *kmsg.ShareGroupHeartbeatResponse) { joined <- r })
		<-joined
		m, node := w.member(), w.LeaderOf(0).Cluster.SharePartitions
		idle, stranger := node.OpenShareSession("g", "m"), node.OpenShareSession("g", "without partitions")
		waits := func(s proxy.ShareSession, oneNode bool) time.Duration {
			began := time.Now()
			if got := s.Fetch(w.Ctx(), proxy.ShareFetch{Partitions: []proxy.TopicPartition{w.topic.At(0)}, MaxRecords: 1, MaxBytes: 1, MaxWait: time.Second, OneNode: oneNode}); got != nil {
				t.Fatal(got)
			}
			return time.Since(began)
		}
		m.gets(1, "")
		if d := waits(idle, true); d < time.Second {
			t.Errorf("an idle group waits for %s", d)
		}
		time.AfterFunc(100*time.Millisecond, func() { w.produce(100) })
		if d := waits(idle, true); d > 600*time.Millisecond {
			t.Errorf("records come elsewhere, and it waits for %s", d)
		}
		for at := range int64(50) {
			m.fetch(1)
			m.acks(0, ack(accept, at, at))
			if waits(idle, true) > 10*time.Millisecond {
				t.Fatalf("it waits in round %d", at)
			}
		}
		if waits(stranger, true) < time.Second || waits(idle, false) < time.Second {
			t.Error("a member without the partition, or one that asks all nodes, is sent on")
		}
		w.Holds(w.LeaderOf(0), 1, "the acknowledgements", func(g *fsm.Group) bool { return len(g.SharePartitions) > 0 })
		rounds := 0
		for began := time.Now(); time.Since(began) < 5*time.Second; rounds++ {
			waits(idle, true)
		}
		if rounds > 25 {
			t.Errorf("a member that takes nothing asks %d times in 5 s", rounds)
		}
	})
}
