package controller

import (
	"strings"
	"testing"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/repair"
)

type withoutRefusals struct{ Applier }

func (withoutRefusals) Refusals() []apply.Refusal { return nil }

// Node 1 is gone, and node 2 has said that it lacks a value which that broker has.
func TestConflictOfKeysKeepsANodesBroker(t *testing.T) {
	conflicts := []repair.KeyConflict{{Topic: "accounts", Node: 1, Lacks: true}}
	announced := map[int32]*monitor.Announcement{2: {Recovery: &monitor.RecoveryReport{Scrub: repair.ScrubStatus{KeyConflicts: conflicts}}}, 3: {}}
	const want = "nodes 2 and 1 differ in the last values of keys of accounts/0"

	c := &Controller{links: links{applier: withoutRefusals{}}}
	if why := c.onlyCopy(new(reaper), 1, map[int32]*fsm.CatalogNode{1: {ID: 1}}, announced); !strings.Contains(why, want) {
		t.Errorf("it may be removed automatically: %q", why)
	}
	if warnings := keyConflictWarnings(announced); len(warnings) != 1 || !strings.Contains(warnings[0], want) {
		t.Errorf("warnings %q", warnings)
	}
}
