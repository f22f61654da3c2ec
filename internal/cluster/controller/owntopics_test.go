package controller_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

// A dead node can be replaced or removed, and the response names what only its broker may have.
func TestRemovalNamesTheBrokersOwnTopics(t *testing.T) {
	t.Run("replace", func(t *testing.T) { removeNodeWithOwnTopics(t, true) })
	t.Run("remove", func(t *testing.T) { removeNodeWithOwnTopics(t, false) })
}

func removeNodeWithOwnTopics(t *testing.T, replace bool) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		one, three := r.Members[1], r.Members[3]
		r.Holds(one, fsm.CatalogGroup, "the feature level", func(g *fsm.Group) bool { return g.Catalog.FeatureLevel >= fsm.WitnessLevel })
		three.Applier.Edit(func() {
			three.Applier.Trouble[1] = []apply.PartitionStatus{
				{Topic: "mine", State: replicastate.Quarantined, Reason: repair.CauseForeign.Reasonf("kept aside")},
				{Topic: "copied", State: replicastate.Copying},
			}
		})
		watch.Pause(t.Context(), 5*time.Second)
		r.Stop(3)
		watch.Pause(t.Context(), 30*time.Second) // its announcement expires
		r.Submit(one.Node, fsm.CatalogGroup, fsm.KindNoteBrokerTopics, fsm.NoteBrokerTopics{Waiting: []string{"legacy"}})
		warnings, err := one.Cluster.RemoveNode(r.Ctx(), 3, replace)
		if err != nil || len(warnings) != 2 || !strings.Contains(warnings[0], ": legacy; move its data aside") || !strings.Contains(warnings[1], ": mine; ") {
			t.Errorf("the operator is told %q, %v", warnings, err)
		}
	})
}

func TestRunningNodeWithUnadoptedTopicsStays(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r, brokers := clustertest.ForeignRig(t)
		one := r.Members[1]
		brokers[3].Put("legacy", 10, 1)
		watch.Pause(t.Context(), 2*time.Minute) // the brokers are listed again
		r.Holds(one, fsm.CatalogGroup, "the waiting topic", func(g *fsm.Group) bool { return len(g.Catalog.Adoption.Waiting) == 1 })

		for _, replace := range []bool{false, true} {
			if _, err := one.Cluster.RemoveNode(r.Ctx(), 3, replace); err == nil || !strings.Contains(err.Error(), ": legacy; run lockstep adopt") {
				t.Errorf("the node with the topic, replace %t: %v", replace, err)
			}
		}
		if _, err := one.Cluster.RemoveNode(r.Ctx(), 2, false); err != nil {
			t.Errorf("another node: %v", err)
		}
	})
}
