package cluster_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/clustertest"
	"lockstep/internal/view"
	"lockstep/proxy"
)

// Committed offsets can be read from every node at once, also after their coordinator is gone.
// Commits that were checked under an earlier epoch are refused.
func TestCommitsOutliveTheirCoordinator(t *testing.T) {
	r := clustertest.Running(t, clustertest.BrokersCoordinate)
	topic := r.Create(r.Members[1], "orders", 1)
	const group = "g"
	first, epoch := r.CoordinatorOf(group, 0)
	for offset := range int64(5) {
		if code := commitAt(r, first, commitOf(group, epoch, topic, offset)); code != 0 {
			t.Fatalf("commit %d: code %d", offset, code)
		}
		for _, m := range r.Members {
			if got, want := committedAt(r, m, group), fmt.Sprintf("[{orders 0 %d m}]", offset); got != want {
				t.Fatalf("node %d reads %s, want %s", m.ID, got, want)
			}
		}
	}
	if names, err := first.Cluster.CommittedGroups(r.Ctx()); err != nil || !slices.Equal(names, []string{group}) {
		t.Errorf("groups: %v, %v", names, err)
	}
	r.Stop(first.ID)
	second, later := r.CoordinatorOf(group, first.ID)
	if got := committedAt(r, second, group); got != "[{orders 0 4 m}]" {
		t.Errorf("the next coordinator reads %s", got)
	}
	if code := commitAt(r, second, commitOf(group, later, topic, 9)); code != 0 {
		t.Fatalf("the next coordinator's commit: code %d", code)
	}
	// As if the first coordinator had been paused since it checked this commit.
	if code := commitAt(r, second, commitOf(group, epoch, topic, 5)); code != 16 {
		t.Errorf("the commit of the epoch before: code %d", code)
	}
	var refused *proxy.KafkaError
	if err := second.Cluster.DeleteGroup(r.Ctx(), group, epoch); !errors.As(err, &refused) || refused.Code != 16 {
		t.Errorf("a delete of the epoch before: %v", err)
	}
	if got := committedAt(r, second, group); got != "[{orders 0 9 m}]" {
		t.Errorf("it reads %s", got)
	}
	if err := second.Cluster.DeleteOffsets(r.Ctx(), group, later, []proxy.TopicPartition{{Topic: topic.ID, Partition: 0}}); err != nil {
		t.Error(err)
	}
	if got := committedAt(r, second, group); got != "[]" {
		t.Errorf("after the delete it reads %s", got)
	}
}

// Commits keep their order on the way to a leader on another node. When the node closes, all
// are answered.
func TestCommitsKeepTheirOrder(t *testing.T) {
	r := clustertest.Running(t, clustertest.BrokersCoordinate)
	topic := r.Create(r.Members[1], "orders", 1)
	leader := r.LeaderOf(fsm.CatalogGroup)
	group := ""
	for i := 0; group == ""; i++ {
		if m, _ := r.CoordinatorOf(fmt.Sprint("g", i), 0); m.ID != leader.ID {
			group = fmt.Sprint("g", i)
		}
	}
	m, epoch := r.CoordinatorOf(group, 0)
	const count = 5000
	var wg sync.WaitGroup
	var mu sync.Mutex
	bad := 0
	entries := m.Node.Catalog().Log().Applied().Get()
	for offset := range int64(count) {
		wg.Add(1)
		m.Cluster.CommitOffsets(commitOf(group, epoch, topic, offset), func(codes []int16) {
			defer wg.Done()
			if codes[0] != 0 {
				mu.Lock()
				bad++
				mu.Unlock()
			}
		})
	}
	if got, want := committedAt(r, m, group), fmt.Sprintf("[{orders 0 %d m}]", count-1); got != want {
		t.Errorf("read %s, want %s: a reader sees what its node has proposed before", got, want)
	}
	wg.Wait()
	if used := m.Node.Catalog().Log().Applied().Get() - entries; bad > 0 || used > count/10 {
		t.Errorf("%d of %d commits were refused; they took %d log entries", bad, count, used)
	}
	for offset := range int64(100) {
		wg.Add(1)
		m.Cluster.CommitOffsets(commitOf(group, epoch, topic, offset), func([]int16) { wg.Done() })
	}
	r.Stop(m.ID)
	wg.Wait()
	wg.Add(1)
	m.Cluster.CommitOffsets(commitOf(group, epoch, topic, 1), func([]int16) { wg.Done() })
	wg.Wait()
}

