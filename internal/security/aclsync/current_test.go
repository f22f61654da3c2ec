package aclsync

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"lockstep/fsm"
	"lockstep/internal/security/hostrules"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/lifecycle"
	"lockstep/internal/sys/watch"
)

// ACLs and users count only while a majority confirms the catalog, and again when the broker has what
// the node missed.
func TestRightsEndWithoutACurrentCatalog(t *testing.T) {
	t.Parallel()
	b, catalog := newAccessBroker(), &accessCatalog{t: t, g: fsm.NewGroup(fsm.CatalogGroup)}
	var cut atomic.Bool
	a := New(Config{Catalog: catalog, Broker: b, BrokerChanged: b.Changed, BrokerUp: b.isUp, Authenticates: true,
		Authorizes: func() bool { return true }, Peers: func() []int32 { return nil }, CurrentFor: 300 * time.Millisecond,
		Current: func(context.Context) error {
			if cut.Load() {
				return errors.New("no leader")
			}
			return nil
		}, Logger: hclog.NewNullLogger()})
	catalog.commit(fsm.KindCreateACLs, fsm.CreateACLs{ACLs: readACL("payroll")})
	t.Cleanup(lifecycle.Start(a.Run).Stop)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	await := func(what string, grants bool) {
		t.Helper()
		for {
			soon, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
			acls := a.HostRules(soon) != nil
			_, users := a.OutdatedUsers(soon)
			cancel()
			if problems, _ := finding.Messages(a.Findings()); acls == grants && users == grants && (len(problems) == 0) == grants {
				return
			}
			if !watch.Pause(ctx, time.Millisecond) {
				t.Fatalf("%s: ACLs count: %t, users count: %t", what, acls, users)
			}
		}
	}
	await("in touch", true)
	cut.Store(true)
	await("cut off", false)
	catalog.commit(fsm.KindDeleteACLs, fsm.DeleteACLs{ACLs: readACL("payroll")})
	cut.Store(false)
	await("in touch again", true)
	if left := b.topics(); len(left) > 0 {
		t.Errorf("the broker's yes counts while it has the deleted ACLs of %v", left)
	}
}

// A broker that has just come up may have an authorizer, so requests wait for its ACLs. If it turns
// out to have none, those are never read.
func TestWaitForACLsEndsWithoutAnAuthorizer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := newAccessBroker()
		var hasNone atomic.Bool
		a := New(Config{Catalog: &accessCatalog{t: t, g: fsm.NewGroup(fsm.CatalogGroup)}, Broker: b, BrokerChanged: b.Changed, BrokerUp: b.isUp,
			Authorizes: func() bool { return !hasNone.Load() }, Peers: func() []int32 { return nil },
			Current: func(context.Context) error { return nil }, Logger: hclog.NewNullLogger()})
		begun, got := time.Now(), make(chan *hostrules.Rules)
		go func() { got <- a.HostRules(t.Context()) }()
		synctest.Wait()
		hasNone.Store(true)
		t.Cleanup(lifecycle.Start(a.Run).Stop)
		if rules := <-got; rules == nil || !rules.None() || time.Since(begun) >= aclsWait {
			t.Errorf("the request gets %v after %s", rules, time.Since(begun))
		}
		synctest.Wait()
		hasNone.Store(false)
		if a.HostRules(t.Context()) != nil {
			t.Error("ACLs that were never read count when the broker may have an authorizer again")
		}
	})
}
