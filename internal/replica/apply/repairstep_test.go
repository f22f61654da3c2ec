package apply

import (
	"fmt"
	"testing"
	"time"

	"lockstep/internal/replica/replicastate"
)

// The reason stays while the next attempt waits for its turn, which takes minutes during the refill of a large broker.
func TestOnlyAFailureOfThisBrokerCounts(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 2, nil)
	w.open(1, 1, "a", 0)
	w.settled()
	l := w.applier.lane(tpA)
	w.stop()

	brokerUp := time.Now()
	for err, fails := range map[error]bool{
		fmt.Errorf("the topic is being created again on the broker: %w", errReconnect): false,
		errLoadEnded:       false,
		errVotedToTruncate: false,
		errConnectionLost:  true,
	} {
		l.condition.state = replicastate.Connecting
		l.showOffline(err.Error(), isRepairStep(err))
		_, p := l.status()
		if p.Fails(brokerUp) != fails || p.Fails(time.Now().Add(time.Second)) {
			t.Errorf("%v: %+v", err, p)
		}
	}
}
