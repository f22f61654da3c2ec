package apply

import "time"

// largeStateBytes is the encoded size from which pending checkpoints are fewer and rarer.
const largeStateBytes = 2 << 20

// pendingLimit returns how many pending checkpoints may be kept. pendingMu is held.
func (h *checkpointer) pendingLimit() int {
	if h.newestSize >= largeStateBytes {
		return 3
	}
	return maxPending
}

// idleFactor stretches the time between two pending checkpoints, so that encoding a large state takes no more of the CPU.
// It has a bound, because some operations wait for a checkpoint.
func (h *checkpointer) idleFactor() time.Duration {
	h.pendingMu.Lock()
	defer h.pendingMu.Unlock()
	return time.Duration(min(1+h.newestSize/largeStateBytes, 6))
}
