package controller_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/clientview"
	"lockstep/internal/testkit/clustertest"
)

// setAuthorizers gives the brokers of these nodes an authorizer, and the others none. Then it lets the cluster react.
func setAuthorizers(r *clustertest.Rig, with ...int32) {
	for id, m := range r.Members {
		m.Broker.Set(announce.BrokerReport{Up: true, Since: time.Now(), Authorizer: new(slices.Contains(with, id))})
	}
	<-time.After(5 * time.Second)
}

func expectAuthorizer(t *testing.T, r *clustertest.Rig, state fsm.Authorizer, healthy bool, says string) {
	t.Helper()
	st := r.Members[1].Cluster.Status()
	text := strings.Join(slices.Concat(st.Problems(), st.Warnings()), "\n")
	if st.Authorizer != state || st.Healthy != healthy || !strings.Contains(text, says) {
		t.Fatalf("the authorizer is %q, healthy is %t; want %q, %t and %q in:\n%s", st.Authorizer, st.Healthy, state, healthy, says, text)
	}
}

func TestNodeWithoutAuthorizerLeadsNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, func(c *clustertest.Config) { c.RebalanceDelay = time.Second })
		m := r.Members[1]
		r.Create(m, "t", 3)
		setAuthorizers(r, 1, 2, 3)
		leadsAgain := func(s *clientview.Published) bool { return clustertest.Leads(s, "t", 2) == 3 }
		r.Sees(m, "node 3 as a leader", leadsAgain)

		setAuthorizers(r, 1, 2)
		expectAuthorizer(t, r, fsm.AuthorizerRequired, false, "node 3 serves no client")
		s, _ := m.Cluster.Published()
		if slices.Contains(s.Leaders, 3) || s.Unserved() > 0 || s.View.Nodes[2].Alive || len(s.View.Topics.Named("t").Partitions[2].ISR) != 3 {
			t.Errorf("the leaders are %v, the nodes %+v, the partitions %+v", s.Leaders, s.View.Nodes, s.View.Topics.Named("t").Partitions)
		}
		if err := m.Cluster.Transfer(r.Ctx(), 2, 3); err == nil || !strings.Contains(err.Error(), "authorizer") {
			t.Errorf("a transfer to node 3: %v", err)
		}

		setAuthorizers(r)
		expectAuthorizer(t, r, fsm.AuthorizerRequired, false, "3 partitions have no leader")

		setAuthorizers(r, 1, 2, 3)
		r.Sees(m, "node 3 as a leader again", leadsAgain)
	})
}

func TestAuthorizerChangesNodeByNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		change := func(to fsm.Authorizer) {
			t.Helper()
			if _, err := r.Members[2].Cluster.ChangeAuthorizer(r.Ctx(), to); err != nil {
				t.Fatal(err)
			}
		}

		setAuthorizers(r, 1) // a slip
		expectAuthorizer(t, r, fsm.AuthorizerNone, false, "everything through node 2")

		change(fsm.AuthorizerAdding)
		setAuthorizers(r, 1, 2)
		expectAuthorizer(t, r, fsm.AuthorizerAdding, true, "everything through node 3")
		setAuthorizers(r, 1, 2, 3)
		expectAuthorizer(t, r, fsm.AuthorizerRequired, true, "")

		setAuthorizers(r, 1, 2)
		change(fsm.AuthorizerAdding)
		setAuthorizers(r, 1, 2)
		expectAuthorizer(t, r, fsm.AuthorizerRequired, false, "node 3 serves no client")

		change(fsm.AuthorizerRemoving)
		for _, with := range [][]int32{{1, 2, 3}, {1}} {
			setAuthorizers(r, with...)
			expectAuthorizer(t, r, fsm.AuthorizerRemoving, true, "being removed")
		}
		setAuthorizers(r)
		expectAuthorizer(t, r, fsm.AuthorizerNone, true, "")
	})
}
