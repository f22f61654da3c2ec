package coordinator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// modernClient is a member that behaves like Java's consumer: it keeps its last assignment
// and reports it.
type modernClient struct {
	w        *fixture
	id       string
	instance string
	topics   []string
	pattern  string
	denied   []string // topics that it may not see
	epoch    int32
	has      []fsm.TP
}

// sendHeartbeat sends a heartbeat and handles its response. full sends all fields.
func (m *modernClient) sendHeartbeat(full bool) *kmsg.ConsumerGroupHeartbeatResponse {
	m.w.t.Helper()
	seed := m.w.catalog.Catalog.TopicSeed
	req := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	req.Group, req.MemberID, req.MemberEpoch = "g", m.id, m.epoch
	if m.instance != "" {
		req.InstanceID = &m.instance
	}
	if full || m.epoch == joinEpoch {
		req.RebalanceTimeoutMillis, req.SubscribedTopicNames = 10_000, append([]string{}, m.topics...)
		if m.pattern != "" {
			req.SubscribedTopicRegex = &m.pattern
		}
	}
	req.Topics = []kmsg.ConsumerGroupHeartbeatRequestTopic{}
	for _, tp := range m.has {
		req.Topics = append(req.Topics, kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: seed.ID(tp.Topic), Partitions: []int32{tp.Partition}})
	}
	answers := make(chan *kmsg.ConsumerGroupHeartbeatResponse, 1)
	h := &ModernHeartbeat{ConsumerGroupHeartbeatRequest: req, Respond: func(r *kmsg.ConsumerGroupHeartbeatResponse) { answers <- r }}
	c := m.w.coordinator()
	if c.MatchPattern(h) {
		if h.Matches != nil { // as the proxy does
			h.Matches.Topics = slices.DeleteFunc(h.Matches.Topics, func(name string) bool { return slices.Contains(m.denied, name) })
		}
		c.ModernHeartbeat(h)
	}
	resp := <-answers
	switch {
	case resp.ErrorCode == kerr.FencedMemberEpoch.Code, resp.ErrorCode == kerr.UnknownMemberID.Code:
		m.epoch, m.has = joinEpoch, nil // it has lost its partitions, and joins again
	case resp.ErrorCode != 0:
	default:
		m.epoch = resp.MemberEpoch
		if resp.Assignment != nil {
			m.has = nil
			for _, t := range resp.Assignment.Topics {
				for _, p := range t.Partitions {
					m.has = append(m.has, fsm.TP{Topic: seed.Topic(t.TopicID), Partition: p})
				}
			}
		}
	}
	return resp
}

func (m *modernClient) leave(epoch int32) int16 {
	m.epoch = epoch
	code := m.sendHeartbeat(false).ErrorCode
	m.epoch, m.has = joinEpoch, nil
	return code
}

func (m *modernClient) commit(epoch, partition int32) int16 {
	done := make(chan int16, 1)
	m.w.coordinator().Commit(Committer{MemberID: m.id, Generation: epoch, Version: 9},
		consumers.OffsetCommit{Group: "g", RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: fsm.TP{Topic: 1, Partition: partition}, Offset: 1}}},
		func(code int16, codes []int16) { done <- max(code, slices.Max(append(codes, 0))) })
	return <-done
}

// expectDisjoint fails the test if two members have the same partition.
func expectDisjoint(t *testing.T, members ...*modernClient) (all []fsm.TP) {
	t.Helper()
	for _, m := range members {
		if overlap(all, m.has) {
			t.Fatalf("%v are somebody else's, too", m.has)
		}
		all = union(all, m.has)
	}
	return all
}

func expectEpochs(t *testing.T, what, want string, members ...*modernClient) {
	t.Helper()
	got := ""
	for _, m := range members {
		got += fmt.Sprintf("%s@%d:%d ", m.id, m.epoch, len(m.has))
	}
	if got != want+" " {
		t.Errorf("%s: %s, want %s", what, got, want)
	}
}

