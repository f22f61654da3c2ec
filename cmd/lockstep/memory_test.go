package main

import (
	"testing"

	"lockstep/configs"
)

// A small container counts more than the budget, or the kernel ends the node.
func TestMemoryGoal(t *testing.T) {
	for _, tt := range []struct{ budget, most, want configs.Size }{
		{configs.GiB, 0, 896 * configs.MiB},
		{configs.GiB, 8 * configs.GiB, 896 * configs.MiB},
		{configs.GiB, 800 * configs.MiB, 700 * configs.MiB},
		{256 * configs.MiB, 8 * configs.GiB, 512 * configs.MiB},
		{256 * configs.MiB, 400 * configs.MiB, 350 * configs.MiB},
	} {
		if got := memoryGoal(tt.budget, 0, tt.most); got != tt.want {
			t.Errorf("budget %v, at most %v: %v, not %v", tt.budget, tt.most, got, tt.want)
		}
	}
}

func TestMemoryGoalFollowsTheState(t *testing.T) {
	for state, want := range map[configs.Size]configs.Size{100: 896, 768: 1216, 2000: 1792} {
		if got := memoryGoal(configs.GiB, state*configs.MiB, 2*configs.GiB); got != want*configs.MiB {
			t.Errorf("with a state of %v: %v", state*configs.MiB, got)
		}
	}
}
