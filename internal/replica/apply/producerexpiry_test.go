package apply

import (
	"testing"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

type expiringBroker struct {
	Broker
	expiry time.Duration
}

func (b expiringBroker) ProducerExpiry() time.Duration { return b.expiry }

// A broker may forget the producer of an old batch at any moment, and then takes a repeat for a new batch. So the lane lets a
// lost connection's append arrive before it reads the log end.
func TestOldBatchIsNotRepeatedAtOnce(t *testing.T) {
	for _, expiry := range []time.Duration{broker.DefaultProducerExpiry, time.Hour} {
		t.Run(expiry.String(), func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, 1, func(c *Config) { c.Broker = expiringBroker{c.Broker, expiry} })
			w.open(1, 1, "a", 0, 1)
			w.send(tpA, 1)
			w.settled()

			lost, began := w.local.once(1, lostBefore), time.Now()
			w.commit(1, fsm.AppendCommand(tpA, makeBatchAt(1, 10, 1, began.Add(-expiry).UnixMilli())))
			<-lost
			w.settled()
			if took := time.Since(began); took < lateAppends {
				t.Errorf("the batch was repeated after %v", took)
			}
		})
	}
}
