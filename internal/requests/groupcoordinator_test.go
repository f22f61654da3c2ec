package requests_test

import (
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/groups/coordinator"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/proxy"
)

// consumer is the only member of the consumer group "billing".
type consumer struct {
	id         string
	generation int32

	subscription []byte
}

func (m *consumer) join(t *testing.T, c *coordinator.Coordinator) {
	t.Helper()
	req := kmsg.NewPtrJoinGroupRequest()
	req.Version, req.Group, req.ProtocolType, req.SessionTimeoutMillis, req.RebalanceTimeoutMillis = 3, "billing", "consumer", 60_000, 60_000
	req.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: m.subscription}}
	joined := make(chan *kmsg.JoinGroupResponse, 1)
	c.Join(req, coordinator.Client{ID: "app"}, func(r *kmsg.JoinGroupResponse) { joined <- r })
	r := <-joined
	if r.ErrorCode != 0 {
		t.Fatalf("JoinGroup: code %d", r.ErrorCode)
	}
	m.id, m.generation = r.MemberID, r.Generation
}

// sync asks for the assignment. If given is not empty, the member first assigns that to itself.
func (m *consumer) sync(c *coordinator.Coordinator, given string) (string, int16) {
	req := kmsg.NewPtrSyncGroupRequest()
	req.Version, req.Group, req.MemberID, req.Generation = 3, "billing", m.id, m.generation
	if given != "" {
		req.GroupAssignment = []kmsg.SyncGroupRequestGroupAssignment{{MemberID: m.id, MemberAssignment: []byte(given)}}
	}
	synced := make(chan *kmsg.SyncGroupResponse, 1)
	c.Sync(req, func(r *kmsg.SyncGroupResponse) { synced <- r })
	r := <-synced
	return string(r.MemberAssignment), r.ErrorCode
}

func (m *consumer) heartbeat(c *coordinator.Coordinator) int16 {
	req := kmsg.NewPtrHeartbeatRequest()
	req.Group, req.MemberID, req.Generation = "billing", m.id, m.generation
	return c.Heartbeat(req)
}

func (m *consumer) commit(c *coordinator.Coordinator, topic uint64, offset int64) int16 {
	done := make(chan int16, 1)
	c.Commit(coordinator.Committer{MemberID: m.id, Generation: m.generation, Version: 8},
		consumers.OffsetCommit{Group: "billing", RetentionMs: -1, Offsets: []consumers.OffsetToCommit{{TP: fsm.TP{Topic: topic}, Offset: offset, LeaderEpoch: consumers.LeaderEpochOf(2)}}},
		func(code int16, _ []int16) { done <- code })
	return <-done
}

// The catalog's next leader knows the members, their generation, their assignments and their
// offsets. The former coordinator can change nothing.
func TestGroupCoordinatorFollowsTheCatalog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		topic := r.Create(r.Members[1], "orders", 1)
		var m consumer
		first, c := awaitCoordinator(r)
		m.join(t, c)
		if has, code := m.sync(c, "all"); has != "all" || code != 0 {
			t.Fatalf("SyncGroup: %q, code %d", has, code)
		}
		if code := m.commit(c, topic.ID, 7); code != 0 {
			t.Fatalf("a commit: code %d", code)
		}
		generation := m.generation
		r.Stop(first.ID)
		if code := m.heartbeat(c); code != kerr.NotCoordinator.Code {
			t.Errorf("a heartbeat to the coordinator that has stopped: code %d", code)
		}
		second, next := awaitCoordinator(r)
		if code := m.heartbeat(next); code != 0 {
			t.Errorf("a heartbeat to the next one: code %d", code)
		}
		if has, code := m.sync(next, ""); has != "all" || code != 0 || m.generation != generation {
			t.Errorf("SyncGroup at the next one: %q, code %d", has, code)
		}
		committed, err := second.Cluster.Committed(r.Ctx(), []string{"billing"})
		if err != nil || len(committed["billing"]) != 1 || committed["billing"][0] != (proxy.CommittedOffset{Topic: "orders", Offset: 7, LeaderEpoch: 2}) {
			t.Errorf("committed is %v, %v", committed, err)
		}
		if code := m.commit(next, topic.ID, 8); code != 0 {
			t.Errorf("a commit at the next one: code %d", code)
		}
	})
}

// A node that is asked before the election is over waits for its coordinator. One that follows another does not.
func TestAwaitCoordinator(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		first, _ := awaitCoordinator(r)
		if other := r.Members[first.ID%3+1]; other.Cluster.AwaitCoordinator(r.Ctx()) {
			t.Errorf("node %d coordinates beside node %d", other.ID, first.ID)
		}
		r.Stop(first.ID)
		var left []int32
		for id, m := range r.Members {
			left = append(left, id)
			r.Until("the loss of the leader", func() bool { return m.Node.Catalog().Leader.Get() != first.ID })
		}
		has := watch.Gather(left, func(id int32) bool { return r.Members[id].Cluster.AwaitCoordinator(r.Ctx()) })
		if !has[left[0]] && !has[left[1]] {
			t.Error("no node has waited for its coordinator")
		}
	})
}