// Partitions move between members, one heartbeat at a time. The next coordinator continues the reconciliation, and a heartbeat that
// changes nothing is not committed.
func TestReconciliation(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a, b := &modernClient{w: w, id: "a", topics: []string{"orders"}}, &modernClient{w: w, id: "b", topics: []string{"orders"}}
		a.sendHeartbeat(true)
		expectEpochs(t, "the first member", "a@2:3", a)
		b.sendHeartbeat(true)
		expectEpochs(t, "the second joins", "a@2:3 b@3:0", a, b)
		a.sendHeartbeat(false)
		expectEpochs(t, "the first is asked to give one up", "a@2:2 b@3:0", a, b)
		w.failOver()
		b.sendHeartbeat(false)
		expectEpochs(t, "it has not said that it did", "a@2:2 b@3:0", a, b)
		a.sendHeartbeat(false)
		b.sendHeartbeat(false)
		expectEpochs(t, "it has", "a@3:2 b@3:1", a, b)
		for _, c := range []struct {
			epoch, partition int32
			code             int16
		}{{3, 1, 0}, {2, 1, 0}, {2, 0, kerr.StaleMemberEpoch.Code}, {9, 1, kerr.StaleMemberEpoch.Code}} { // it no longer has partition 0
			if code := a.commit(c.epoch, c.partition); code != c.code {
				t.Errorf("a commit in epoch %d for partition %d: code %d, want %d", c.epoch, c.partition, code, c.code)
			}
		}
		before := w.entries
		for range 5 {
			advanceClock(5 * time.Second)
			a.sendHeartbeat(false)
			b.sendHeartbeat(true)
			w.failOver()
		}
		if w.entries != before {
			t.Errorf("%d entries for heartbeats that change nothing", w.entries-before)
		}
		if d, ok := w.coordinator().DescribeConsumer("g"); !ok || d.State != "Stable" || len(d.Members) != 2 || d.AssignorName != uniformAssignor {
			t.Errorf("%+v", d)
		}
		a.leave(leaveEpoch)
		b.sendHeartbeat(false)
		expectEpochs(t, "the first has left", "b@4:3", b)
		advanceClock(46 * time.Second) // no heartbeat for a whole session timeout
		if code := b.sendHeartbeat(false).ErrorCode; code != kerr.UnknownMemberID.Code {
			t.Errorf("after its session: code %d", code)
		}
	})
}

// A static member that returns gets its partitions at once, and no other member notices.
func TestStaticMemberOfModernGroup(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a, b := &modernClient{w: w, id: "a", instance: "one", topics: []string{"orders"}}, &modernClient{w: w, id: "b", topics: []string{"orders"}}
		a.sendHeartbeat(true)
		for range 3 {
			b.sendHeartbeat(false)
			a.sendHeartbeat(false)
		}
		expectEpochs(t, "at first", "a@3:2 b@3:1", a, b)
		again := &modernClient{w: w, id: "a2", instance: "one", topics: []string{"orders"}}
		if code := again.sendHeartbeat(true).ErrorCode; code != kerr.UnreleasedInstanceID.Code {
			t.Errorf("while the first is there: code %d", code)
		}
		if code := a.leave(staticLeaveEpoch); code != 0 {
			t.Errorf("leaves for a while: code %d", code)
		}
		again.sendHeartbeat(true)
		b.sendHeartbeat(false)
		expectEpochs(t, "it is back", "a2@3:2 b@3:1", again, b)
		a.epoch = 3
		if code := a.sendHeartbeat(false).ErrorCode; code != kerr.FencedInstanceID.Code {
			t.Errorf("the old one: code %d", code)
		}
		again.leave(staticLeaveEpoch)
		again.epoch = 3
		if code := again.sendHeartbeat(false).ErrorCode; code != kerr.FencedMemberEpoch.Code {
			t.Errorf("it has left, and goes on: code %d", code)
		}
		again.sendHeartbeat(true)
		a.epoch = joinEpoch
		if code := a.sendHeartbeat(true).ErrorCode; code != kerr.UnreleasedInstanceID.Code {
			t.Errorf("its name, when it is back under the same id: code %d", code)
		}
		again.leave(leaveEpoch)
		b.leave(leaveEpoch)
		w.coordinator().DropDeleted(func(string) bool { return true })
		if n := len(w.coordinator().List()); n != 1 {
			t.Errorf("%d groups while the catalog has it", n)
		}
		w.coordinator().DropDeleted(func(string) bool { return false })
		if n := len(w.coordinator().List()); n != 0 {
			t.Errorf("%d groups when the catalog has none", n)
		}
	})
}

