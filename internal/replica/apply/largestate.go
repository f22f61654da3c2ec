package apply

import "time"

// largeStateBytes is the encoded size from which pending checkpoints are fewer.
const largeStateBytes = 2 << 20

// pendingLimit returns how many pending checkpoints may be kept. pendingMu is held.
func (c *checkpointer) pendingLimit() int {
	if c.newestSize >= largeStateBytes {
		return 3
	}
	return maxPending
}

const (
	// A state waits one idleAfter longer for each idleStepBytes of its size.
	idleStepBytes = 128 << 10
	// maxIdleFactor limits the wait to a minute, because some operations wait for a checkpoint.
	maxIdleFactor = 12
)

// idleFactor lengthens the interval between pending checkpoints in proportion to the state's size, so that encoding a large state
// uses no more CPU than a small one.
func (c *checkpointer) idleFactor() time.Duration {
	c.pendingMu.Lock()
	defer c.pendingMu.Unlock()
	return time.Duration(min(1+c.newestSize/idleStepBytes, maxIdleFactor))
}
