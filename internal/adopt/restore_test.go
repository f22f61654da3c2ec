package adopt_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/testkit/clustertest"
)

// The restoring node does not list the name, as is so until it has applied the deletion.
func TestNameWaitsAsLongAsItsRestoreRuns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var restoring atomic.Bool
		restoring.Store(true)
		r := clustertest.Running(t, func(c *clustertest.Config) {
			c.Auto.Foreign, c.Auto.AutoAdopt, c.Auto.AdoptEvery = new(clustertest.ForeignBroker), true, 50*time.Millisecond
			c.Machine.Reports = func(a *announce.Announcement) {
				if c.Self == 2 && restoring.Load() {
					a.Restore = &announce.RestoreReport{Topics: 1}
				}
			}
		})
		m := r.Members[2]
		r.LevelIs(m, fsm.FeatureLevel)
		r.Holds(m, 0, "the survey", func(g *fsm.Group) bool { return g.Catalog.Adoption.Done })
		r.Create(m, "orders", 1)
		id := m.Node.TopicNamed("orders").ID

		revision, err := m.Cluster.Requests.PauseTopic(r.Ctx(), id)
		if err != nil {
			t.Fatal(err)
		}
		condition := fsm.ForRestore{Revision: revision, Partitions: 1, Sources: []fsm.RestoreSource{{Topic: id}}}
		if err := m.Cluster.Requests.DeletePaused(r.Ctx(), id, condition); err != nil {
			t.Fatal(err)
		}
		waits := func(g *fsm.Group) bool { return slices.Contains(g.Catalog.Adoption.Waiting, "orders") }
		r.Holds(m, 0, "the deletion", func(g *fsm.Group) bool { return g.Catalog.UnfinishedRestores() != nil })
		synctest.Sleep(5 * time.Second)
		m.Node.Catalog().Read(func(g *fsm.Group) {
			if !waits(g) {
				t.Error("the name is free although its restore runs")
			}
		})

		restoring.Store(false)
		r.Holds(m, 0, "the free name", func(g *fsm.Group) bool { return !waits(g) })
	})
}
