package coordinator

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/kafkawire"
)

// classicClient behaves like Java's consumer with the classic protocol, one request at each step.
type classicClient struct {
	*consumer
	cooperative bool
	next        func()
	owns        []int32
}

func (w *fixture) classicClient(cooperative bool) *classicClient {
	m := &classicClient{consumer: w.consumer(""), cooperative: cooperative}
	m.next = m.sendJoin
	return m
}

// mustRejoin reports whether an error code makes the member rejoin. No code may make it lose its partitions.
func (m *classicClient) mustRejoin(code int16) bool {
	if code == kerr.UnknownMemberID.Code && len(m.owns) == 0 { // it was joining at the last coordinator
		m.id = ""
	} else if !slices.Contains([]int16{0, kerr.RebalanceInProgress.Code, kerr.MemberIDRequired.Code, kerr.NotCoordinator.Code}, code) {
		m.w.t.Fatalf("%s owns %v: %v", m.id, m.owns, kerr.ErrorForCode(code))
	}
	if code != 0 {
		m.next = m.sendJoin
	}
	return code != 0
}

func (m *classicClient) sendJoin() {
	if !m.cooperative {
		m.owns = nil
	}
	r, answers := m.request(), make(chan *kmsg.JoinGroupResponse, 1)
	r.Protocols[0].Metadata = (&kmsg.ConsumerMemberMetadata{Version: 1, Topics: m.topics,
		OwnedPartitions: []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "orders", Partitions: m.owns}}}).AppendTo(nil)
	m.w.coordinator().Join(r, Client{}, func(r *kmsg.JoinGroupResponse) { answers <- r })
	m.joins, m.next = answers, func() {
		if len(answers) > 0 && !m.mustRejoin(m.joined()) {
			m.next = m.sendSync
		}
	}
}

// sendSync assigns the partitions, except those that another member still owns.
func (m *classicClient) sendSync() {
	r := &kmsg.SyncGroupRequest{Version: 5, Group: "g", MemberID: m.id, Generation: m.generation, ProtocolType: m.told.ProtocolType, Protocol: m.told.Protocol}
	owners := make(map[int32]string)
	for _, o := range m.told.Members {
		s, _ := kafkawire.ReadSubscription(o.ProtocolMetadata)
		for _, p := range s.OwnedPartitions[0].Partitions {
			owners[p] = o.MemberID
		}
	}
	for i, o := range m.told.Members {
		gets := slices.DeleteFunc([]int32{0, 1, 2}, func(p int32) bool {
			return int(p)%len(m.told.Members) != i || owners[p] != "" && owners[p] != o.MemberID
		})
		a := kmsg.ConsumerMemberAssignment{Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "orders", Partitions: gets}}}
		r.GroupAssignment = append(r.GroupAssignment, kmsg.SyncGroupRequestGroupAssignment{MemberID: o.MemberID, MemberAssignment: a.AppendTo(nil)})
	}
	answers := make(chan *kmsg.SyncGroupResponse, 1)
	m.w.coordinator().Sync(r, func(r *kmsg.SyncGroupResponse) { answers <- r })
	m.syncs, m.next = answers, func() {
		if len(answers) == 0 || m.mustRejoin(m.synced()) {
			return
		}
		a, _ := kafkawire.ReadAssignment([]byte(m.has))
		before := m.owns
		if m.owns, m.next = nil, func() { _ = m.mustRejoin(m.commit(1)) || m.mustRejoin(m.heartbeat()) }; len(a.Topics) > 0 {
			m.owns = a.Topics[0].Partitions
		}
		if slices.ContainsFunc(before, func(p int32) bool { return !slices.Contains(m.owns, p) }) {
			m.next = m.sendJoin
		}
	}
}

