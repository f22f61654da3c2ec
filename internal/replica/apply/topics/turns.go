package topics

import (
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

// changesAtOnce is how many topics are created or deleted at the same time. Kafka works them off one by one, and any other change
// waits behind them. A topic takes its turn after the lock of its name.
const changesAtOnce = 256

// changeTurns lets changesAtOnce topics be changed.
type changeTurns struct {
	*semaphore.Weighted

	mu          sync.Mutex
	lastCreated time.Time
}

func (t *changeTurns) noteCreation() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lastCreated = time.Now()
}

// LastCreated returns when the broker last created a topic, or zero. While that is recent, other topics may only be waiting for
// their turn.
func (k *Keeper) LastCreated() time.Time {
	k.changing.mu.Lock()
	defer k.changing.mu.Unlock()
	return k.changing.lastCreated
}
