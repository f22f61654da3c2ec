package fsm

import (
	"maps"
	"testing"

	"lockstep/kafkawire"
)

func TestUsers(t *testing.T) {
	alice, bob := kafkawire.User{Name: "alice", Mechanism: 2}, kafkawire.User{Name: "bob", Mechanism: 1}
	m := newMachine(t, CatalogGroup)
	alter := func(changes ...EncryptedUser) Result { return m.applyOne(Control(KindAlterUsers, AlterUsers{changes})) }
	m.applyOne(Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: IdentityLevel - 1, Seed: 1}))
	if r := alter(EncryptedUser{User: alice, Encrypted: []byte("one")}); r.Verdict != Rejected || len(m.Catalog.Access.Users) > 0 {
		t.Fatalf("below the level: %+v", r)
	}
	m.applyOne(Control(KindRaiseFeatureLevel, RaiseFeatureLevel{Level: IdentityLevel}))
	alter(EncryptedUser{User: alice, Encrypted: []byte("one")}, EncryptedUser{User: bob, Encrypted: []byte("two")})
	r := alter(EncryptedUser{User: alice, Encrypted: []byte("three")}, EncryptedUser{User: bob})
	want := map[kafkawire.User]Rule{alice: {Revision: 3, Encrypted: "three"}, bob: {Revision: 4, Deleted: true}}
	if got := reload(t, m.Group).Catalog.Access; r.Revision != 4 || !maps.Equal(got.Users, want) || got.RuleCount() != 1 {
		t.Errorf("revision %d, %+v", r.Revision, got)
	}
}
