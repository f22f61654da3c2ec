package aclsync

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/internal/security/hostrules"
	"lockstep/internal/security/quota"
	"lockstep/kafkawire"
)

func (w *accessWorld) create(acls ...kafkawire.ACL) uint64 {
	return w.catalog.commit(fsm.KindCreateACLs, fsm.CreateACLs{ACLs: acls})
}

func (w *accessWorld) remove(acls ...kafkawire.ACL) uint64 {
	return w.catalog.commit(fsm.KindDeleteACLs, fsm.DeleteACLs{ACLs: acls})
}

// setQuota limits a client id's producers. The rate 0 deletes the quota.
func (w *accessWorld) setQuota(client string, rate float64) uint64 {
	q := kafkawire.Quota{ClientIs: kafkawire.NameGiven, Client: client, Key: "producer_byte_rate"}
	return w.catalog.commit(fsm.KindAlterQuotas, fsm.AlterQuotas{Changes: []kafkawire.QuotaChange{{Quota: q, Value: rate, Delete: rate == 0}}})
}

// withComparedBroker runs a test in simulated time, just after a comparison. The cluster has an ACL for the topic old, and a quota.
func withComparedBroker(t *testing.T, test func(*testing.T, *accessWorld)) {
	synctest.Test(t, func(t *testing.T) {
		w := &accessWorld{t: t, broker: newAccessBroker(), catalog: &accessCatalog{t: t, g: fsm.NewGroup(fsm.CatalogGroup)}, keys: mustKeys(t, keyA)}
		w.authorizes.Store(true)
		w.catalog.commit(fsm.KindRaiseFeatureLevel, fsm.RaiseFeatureLevel{Level: fsm.IdentityLevel, Seed: 1})
		w.create(readACL("old")...)
		w.setQuota("old", 1)
		w.start()
		synctest.Wait()
		w.broker.edit(func() {
			w.broker.log = nil
			w.broker.listings = 0
		})
		test(t, w)
	})
}

// hasAtOnce is has, without the time for a periodic comparison.
func (w *accessWorld) hasAtOnce(what string, revision uint64, topics ...string) {
	w.t.Helper()
	synctest.Wait()
	if applied := w.access.Applied().Get(); applied < revision {
		w.t.Fatalf("%s: the broker has revision %d of %d", what, applied, revision)
	}
	w.has(what, revision, topics...)
}

func TestAChangeIsOneRequestAndNoListing(t *testing.T) {
	withComparedBroker(t, func(t *testing.T, w *accessWorld) {
		expect := func(topic string, want hostrules.Expectation) {
			t.Helper()
			if got := w.access.HostRules(t.Context()).Expect("User:u", kmsg.ACLResourceTypeTopic, topic); got != want {
				t.Errorf("the expectation for %s is %d, want %d", topic, got, want)
			}
		}
		w.hasAtOnce("created", w.create(readACL("a")...), "a", "old")
		expect("a", hostrules.MayBeAllowed)
		expect("old", hostrules.MayBeAllowed)
		w.hasAtOnce("deleted", w.remove(readACL("a", "old")...))
		expect("a", hostrules.NoACL)
		expect("old", hostrules.NoACL)

		w.hasAtOnce("a quota", w.setQuota("new", 1))
		for _, client := range []string{"old", "new"} {
			if quota.NewMeter().Record(w.access.Quotas(), quota.Client{ID: client}, 1000, time.Now()) == 0 {
				t.Errorf("the client %s is not limited", client)
			}
		}
		w.hasAtOnce("one quota is left", w.setQuota("new", 0))
		w.hasAtOnce("no quota is left", w.setQuota("old", 0))
		if !w.access.HasNoQuotas() || w.access.Quotas() != nil {
			t.Error("deleted quotas count")
		}

		w.alter(password("alice", "secret"))
		w.letsIn("with a user", "alice=secret")
		w.alter(password("alice", ""))
		w.letsIn("without it", "")

		want := []string{"create[a]", "delete[a old]", "quotas 1", "quotas 1", "quotas 1", "users 1", "users 1"}
		if got := w.broker.state(); got.listings > 0 || !slices.Equal(got.log, want) {
			t.Errorf("%d listings, and the changes %q", got.listings, got.log)
		}
	})
}

func TestAHostIsDeniedWithoutAListing(t *testing.T) {
	withComparedBroker(t, func(t *testing.T, w *accessWorld) {
		deny := denyACL("old", "10.0.0.1")
		isBarred := func() bool { return barred(w.access.HostRules(t.Context()), "old") }
		w.hasAtOnce("denied", w.create(deny), "old", "old")
		w.hasAtOnce("another ACL", w.create(readACL("a")...), "a", "old", "old")
		if !isBarred() {
			t.Error("the host is not denied")
		}
		w.hasAtOnce("deleted", w.remove(deny), "a", "old")
		if !isBarred() || w.broker.state().listings > 0 {
			t.Errorf("just after the deletion the host is denied: %t, after %d listings", isBarred(), w.broker.state().listings)
		}
		<-time.After(removedACLGrace + reconcileInterval)
		if isBarred() {
			t.Error("the host stays denied")
		}
	})
}

