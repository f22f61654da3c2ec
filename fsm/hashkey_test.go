package fsm

import "testing"

// The key comes with its feature level, and is part of the state.
func TestHashKey(t *testing.T) {
	m := newMachine(t, CatalogGroup)
	expect(t, applyOne(t, m.Group, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: MajorityLevel - 1, Seed: seedA, HashKey: "early"}), "")
	expect(t, applyOne(t, m.Group, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: MajorityLevel, HashKey: "first"}), "")
	expect(t, applyOne(t, m.Group, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: MajorityLevel, HashKey: "second"}), "")
	g, err := DecodeGroup(m.Encode())
	if err != nil {
		t.Fatal(err)
	}
	if g.Catalog.HashKey != "first" {
		t.Errorf("the key is %q", g.Catalog.HashKey)
	}
}