// A pattern also matches new topics.
func TestPattern(t *testing.T) {
	withFixture(t, func(w *fixture) {
		a := &modernClient{w: w, id: "a", pattern: "ord.*|bills"}
		a.sendHeartbeat(true)
		expectEpochs(t, "one topic", "a@2:3", a)
		w.mu.Lock()
		w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "bills", Partitions: 2, Groups: 1}))
		w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "my-orders", Partitions: 2, Groups: 1}))
		w.mu.Unlock()
		a.sendHeartbeat(false)
		expectEpochs(t, "another", "a@3:5", a)
		described, _ := w.coordinator().DescribeConsumer("g")
		a.pattern = "ord.*"
		a.sendHeartbeat(true)
		if was := *described.Members[0].SubscribedTopicRegex; was != "ord.*|bills" {
			t.Errorf("an answer changed with the group, while it may be on its way: %q", was)
		}
		a.pattern = "("
		if code := a.sendHeartbeat(true).ErrorCode; code != kerr.InvalidRegularExpression.Code {
			t.Errorf("no pattern: code %d", code)
		}
	})
}

// Whatever the members do and whichever node coordinates, no two members have the same
// partition at the same time. In the end every partition has an owner.
func TestRandomReconciliation(t *testing.T) {
	for seed := range uint64(300) {
		t.Run(fmt.Sprint("seed-", seed), func(t *testing.T) {
			withFixture(t, func(w *fixture) { w.disturbModernGroup(rand.New(rand.NewPCG(seed, 848))) })
		})
	}
}

func (w *fixture) disturbModernGroup(r *rand.Rand) {
	t := w.t
	w.apply(fsm.Control(fsm.KindCreateTopic, fsm.CreateTopic{Name: "bills", Partitions: 2, Groups: 1}))
	subscriptions := [][]string{{"orders"}, {"bills"}, {"bills", "orders"}}
	members := make([]*modernClient, 3)
	for i := range members {
		members[i] = &modernClient{w: w, id: string(rune('a' + i)), topics: subscriptions[2]}
	}
	for range 60 {
		m := members[r.IntN(len(members))]
		switch r.IntN(12) {
		case 0:
			w.failOver()
		case 1:
			m.topics = subscriptions[r.IntN(len(subscriptions))]
			m.sendHeartbeat(true)
		case 2:
			m.leave(leaveEpoch)
		case 3:
			advanceClock(time.Duration(r.IntN(12)) * time.Second)
			for _, m := range members { // a removed member learns of it before others get its partitions
				if m.epoch != joinEpoch {
					m.sendHeartbeat(false)
				}
			}
		default:
			m.sendHeartbeat(r.IntN(3) == 0)
		}
		expectDisjoint(t, members...)
	}
	for _, m := range members {
		m.topics = subscriptions[2]
	}
	for range 8 {
		for _, m := range members {
			m.sendHeartbeat(true)
			expectDisjoint(t, members...)
		}
	}
	if all := expectDisjoint(t, members...); len(all) != 5 {
		t.Errorf("only %v have an owner", all)
	}
	for _, m := range members {
		if len(m.has) < 1 || len(m.has) > 2 {
			t.Errorf("%s has %d of 5 partitions", m.id, len(m.has))
		}
	}
}

func TestAssignors(t *testing.T) {
	partitions := map[uint64]int32{1: 4, 2: 4, 3: 1}
	members := func() []*subscriber {
		all := []*subscriber{{id: "c", topics: []uint64{1, 2}}, {id: "b", topics: []uint64{1, 2}}, {id: "z", instance: "s", topics: []uint64{1, 2, 3, 9}}}
		sortSubscribers(all)
		return all
	}
	show := func(all []*subscriber) (s string) {
		for _, m := range all {
			slices.SortFunc(m.newTarget, fsm.TP.Compare)
			s += m.id + fmt.Sprint(m.newTarget)
		}
		return s
	}
	ranges := members()
	assignRange(ranges, partitions)
	if got, want := show(ranges), "z[1/0 1/1 2/0 2/1 3/0]b[1/2 2/2]c[1/3 2/3]"; got != want {
		t.Errorf("ranges: %s, want %s", got, want)
	}
	even := members()
	assignUniform(even, partitions)
	evenly := show(even)
	for _, m := range even {
		if len(m.newTarget) != 3 {
			t.Errorf("evenly: %s", evenly)
		}
		m.oldTarget, m.newTarget = m.newTarget, nil
	}
	again := even[:2]
	kept := [][]fsm.TP{again[0].oldTarget, again[1].oldTarget}
	assignUniform(again, partitions)
	left := show(again)
	for i, m := range again {
		if len(without(kept[i], m.newTarget)) > 0 || len(m.newTarget) < 4 {
			t.Errorf("when one has left, %s, which had %v", left, kept[i])
		}
	}
}
