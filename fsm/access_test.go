package fsm

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm/access"
	"lockstep/kafkawire"
)

// accessOf returns the catalog's ACLs and quotas as JSON, which has no structs as keys.
func accessOf(c *Catalog) []string {
	out := []string{fmt.Sprint("revision ", c.Access.Revision, " live ", c.Access.RuleCount())}
	for k, r := range c.Access.ACLs {
		out = append(out, fmt.Sprintf("%+v %+v", k, r))
	}
	for k, r := range c.Access.Quotas {
		out = append(out, fmt.Sprintf("%+v %+v", k, r))
	}
	slices.Sort(out[1:])
	return out
}

// anACL allows a user to read a topic.
func anACL(topic string) kafkawire.ACL {
	return kafkawire.ACL{Resource: 2, Name: topic, Pattern: 3, Principal: "User:u", Host: "*", Operation: 3, Permission: 3}
}

func aQuota(user string) kafkawire.Quota {
	return kafkawire.Quota{UserIs: kafkawire.NameGiven, User: user, Key: "consumer_byte_rate"}
}

// aclNames returns the names of the ACLs that exist, and of the deleted ones.
func aclNames(a *Access) (existing, deleted []string) {
	for acl, r := range a.ACLs {
		if r.Deleted {
			deleted = append(deleted, acl.Name)
		} else {
			existing = append(existing, acl.Name)
		}
	}
	slices.Sort(existing)
	slices.Sort(deleted)
	return existing, deleted
}

// An ACL exists until it is deleted, and is then remembered as deleted until it is created
// again. A command without effect does not change the revision.
func TestACLs(t *testing.T) {
	g := NewGroup(CatalogGroup)
	for _, step := range []struct {
		kind       Kind
		names      []string
		revision   uint64
		here, gone string
	}{
		{KindCreateACLs, []string{"a", "b", "a"}, 2, "[a b]", "[]"},
		{KindCreateACLs, []string{"b"}, 2, "[a b]", "[]"},
		{KindDeleteACLs, []string{"a", "brokers-only"}, 4, "[b]", "[a brokers-only]"},
		{KindDeleteACLs, []string{"a"}, 4, "[b]", "[a brokers-only]"},
		{KindCreateACLs, []string{"a"}, 5, "[a b]", "[brokers-only]"},
		{KindDeleteACLs, nil, 5, "[a b]", "[brokers-only]"},
	} {
		var acls []kafkawire.ACL
		for _, name := range step.names {
			acls = append(acls, anACL(name))
		}
		version, before := g.Catalog.Version, g.Catalog.Access.Revision
		var r Result
		if step.kind == KindCreateACLs {
			r = applyOne(t, g, step.kind, CreateACLs{ACLs: acls})
		} else {
			r = applyOne(t, g, step.kind, DeleteACLs{ACLs: acls})
		}
		here, gone := aclNames(g.Catalog.Access)
		if r.Verdict != Done || r.Revision != step.revision || fmt.Sprint(here) != step.here || fmt.Sprint(gone) != step.gone {
			t.Fatalf("%+v: %+v; %v, gone %v", step, r, here, gone)
		}
		want := version
		if step.revision != before {
			want = g.Index
		}
		if g.Catalog.Version != want {
			t.Fatalf("%+v: catalog version %d, want %d", step, g.Catalog.Version, want)
		}
		reload(t, g)
	}
}

func TestQuotas(t *testing.T) {
	g := NewGroup(CatalogGroup)
	alter := func(changes ...kafkawire.QuotaChange) Result {
		return applyOne(t, g, KindAlterQuotas, AlterQuotas{Changes: changes})
	}
	if r := alter(kafkawire.QuotaChange{Quota: aQuota("u"), Value: 1}, kafkawire.QuotaChange{Quota: aQuota("u"), Value: 2.5}, kafkawire.QuotaChange{Quota: aQuota("w"), Delete: true}); r.Verdict != Done || r.Revision != 3 {
		t.Fatalf("%+v", r)
	}
	want := map[kafkawire.Quota]Rule{aQuota("u"): {Revision: 2, Value: 2.5}, aQuota("w"): {Revision: 3, Deleted: true}}
	if got := g.Catalog.Access.Quotas; !maps.Equal(got, want) {
		t.Fatalf("%+v", got)
	}
	kept := g.Catalog.Access.Clone()
	if r := alter(kafkawire.QuotaChange{Quota: aQuota("u"), Value: 2.5}); r.Revision != 3 {
		t.Errorf("the same again: %+v", r)
	}
	alter(kafkawire.QuotaChange{Quota: aQuota("u"), Delete: true})
	if !maps.Equal(kept.Quotas, want) {
		t.Error("a copy was modified")
	}
	if r := g.Catalog.Access.Quotas[aQuota("u")]; r != (Rule{Revision: 4, Deleted: true}) {
		t.Errorf("%+v", r)
	}
	reload(t, g)
}

