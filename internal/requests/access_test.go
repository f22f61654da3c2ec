package requests_test

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"lockstep/fsm"
	"lockstep/fsm/access"
	"lockstep/internal/requests"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/clustertest"
	"lockstep/kafkawire"
)

func someACLs(from string, n int) (acls []kafkawire.ACL) {
	for i := range n {
		acls = append(acls, kafkawire.ACL{Resource: 2, Name: fmt.Sprint(from, i), Pattern: 3, Principal: "User:u", Host: "*", Operation: 3, Permission: 3})
	}
	return acls
}

// Changes through one node reach all nodes. A deletion finds what any node has acknowledged.
func TestAccessFromEveryNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		const each = 201
		var wg sync.WaitGroup
		for _, m := range r.Members {
			wg.Go(func() {
				if err := m.Cluster.CreateACLs(r.Ctx(), someACLs(fmt.Sprint("n", m.ID, "-"), each)); err != nil {
					t.Errorf("node %d: %v", m.ID, err)
				}
			})
		}
		wg.Wait()
		theirs := someACLs("brokers", 1)
		for _, m := range r.Members {
			just := someACLs(fmt.Sprint("just", m.ID, "-"), 1)
			if err := m.Cluster.CreateACLs(r.Ctx(), just); err != nil {
				t.Fatal(err)
			}
			through := r.Members[m.ID%3+1]
			found, err := through.Cluster.ACLs(r.Ctx(), func(acl kafkawire.ACL) bool { return acl == just[0] || acl == theirs[0] })
			if err != nil || !slices.Equal(found, just) {
				t.Fatalf("found %+v, %v", found, err)
			}
			if err := through.Cluster.DeleteACLs(r.Ctx(), slices.Concat(theirs, found)); err != nil {
				t.Fatal(err)
			}
		}
		quota := kafkawire.Quota{UserIs: 2, User: "u", Key: "consumer_byte_rate"}
		if err := r.Members[2].Cluster.AlterQuotas(r.Ctx(), []kafkawire.QuotaChange{{Quota: quota, Value: 3}}); err != nil {
			t.Fatal(err)
		}
		for _, m := range r.Members {
			r.Holds(m, fsm.CatalogGroup, "all ACLs", func(g *fsm.Group) bool {
				a := g.Catalog.Access
				return len(a.ACLs) == 3*each+4 && a.ACLs[theirs[0]].Deleted && a.Quotas[quota].Value == 3
			})
		}
	})
}

// A change is acknowledged when the local broker has it, not earlier.
func TestAccessIsWaitedFor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var applied [4]watch.Index
		r := clustertest.Running(t, func(cfg *clustertest.Config) { cfg.Access.Applied = &applied[cfg.Self] })
		m := r.Members[r.LeaderOf(fsm.CatalogGroup).ID%3+1] // not the leader itself
		done := make(chan error, 1)
		go func() { done <- m.Cluster.CreateACLs(r.Ctx(), someACLs("a", 2)) }()
		r.Holds(m, fsm.CatalogGroup, "the ACLs", func(g *fsm.Group) bool { return g.Catalog.Access.Revision == 2 })
		applied[m.ID].Set(1)
		select {
		case err := <-done:
			t.Fatalf("answered before the broker has it: %v", err)
		default:
		}
		applied[m.ID].Set(2)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		go func() { done <- m.Cluster.CreateACLs(r.Ctx(), someACLs("b", 1)) }()
		r.Holds(m, fsm.CatalogGroup, "one more", func(g *fsm.Group) bool { return g.Catalog.Access.Revision == 3 })
		m.Cluster.Requests.Close()
		if err := <-done; !errors.Is(err, requests.ErrClosing) {
			t.Errorf("while the node stops: %v", err)
		}
	})
}

func TestDeletionsAreForgottenOnlyWhenEveryBrokerHasThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var everywhere atomic.Uint64
		r := clustertest.Running(t, func(cfg *clustertest.Config) { cfg.Access.Everywhere = everywhere.Load })
		m := r.Members[1]
		r.Holds(m, fsm.CatalogGroup, "the feature level", func(g *fsm.Group) bool { return g.Catalog.FeatureLevel >= fsm.ForgetRulesLevel })
		deleted := someACLs("t", access.KeptDeletedRules+requests.ForgetAtOnce)
		if err := m.Cluster.DeleteACLs(r.Ctx(), deleted); err != nil {
			t.Fatal(err)
		}
		// At the last step, too few deletions are due for a search of all rules.
		for _, step := range []struct{ everywhere, forgotten int }{{0, 0}, {3, 3}, {10, 3}} {
			everywhere.Store(uint64(step.everywhere))
			if err := m.Cluster.CreateACLs(r.Ctx(), someACLs("new", 1)); err != nil {
				t.Fatal(err)
			}
			r.Holds(m, fsm.CatalogGroup, "the deletions that a broker has missed", func(g *fsm.Group) bool {
				return len(g.Catalog.Access.ACLs) == len(deleted)+1-step.forgotten
			})
		}
	})
}

func TestManyACLsAreFewEntriesInTheirOrder(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := clustertest.Running(t, nil)
		m := r.LeaderOf(fsm.CatalogGroup)
		var before uint64
		r.Holds(m, fsm.CatalogGroup, "the feature level", func(g *fsm.Group) bool {
			before = g.Index
			return g.Catalog.FeatureLevel >= fsm.ForgetRulesLevel
		})
		acls := someACLs("t", 10_000)
		if err := m.Cluster.CreateACLs(r.Ctx(), acls); err != nil {
			t.Fatal(err)
		}

		var after uint64
		var got *fsm.Access
		r.Holds(m, fsm.CatalogGroup, "all ACLs", func(g *fsm.Group) bool {
			after = g.Index
			got = g.Catalog.Access.Clone()
			return len(got.ACLs) == len(acls)
		})
		if entries := after - before; entries < 4 || entries > 15 {
			t.Errorf("%d Raft entries for about 1 MiB of ACLs", entries)
		}
		for i, acl := range acls {
			if revision := got.ACLs[acl].Revision; revision != uint64(i+1) {
				t.Fatalf("ACL %d has revision %d", i, revision)
			}
		}
	})
}
