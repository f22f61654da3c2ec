package apply

import "time"

// largeStateBytes is the encoded size from which pending checkpoints are fewer and rarer.
const largeStateBytes = 2 << 20

// pendingLimit returns how many pending checkpoints may be kept. pendingMu is held.
func (c *checkpointer) pendingLimit() int {
	if c.newestSize >= largeStateBytes {
		return 3
	}
	return maxPending
}

// idleFactor lengthens the interval between pending checkpoints in proportion to the state's size, so that encoding a large state
// uses no more CPU than a small one. The factor is capped, because some operations wait for a checkpoint.
func (c *checkpointer) idleFactor() time.Duration {
	c.pendingMu.Lock()
	defer c.pendingMu.Unlock()
	return time.Duration(min(1+c.newestSize/largeStateBytes, 6))
}
