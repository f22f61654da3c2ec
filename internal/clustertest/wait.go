package clustertest

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/controller"
	"lockstep/internal/view"
	"lockstep/internal/watch"
)

// LevelIs waits until a node's catalog has a feature level.
func (r *Rig) LevelIs(m *Member, want int) {
	r.T.Helper()
	r.Holds(m, fsm.CatalogGroup, "feature level "+fmt.Sprint(want), func(g *fsm.Group) bool {
		return g.Catalog.FeatureLevel == want
	})
}

// Stage waits until a node shows a rebuild at that stage.
func (r *Rig) Stage(m *Member, stage string) view.RebuildStatus {
	r.T.Helper()
	var found view.RebuildStatus
	r.Reports(m, "stage "+stage, func(s view.Status) bool {
		i := slices.IndexFunc(s.Rebuilds, func(b view.RebuildStatus) bool { return b.Stage == stage })
		if i >= 0 {
			found = s.Rebuilds[i]
		}
		return i >= 0
	})
	return found
}

// LogLines collects log lines.
type LogLines struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *LogLines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(b)
}

// Has says whether one line contains all parts.
func (l *LogLines) Has(parts ...string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.buf.String()) {
		if !slices.ContainsFunc(parts, func(p string) bool { return !strings.Contains(line, p) }) {
			return true
		}
	}
	return false
}

// Logs waits for a log line that contains all parts.
func (r *Rig) Logs(l *LogLines, parts ...string) {
	r.T.Helper()
	r.Until(fmt.Sprintf("a log line with %q", parts), func() bool { return l.Has(parts...) })
}

// MemberIs waits until a node reports another one in a state.
func (r *Rig) MemberIs(m *Member, id int32, state string) (got view.MemberReport) {
	r.T.Helper()
	is := func() bool {
		for _, got = range m.Cluster.Members() {
			if got.ID == id && got.State == state {
				return true
			}
		}
		return false
	}
	if !r.Poll(is) {
		r.T.Fatalf("node %d is not %s: %+v", id, state, m.Cluster.Members())
	}
	return got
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
func (r *Rig) Sees(m *Member, what string, ok func(*view.Published) bool) {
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
func Leads(s *view.Published, topic string, p int) int32 {
	t := s.View.Topics[topic]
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

// Reports waits until ok accepts a node's status.
func (r *Rig) Reports(m *Member, what string, ok func(view.Status) bool) {
	r.T.Helper()
	if !r.Poll(func() bool { return ok(m.Cluster.Status()) }) {
		s := m.Cluster.Status()
		r.T.Fatalf("node %d does not report %s: healthy %v, %q", m.ID, what, s.Healthy, s.Problems)
	}
}

// Move places a group on one node, and waits until it is only there.
func (r *Rig) Move(m *Member, group uint32, to int32) {
	r.T.Helper()
	var since uint64
	if p := view.Placements(m.Node)[group]; p != nil {
		since = p.ChangeIndex
	}
	if err := m.Cluster.PlaceGroup(r.Ctx(), group, []int32{to}, since); err != nil {
		r.T.Fatal(err)
	}
	arrived := func(g controller.GroupPlacement) bool { return g.Group == group && g.Since > since && !g.Moving }
	if !r.Poll(func() bool { return slices.ContainsFunc(m.Cluster.Placement().Groups, arrived) }) {
		r.T.Fatalf("group %d does not come to node %d: %+v", group, to, m.Cluster.Placement())
	}
}

// Votes waits until a node reports another one as a voter in every group.
func (r *Rig) Votes(m *Member, id int32) {
	r.T.Helper()
	// A group without a leader reports nothing.
	if !r.Poll(func() bool { return len(r.MemberIs(m, id, "member").Votes) == Groups }) {
		r.T.Fatalf("node %d does not vote in every group: %+v", id, m.Cluster.Members())
	}
}