// Members are replaced one by one, at any moment of a rebalance and through new coordinators. No partition ever
// has two owners, no commit is refused, and in the end each member has one partition.
func TestRollingChangeOfProtocol(t *testing.T) {
	for seed := range uint64(40) {
		withFixture(t, func(w *fixture) {
			w.upgrade()
			rnd, cooperative := rand.New(rand.NewPCG(seed, 0)), seed%2 == 0
			classic, modern := []*classicClient{w.classicClient(cooperative), w.classicClient(cooperative), w.classicClient(cooperative)}, make([]*modernClient, 3)
			run := func(steps int) (owned []int32) {
				for range steps {
					if i := rnd.IntN(3); classic[i] != nil {
						classic[i].next()
					} else if r := modern[i].sendHeartbeat(false); r.ErrorCode != 0 {
						t.Fatalf("seed %d: %s", seed, *r.ErrorMessage)
					}
					advanceClock(200 * time.Millisecond)
					synctest.Wait()
					if owned = ownedBy(classic, modern); len(slices.Compact(slices.Clone(owned))) < len(owned) {
						t.Fatalf("seed %d: owned are %v", seed, owned)
					}
				}
				return owned
			}
			for _, want := range []string{"consumer", "classic"} {
				for i := range 3 {
					run(rnd.IntN(60))
					if rnd.IntN(3) == 0 {
						w.failOver()
					}
					if classic[i] != nil {
						w.leave(classic[i].consumer)
						classic[i], modern[i] = nil, &modernClient{w: w, id: fmt.Sprint(i), topics: []string{"orders"}}
					} else {
						modern[i].leave(leaveEpoch)
						classic[i] = w.classicClient(cooperative)
					}
				}
				if owned, g := run(250), w.coordinator().List()[0]; len(owned) != 3 || g.GroupType != want || g.GroupState != "Stable" {
					t.Fatalf("seed %d: %+v owns %v, want a stable %s group", seed, g, owned, want)
				}
			}
		})
	}
}

func ownedBy(classic []*classicClient, modern []*modernClient) (owned []int32) {
	for i, m := range classic {
		if m != nil {
			owned = append(owned, m.owns...)
			continue
		}
		for _, tp := range modern[i].has {
			owned = append(owned, tp.Partition)
		}
	}
	slices.Sort(owned)
	return owned
}

func TestCustomAssignorPreventsUpgrade(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.upgrade()
		m := w.consumer("")
		w.settle(m)
		if r := (&modernClient{w: w, id: "a", topics: []string{"orders"}}).sendHeartbeat(true); r.ErrorCode != kerr.GroupIDNotFound.Code || !strings.Contains(*r.ErrorMessage, "custom assignor") || m.heartbeat() != 0 {
			t.Errorf("%+v", r)
		}
	})
}

// A classic member that only sends heartbeats is removed after its rebalance timeout.
func TestClassicMemberThatNeverJoinsAgain(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.upgrade()
		old, next := w.classicClient(false), &modernClient{w: w, id: "a", topics: []string{"orders"}}
		for len(old.owns) == 0 {
			old.next()
			advanceClock(time.Second)
		}
		for range 7 {
			next.sendHeartbeat(false)
			if len(next.has) > 0 || old.heartbeat() != kerr.RebalanceInProgress.Code {
				t.Fatalf("the new member has %v", next.has)
			}
			advanceClock(3 * time.Second)
		}
		next.sendHeartbeat(false)
		if !slices.Equal(next.has, []fsm.TP{{Topic: 1}, {Topic: 1, Partition: 1}, {Topic: 1, Partition: 2}}) {
			t.Errorf("the new member has %v", next.has)
		}
	})
}

func TestPartitionOwnersAfterUpgrade(t *testing.T) {
	claims := func(generation int32, partitions ...int32) consumers.OfferedProtocol {
		return consumers.OfferedProtocol{Metadata: (&kmsg.ConsumerMemberMetadata{Version: 2, Generation: generation,
			OwnedPartitions: []kmsg.ConsumerMemberMetadataOwnedPartition{{Topic: "orders", Partitions: partitions}}}).AppendTo(nil)}
	}
	stale, owner := new(classicMember), new(classicMember)
	stale.Protocols, owner.Protocols = []consumers.OfferedProtocol{claims(3, 0, 1)}, []consumers.OfferedProtocol{claims(-1), claims(4, 1, 2)}
	g := new(group)
	g.memberList = []*classicMember{stale, owner}
	all, ok := g.toModernMembers(&Topics{ByName: map[string]Topic{"orders": {Partitions: 3}}}, 5)
	if !ok || !slices.Equal(all[0].Revoking, []fsm.TP{{}}) || !slices.Equal(all[1].Revoking, []fsm.TP{{Partition: 1}, {Partition: 2}}) {
		t.Errorf("%+v", all)
	}
}

func TestFullGroupIsNotUpgraded(t *testing.T) {
	withFixture(t, func(w *fixture) {
		w.upgrade()
		s := *w.settings.Load()
		s.ConsumerMaxSize = 1
		w.settings.Store(&s)
		old := w.classicClient(false)
		for len(old.owns) == 0 {
			old.next()
			advanceClock(time.Second)
		}
		r := (&modernClient{w: w, id: "a", topics: []string{"orders"}}).sendHeartbeat(true)
		if r.ErrorCode != kerr.GroupIDNotFound.Code || !strings.Contains(*r.ErrorMessage, "group.consumer.max.size") || old.heartbeat() != 0 {
			t.Errorf("%+v", r)
		}
	})
}