// numbered returns ACLs with the numbers from <= n < to.
func numbered(from, to int) (acls []kafkawire.ACL) {
	for n := from; n < to; n++ {
		acls = append(acls, anACL(fmt.Sprint("t", n)))
	}
	return acls
}

// The catalog refuses rules beyond its limit, and forgets the oldest deleted ones.
func TestAccessIsBounded(t *testing.T) {
	g := NewGroup(CatalogGroup)
	applyOne(t, g, KindCreateACLs, CreateACLs{ACLs: numbered(0, access.MaxRules)})
	for what, r := range map[string]Result{
		"an ACL":  applyOne(t, g, KindCreateACLs, CreateACLs{ACLs: numbered(access.MaxRules, access.MaxRules+1)}),
		"a quota": applyOne(t, g, KindAlterQuotas, AlterQuotas{Changes: []kafkawire.QuotaChange{{Quota: aQuota("u"), Value: 1}}}),
	} {
		if r.Verdict != Rejected || r.Code != kerr.PolicyViolation.Code || r.Revision != access.MaxRules {
			t.Errorf("%s too many: %+v", what, r)
		}
	}
	if r := applyOne(t, g, KindCreateACLs, CreateACLs{ACLs: numbered(5, 9)}); r.Verdict != Done {
		t.Errorf("what is there already: %+v", r)
	}
	applyOne(t, g, KindDeleteACLs, DeleteACLs{ACLs: numbered(0, access.KeptDeletedRules)})
	applyOne(t, g, KindDeleteACLs, DeleteACLs{ACLs: numbered(access.KeptDeletedRules, access.KeptDeletedRules+3)})
	applyOne(t, g, KindAlterQuotas, AlterQuotas{Changes: []kafkawire.QuotaChange{{Quota: aQuota("u"), Delete: true}}})
	_, gone := aclNames(g.Catalog.Access)
	for n := range 5 {
		if _, known := g.Catalog.Access.ACLs[anACL(fmt.Sprint("t", n))]; known != (n == 4) {
			t.Errorf("deletion %d is known: %t", n, known)
		}
	}
	if len(gone) != access.KeptDeletedRules-1 || !g.Catalog.Access.Quotas[aQuota("u")].Deleted {
		t.Errorf("%d gone", len(gone))
	}
	reload(t, g)
}

// A broker that is down still has a deleted ACL, and would keep it for ever if the catalog forgot the deletion.
func TestDeletedRulesStayUntilEveryBrokerHasDeletedThem(t *testing.T) {
	g := NewGroup(CatalogGroup)
	applyOne(t, g, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: ForgetRulesLevel, Seed: seedA})
	var acls []kafkawire.ACL
	for n := range access.KeptDeletedRules + 5 {
		acls = append(acls, anACL(fmt.Sprint("t", n)))
	}
	applyOne(t, g, KindDeleteACLs, DeleteACLs{ACLs: acls})
	for _, step := range []struct {
		upTo      uint64
		forgotten int
	}{{0, 0}, {2, 2}, {1, 2}, {uint64(len(acls)), 5}} {
		applyOne(t, g, KindForgetDeletedRules, ForgetDeletedRules{UpTo: step.upTo})
		a := reload(t, g).Catalog.Access
		if len(a.ACLs) != len(acls)-step.forgotten || !a.ACLs[acls[step.forgotten]].Deleted {
			t.Errorf("after revision %d, %d of %d deletions are known", step.upTo, len(a.ACLs), len(acls))
		}
		if n := g.Catalog.Access.RuleCount(); n != 0 {
			t.Errorf("after revision %d, %d rules count as existing", step.upTo, n)
		}
	}
}

// Groups without a catalog refuse the commands.
func TestAccessNeedsTheCatalog(t *testing.T) {
	if r := applyOne(t, NewGroup(1), KindCreateACLs, CreateACLs{ACLs: numbered(0, 1)}); r.Verdict != Rejected {
		t.Errorf("%+v", r)
	}
}
