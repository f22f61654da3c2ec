package fsm

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
)

// Of two changes to the same defaults the second is refused, and a snapshot has them.
func TestDefaults(t *testing.T) {
	g := NewGroup(CatalogGroup)
	replace := func(d Defaults) Result { return applyOne(t, g, KindReplaceDefaults, ReplaceDefaults{d}) }
	want := Defaults{Set: map[string]string{"log.retention.ms": "-1"}, InForce: map[string]string{"retention.ms": "-1"}, TakenOver: true}
	expect(t, applyOne(t, g, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: MajorityLevel - 1, Seed: seedA}), "")
	expect(t, replace(want), "feature level")
	if bytes.Contains(g.Encode(), []byte("defaults")) {
		t.Error("an older build cannot read the state")
	}
	expect(t, applyOne(t, g, KindRaiseFeatureLevel, RaiseFeatureLevel{Level: MajorityLevel}), "")
	expect(t, replace(want), "")
	if g.Catalog.Version != g.Index {
		t.Error("readers do not notice the change")
	}
	expect(t, replace(Defaults{}), "revision 1")
	expect(t, replace(Defaults{Revision: 1, Set: map[string]string{"log.x": strings.Repeat("x", maxDefaultsBytes)}}), "at most")
	want.Revision = 1
	if got := reload(t, g).Catalog.Defaults; !reflect.DeepEqual(got, want) {
		t.Errorf("%+v", got)
	}
}
