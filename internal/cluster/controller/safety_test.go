package controller_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
)

func TestNodeThatConnectsTheOthersIsNotRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Linked(t, nil)
		r.Cut(1, 2)
		watch.Pause(t.Context(), 15*time.Second)
		asked := r.Members[3].Cluster

		_, err := asked.RemoveNode(r.Ctx(), 3, false)
		if err == nil || !strings.Contains(err.Error(), "do not reach each other") {
			t.Fatalf("removing node 3: %v", err)
		}

		if _, err := asked.RemoveNode(r.Ctx(), 2, false); err != nil {
			t.Errorf("removing one end of the cut: %v", err)
		}
	})
}
