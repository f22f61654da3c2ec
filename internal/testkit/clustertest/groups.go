package clustertest

import (
	"cmp"
	"context"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/adopt/standalone"
	"lockstep/internal/groups/coordinator"
)

// FlushNothing is the Automation.Flush of a node whose broker has all committed offsets already.
func FlushNothing(context.Context) (standalone.Flushed, error) { return standalone.Flushed{}, nil }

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
