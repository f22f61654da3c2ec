package requests_test

import (
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/internal/testkit/clustertest"
	"lockstep/kafkawire"
)

// A node that cannot reach the catalog's leader is current through the witness, until an ACL changes.
func TestAccessIsCurrentAcrossACutUntilItChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.NewLinked(t, nil)
		r.Witness = 3
		r.RunWitnessed()
		r.Cut(1, 2)
		var leader, other *clustertest.Member
		r.Until("a node without the catalog's leader", func() bool {
			if leader, other = r.Members[1], r.Members[2]; other.Node.Catalog().Leading.Get() != nil {
				leader, other = other, leader
			}
			return leader.Node.Catalog().Leading.Get() != nil && other.Node.Catalog().Leader.Get() == 0
		})
		r.Until("a confirmation through the witness", func() bool { return other.Cluster.AccessCurrent(r.Ctx()) == nil })
		acl := kafkawire.ACL{Resource: 2, Name: "payroll", Pattern: 3, Principal: "User:u", Host: "*", Operation: 3, Permission: 2}
		r.Submit(leader.Node, fsm.CatalogGroup, fsm.KindCreateACLs, fsm.CreateACLs{ACLs: []kafkawire.ACL{acl}})
		if other.Cluster.AccessCurrent(r.Ctx()) == nil {
			t.Error("a node that lacks an ACL is current")
		}
		r.Heal()
		r.Until("a confirmation after the cut", func() bool { return other.Cluster.AccessCurrent(r.Ctx()) == nil })
	})
}
