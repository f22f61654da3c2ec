package configs

import "testing"

// docs/reference/limits.md has the default's figure, and errors advise a larger budget.
func TestAssignedPartitionsFollowTheBudget(t *testing.T) {
	c := Default()
	if got := c.AssignedPartitions(); got != 1_048_576 {
		t.Errorf("by default: %d", got)
	}
	c.Limits.MemoryBudget = 4 * GiB
	if got := c.AssignedPartitions(); got != 4*1_048_576 {
		t.Errorf("with 4 GiB: %d", got)
	}
}
