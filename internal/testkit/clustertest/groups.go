package clustertest

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/broker"
	"lockstep/internal/groups/coordinator"
)

// FakeGroupBroker is the consumer group API of a broker.
type FakeGroupBroker struct {
	Mu       sync.Mutex
	Occupied []string
	Err      error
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
	return slices.Clone(b.Occupied), nil
}

// Coordinator waits until the catalog's leader coordinates consumer groups.
func (r *Rig) Coordinator() (m *Member, c *coordinator.Coordinator) {
	r.T.Helper()
	r.Until("a coordinator of consumer groups", func() bool {
		m = r.LeaderOf(fsm.CatalogGroup)
		c = m.Cluster.GroupCoordinator()
		return c != nil && m.Cluster.View().Coordinator == m.ID
	})
	return m, c
}

// Commit commits offsets as a client that is no member of the consumer group.
func (r *Rig) Commit(group string, offsets ...consumers.OffsetToCommit) {
	r.T.Helper()
	_, c := r.Coordinator()
	done := make(chan int16, 1)
	c.Commit(coordinator.Committer{Generation: -1, Version: 8}, consumers.OffsetCommit{Group: group, RetentionMs: -1, Offsets: offsets},
		func(code int16, each []int16) { done <- cmp.Or(code, cmp.Or(each...)) })
	if code := <-done; code != 0 {
		r.T.Fatalf("commit of %s: code %d", group, code)
	}
}