// A node removes the members that its broker has from an earlier time before it coordinates
// their consumer groups.
func TestFormerMembersAreEvicted(t *testing.T) {
	const group = "g"
	broker := &clustertest.FakeGroupBroker{Occupied: []string{group, "other"}, Err: errors.New("the broker is slow")}
	r := clustertest.Running(t, func(c *clustertest.Config) { c.GroupBroker = broker; clustertest.BrokersCoordinate(c) })
	var id int32
	r.Sees(r.Members[1], "a coordinator", func(s *view.Published) bool { id = s.View.Coordinator(group); return id > 0 })
	m := r.Members[id]
	tried := broker.Asked.Get()
	if _, err := broker.Asked.Wait(r.Ctx(), tried+2); err != nil {
		t.Fatal(err)
	}
	if epoch := m.Cluster.View().CoordinatorEpoch(group); epoch != 0 {
		t.Fatalf("it coordinates under epoch %d, with members from before", epoch)
	}
	broker.Mu.Lock()
	broker.Err = nil
	broker.Mu.Unlock()
	r.CoordinatorOf(group, 0)
	broker.Mu.Lock()
	defer broker.Mu.Unlock()
	if !slices.Contains(broker.Evicted, group) {
		t.Errorf("evicted %v", broker.Evicted)
	}
}

// Offsets of consumer groups with members are kept. The others expire on the replicated clock.
func TestOffsetsExpire(t *testing.T) {
	broker := &clustertest.FakeGroupBroker{}
	r := clustertest.Running(t, func(c *clustertest.Config) {
		c.GroupBroker = broker
		clustertest.BrokersCoordinate(c)
		c.OffsetsRetention, c.IdleAfter = time.Nanosecond, time.Millisecond
	})
	topic := r.Create(r.Members[1], "orders", 1)
	m, epoch := r.CoordinatorOf("g", 0)
	c := commitOf("g", epoch, topic, 5)
	c.Member = false
	if code := commitAt(r, m, c); code != 0 {
		t.Fatalf("code %d", code)
	}
	live := func() (ms int64) {
		if err := m.Cluster.CatalogCurrent(r.Ctx()); err != nil {
			t.Fatal(err)
		}
		m.Node.Catalog().Read(func(g *fsm.Group) { ms = g.Catalog.ConsumerGroups["g"].LastMemberMs })
		return ms
	}
	if live() != 0 {
		t.Fatal("a commit of nobody's says that there are members")
	}
	broker.Mu.Lock()
	broker.Occupied = []string{"g", "unknown"}
	broker.Mu.Unlock()
	for live() == 0 { // the replicated clock may still be at its start
		if err := m.Cluster.TouchGroups(r.Ctx()); err != nil {
			t.Fatal(err)
		}
	}
	leader := r.LeaderOf(fsm.CatalogGroup)
	for committedAt(r, m, "g") != "[]" {
		if err := leader.Cluster.ExpireOffsets(r.Ctx()); err != nil {
			t.Fatal(err)
		}
	}
	before := leader.Node.Catalog().Log().Applied().Get()
	if err := leader.Cluster.ExpireOffsets(r.Ctx()); err != nil || leader.Node.Catalog().Log().Applied().Get() != before {
		t.Errorf("an entry for nothing that could expire: %v", err)
	}
}

// The catalog's lock is held while offsets are copied.
func TestGroupNamedManyTimesIsReadOnce(t *testing.T) {
	r := clustertest.Running(t, clustertest.BrokersCoordinate)
	topic := r.Create(r.Members[1], "orders", 1)
	m, epoch := r.CoordinatorOf("g", 0)
	if code := commitAt(r, m, commitOf("g", epoch, topic, 5)); code != 0 {
		t.Fatalf("code %d", code)
	}
	names := slices.Repeat([]string{"g"}, 1<<20)
	allocs := testing.AllocsPerRun(1, func() {
		if committed, err := m.Cluster.Committed(r.Ctx(), names); err != nil || len(committed["g"]) != 1 {
			t.Errorf("committed is %v, %v", committed, err)
		}
	})
	if allocs > float64(len(names))/2 { // the nodes allocate meanwhile, too
		t.Errorf("%v allocations for %d names", allocs, len(names))
	}
}
