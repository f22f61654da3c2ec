package clustertest

import (
	"fmt"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/cluster/status"
	"lockstep/internal/sys/watch"
)

// LevelIs waits until a node's catalog has a feature level.
func (r *Rig) LevelIs(m *Member, want int) {
	r.T.Helper()
	r.Holds(m, fsm.CatalogGroup, "feature level "+fmt.Sprint(want), func(g *fsm.Group) bool {
		return g.Catalog.FeatureLevel == want
	})
}

// Settle lets the time of two announcements pass. Then every node knows what the others knew at the call,
// and a test asserts once.
func (r *Rig) Settle() {
	watch.Pause(r.T.Context(), 600*time.Millisecond)
	synctest.Wait()
}

// Poll waits for something that has no channel. It returns false after Wait.
func (r *Rig) Poll(ok func() bool) bool {
	for ctx := r.Ctx(); !ok(); {
		if !watch.Pause(ctx, 5*time.Millisecond) {
			return false
		}
	}
	return true
}

// Until is Poll, and fails the test after Wait.
func (r *Rig) Until(what string, ok func() bool) {
	r.T.Helper()
	if !r.Poll(ok) {
		r.T.Fatalf("not in time: %s", what)
	}
}

// Sees waits until ok accepts the view that a node shows clients.
func (r *Rig) Sees(m *Member, what string, ok func(*clientview.Published) bool) {
	r.T.Helper()
	ctx := r.Ctx()
	for {
		s, changed := m.Cluster.Published()
		if ok(s) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			r.T.Fatalf("node %d does not see %s: leaders %v, %+v", m.ID, what, s.Leaders, *s.View)
		}
	}
}

// Leads returns a partition's leader in a view, 0 if the view does not have the partition.
func Leads(s *clientview.Published, topic string, p int) int32 {
	t := s.View.Topics.Named(topic)
	if t == nil || p >= len(t.Partitions) {
		return 0
	}
	return t.Partitions[p].Leader
}

// Holds waits until ok accepts a node's state machine of a group.
func (r *Rig) Holds(m *Member, group uint32, what string, ok func(*fsm.Group) bool) {
	r.T.Helper()
	ctx := r.Ctx()
	g := m.Node.Group(group)
	for {
		_, changed := g.Log().Applied().Changed()
		var is bool
		g.Read(func(s *fsm.Group) { is = ok(s) })
		if is {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			r.T.Fatalf("node %d, group %d: not in time: %s", m.ID, group, what)
		}
	}
}

// HoldsPartition is Holds for one partition, which a follower may not have yet.
func (r *Rig) HoldsPartition(m *Member, group uint32, tp fsm.TP, what string, ok func(*fsm.Partition) bool) {
	r.T.Helper()
	r.Holds(m, group, what, func(g *fsm.Group) bool { return g.Partitions[tp] != nil && ok(g.Partitions[tp]) })
}

// Reports waits until ok accepts a node's status.
func (r *Rig) Reports(m *Member, what string, ok func(status.Cluster) bool) {
	r.T.Helper()
	if !r.Poll(func() bool { return ok(m.Cluster.Status()) }) {
		s := m.Cluster.Status()
		r.T.Fatalf("node %d does not report %s: healthy %v, %q", m.ID, what, s.Healthy, s.Problems())
	}
}
