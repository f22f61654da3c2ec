package topics

import (
	"testing"

	"lockstep/fsm"
)

// The mark of a loss lasts until the topic is compacted, and never replaces that of compaction.
func TestMarkOfALoss(t *testing.T) {
	k, _, cfg := newKeeper(t)
	k.defaults.awaited = true
	for id, policies := range map[uint64][]string{1: {"delete", "delete"}, 2: {"delete", "compact", "delete"}, 3: {"compact", "delete"}} {
		for _, policy := range policies {
			open := &fsm.Open{Topic: id, Config: map[string]string{"cleanup.policy": policy}}
			if _, _, _, err := k.applyConfig(t.Context(), open); err != nil {
				t.Fatal(err)
			}
			if err := k.NoteLost(open); err != nil {
				t.Fatal(err)
			}
		}
	}
	restarted, err := openKeeper(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	for when, k := range map[string]*Keeper{"at once": k, "after a restart": restarted} {
		for id := range uint64(3) {
			id++
			if !k.Compacted(id) || k.OnlyLost(id) != (id == 1) {
				t.Errorf("%s topic %d has holes: %t, only lost ones: %t", when, id, k.Compacted(id), k.OnlyLost(id))
			}
		}
	}
}
