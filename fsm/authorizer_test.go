package fsm

import "testing"

func TestSetAuthorizer(t *testing.T) {
	c := withWitness(t)
	require := SetAuthorizer{To: AuthorizerRequired}
	c.do("feature level 11", KindSetAuthorizer, require)

	c.do("", KindRaiseFeatureLevel, RaiseFeatureLevel{Level: AuthorizerLevel, Seed: seedA, HashKey: "key"})
	c.do("not a state", KindSetAuthorizer, SetAuthorizer{To: "maybe"})
	c.do("", KindSetAuthorizer, require)
	c.do("", KindSetAuthorizer, require)
	c.do("changed meanwhile", KindSetAuthorizer, SetAuthorizer{From: AuthorizerRemoving, To: AuthorizerNone})

	if got := reload(t, c.Group).Catalog; got.Authorizer != AuthorizerRequired || got.Access.Revision != 1 {
		t.Errorf("the authorizer is %q at revision %d", got.Authorizer, got.Access.Revision)
	}
	compareWithFile(t, c.Group, "testdata/state-v15-authorizer.hex")

	c.Catalog.Authorizer = "maybe"
	if _, err := DecodeGroup(c.Encode()); err == nil {
		t.Error("a snapshot with an unknown state of the authorizer opens")
	}
}