func TestADeletionNeedsNoListingThatShowsTheRule(t *testing.T) {
	withComparedBroker(t, func(t *testing.T, w *accessWorld) {
		w.broker.edit(func() {
			w.broker.acls[readACL("direct")[0]] = true
			w.broker.users[user("direct")] = "secret"
		})
		w.hasAtOnce("set on the broker since the last listing", w.remove(readACL("direct")...), "old")
		w.catalog.commit(fsm.KindAlterUsers, fsm.AlterUsers{Changes: []fsm.EncryptedUser{{User: user("direct")}}})
		synctest.Wait()
		w.letsIn("after the deletion", "")

		// A finding makes each change a comparison.
		w.broker.edit(func() { w.broker.refuses = "bad" })
		w.hasAtOnce("refused", w.create(readACL("bad")...), "old")
		w.broker.edit(func() { w.broker.lagging = true })
		w.hasAtOnce("not listed yet", w.remove(readACL("old")...))
	})
}

func TestChangesDoNotPostponeTheComparison(t *testing.T) {
	withComparedBroker(t, func(t *testing.T, w *accessWorld) {
		w.hasAtOnce("deleted", w.remove(readACL("old")...))
		w.broker.edit(func() { w.broker.acls[readACL("old")[0]] = true })
		for i := range 6 {
			w.setQuota(fmt.Sprint("c", i), 1)
			<-time.After(reconcileInterval / 5)
		}
		w.hasAtOnce("a deleted ACL was set on the broker again", 0)
	})
}

// Only a comparison finds that the broker has lost the ACL for old.
func TestAnyDoubtLeadsToAComparison(t *testing.T) {
	for doubt, cause := range map[string]func(*accessWorld){
		"an error":  func(w *accessWorld) { w.broker.failures = 1 },
		"a refusal": func(w *accessWorld) { w.broker.refuses = "b" },
		"a snapshot": func(w *accessWorld) {
			restored, err := fsm.DecodeGroup(w.catalog.g.Encode())
			if err != nil {
				w.t.Fatal(err)
			}
			w.catalog.g = restored
		},
	} {
		t.Run(doubt, func(t *testing.T) {
			withComparedBroker(t, func(t *testing.T, w *accessWorld) {
				w.catalog.Read(func(*fsm.Group) {
					w.broker.edit(func() {
						clear(w.broker.acls)
						cause(w)
					})
				})
				w.create(readACL("a", "b")...)
				synctest.Wait()
				if got := w.broker.topics(); !slices.Contains(got, "a") || !slices.Contains(got, "old") {
					t.Errorf("the broker has %v", got)
				}
			})
		})
	}
}

func TestARuleThatTheCatalogTakesOverIsNoLongerDirect(t *testing.T) {
	withComparedBroker(t, func(t *testing.T, w *accessWorld) {
		w.broker.edit(func() { w.broker.acls[readACL("direct")[0]] = true })
		<-time.After(reconcileInterval)
		synctest.Wait()
		if direct := w.access.compared.Load().ACLs; len(direct) != 1 {
			t.Fatalf("at first %v are direct", direct)
		}
		w.hasAtOnce("taken over", w.create(readACL("direct")...), "direct", "old")
		if direct := w.access.compared.Load().ACLs; len(direct) > 0 {
			t.Errorf("%v are still direct", direct)
		}
	})
}

// The node tries a refused DENY again at each comparison, and must enforce it meanwhile.
func TestARefusedDenyHoldsWhileItIsTriedAgain(t *testing.T) {
	withComparedBroker(t, func(t *testing.T, w *accessWorld) {
		w.broker.edit(func() { w.broker.refuses = "bad" })
		w.hasAtOnce("refused", w.create(denyACL("bad", "*")), "old")
		w.broker.edit(func() { w.broker.failures = 1 << 20 })
		<-time.After(reconcileInterval)
		synctest.Wait()
		if !barred(w.access.HostRules(t.Context()), "bad") {
			t.Error("the DENY denies nothing")
		}
	})
}

// The catalog and the broker both change while the Enforcer is busy. It may notice either first, so the test is repeated.
func TestABrokerThatPausedDuringAChangeIsComparedAtOnce(t *testing.T) {
	for range 20 {
		withComparedBroker(t, func(t *testing.T, w *accessWorld) {
			w.broker.onChange = sync.OnceFunc(func() {
				w.broker.setUp(false)
				w.broker.setUp(true)
				w.catalog.version.Set(w.catalog.version.Get() + 1) // no rule has changed
			})
			w.hasAtOnce("created", w.create(readACL("a")...), "a", "old")
			if w.access.HostRules(t.Context()) == nil {
				t.Error("no client is authorized until the next periodic comparison")
			}
		})
	}
}
