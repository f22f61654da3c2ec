package clustertest

import (
	"context"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/view"
	"lockstep/internal/watch"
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

// BrokersCoordinate keeps a cluster below the feature level at which the catalog's leader
// coordinates consumer groups.
func BrokersCoordinate(c *Config) { c.UnknownLevels = fsm.FeatureLevel - (fsm.CoordinatorLevel - 1) }
