package clientview_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/cluster/clientview"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

func TestSilentFailureCountsOnceOthersLead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, _ := ledInTurn(t)
		m := r.Members[2]
		before, ownBefore := m.Cluster.View().SilentFailures, r.Members[1].Cluster.View().SilentFailures

		r.Cut(1, 2, 3)
		r.Sees(m, "a silent failure", func(s *clientview.Published) bool {
			counted := s.View.SilentFailures > before
			if counted && (slices.Min(s.Leaders) < 2 || slices.Contains(listed(s.View), 1)) {
				t.Errorf("clients are sent to ask while the leaders are %v, and the nodes %v", s.Leaders, listed(s.View))
			}
			return counted
		})

		watch.Pause(t.Context(), 5*time.Second)
		if got := m.Cluster.View().SilentFailures - before; got != 1 {
			t.Errorf("one failure counts %d times", got)
		}
		if got := r.Members[1].Cluster.View().SilentFailures - ownBefore; got != 0 {
			t.Errorf("the node that is cut off counts %d failures", got)
		}
	})
}

func TestPlannedStopIsNoSilentFailure(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		r.Create(r.Members[1], "t", 3)
		m := r.Members[2]
		before := m.Cluster.View().SilentFailures

		r.Members[1].Cluster.AnnounceStop()
		r.Sees(m, "the announcement of a stop", func(s *clientview.Published) bool { return !slices.Contains(listed(s.View), 1) })
		r.Stop(1)
		r.Sees(m, "other leaders", func(s *clientview.Published) bool { return slices.Min(s.Leaders) > 1 })
		watch.Pause(t.Context(), 5*time.Second)
		if got := m.Cluster.View().SilentFailures - before; got != 0 {
			t.Errorf("it counts %d failures", got)
		}
	})
}
