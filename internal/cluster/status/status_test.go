package status_test

import (
	"testing"
	"testing/synctest"

	"lockstep/internal/testkit/clustertest"
)

// A group without a placement is on every node, also on one that clients do not see yet.
// lockstep verify skips the nodes that Placed leaves out.
func TestStatusWithoutPlacement(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		for _, g := range r.Members[1].Cluster.Status().Groups {
			if g.Placed != nil {
				t.Errorf("group %d is placed on %v", g.Group, g.Placed)
			}
		}
	})
}
