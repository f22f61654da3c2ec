package clustertest

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/coordinator"
	"lockstep/internal/view"
	"lockstep/internal/watch"
	"lockstep/proxy"
)

// FakeGroupBroker is the consumer group API of a broker.
type FakeGroupBroker struct {
	Mu       sync.Mutex
	Occupied []string
	Err      error
	Evicted  []string
	Asked    watch.Index
	Told     map[string][]broker.TopicOffset
}

func (b *FakeGroupBroker) CommitOffsets(_ context.Context, group string, offsets []broker.TopicOffset) (int, error) {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	if b.Err != nil {
		return 0, b.Err
	}
	if b.Told == nil {
		b.Told = make(map[string][]broker.TopicOffset)
	}
	b.Told[group] = offsets
	return 0, nil
}

func (b *FakeGroupBroker) OccupiedGroups(context.Context) ([]string, error) {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	b.Asked.Set(b.Asked.Get() + 1)
	return slices.Clone(b.Occupied), nil
}

func (b *FakeGroupBroker) EvictMembers(_ context.Context, groups []string) (int, error) {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	if b.Err != nil {
		return 0, b.Err
	}
	b.Evicted = append(b.Evicted, groups...)
	b.Occupied = slices.DeleteFunc(b.Occupied, func(g string) bool { return slices.Contains(groups, g) })
	return len(groups), nil
}

// CoordinatorOf waits until a node other than except coordinates the consumer group. It returns
// the node and its epoch.
func (r *Rig) CoordinatorOf(group string, except int32) (*Member, int64) {
	r.T.Helper()
	var id int32
	for _, m := range r.Members {
		r.Sees(m, "a coordinator", func(s *view.Published) bool {
			id = s.View.Coordinator(group)
			return id > 0 && id != except
		})
		break
	}
	m := r.Members[id]
	r.Sees(m, "itself as the coordinator", func(s *view.Published) bool { return s.View.CoordinatorEpoch(group) != 0 })
	return m, m.Cluster.View().CoordinatorEpoch(group)
}

func CommitOf(group string, epoch int64, topic *proxy.Topic, offset int64) proxy.OffsetCommit {
	return proxy.OffsetCommit{Group: group, Epoch: epoch, Member: true, RetentionMs: -1,
		Offsets: []proxy.OffsetToCommit{{Topic: topic.ID, Partition: 0, Offset: offset, Metadata: "m"}}}
}

func (r *Rig) Commit(m *Member, c proxy.OffsetCommit) int16 {
	r.T.Helper()
	done := make(chan []int16, 1)
	m.Cluster.CommitOffsets(c, func(codes []int16) { done <- codes })
	select {
	case codes := <-done:
		return codes[0]
	case <-r.Ctx().Done():
		r.T.Fatal("a commit was never answered")
		return 0
	}
}

// Committed returns the offsets that a node reads for a consumer group.
func (r *Rig) Committed(m *Member, group string) string {
	r.T.Helper()
	got, err := m.Cluster.Committed(r.Ctx(), []string{group})
	if err != nil {
		r.T.Fatalf("node %d: %v", m.ID, err)
	}
	return fmt.Sprint(got[group])
}

// BrokersCoordinate keeps a cluster below the feature level at which the catalog's leader
// coordinates consumer groups.
func BrokersCoordinate(c *Config) { c.UnknownLevels = fsm.FeatureLevel - (fsm.CoordinatorLevel - 1) }

// Coordinates waits until every node shows the catalog's leader as coordinator, and returns it.
func (r *Rig) Coordinates() (*Member, *coordinator.Coordinator) {
	r.T.Helper()
	leader := r.LeaderOf(fsm.CatalogGroup)
	for _, m := range r.Members {
		r.Sees(m, "the catalog's leader coordinate", func(s *view.Published) bool {
			return s.View.CatalogCoordinates && s.View.Coordinator("billing") == leader.ID
		})
	}
	var c *coordinator.Coordinator
	r.Until("the catalog's leader has a coordinator", func() bool { // it starts a moment after the leadership
		c = leader.Cluster.GroupCoordinator()
		return c != nil
	})
	return leader, c
}
