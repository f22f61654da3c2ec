package retention

import (
	"context"
	"fmt"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
)

// takeBackAfter is how long after HandBack the leaders resume retention if clients still produce. The cluster may stay in use,
// because operators also run lockstep leave before a backup that reads the topics' settings from a broker.
const takeBackAfter = 10 * time.Minute

// compareEndsEvery paces the search for new records after takeBackAfter, which visits every partition.
const compareEndsEvery = time.Minute

// handBack is the state after lockstep backup prepare or leave, in which the brokers apply retention. A restart ends it, too.
type handBack struct {
	mu      sync.Mutex
	since   time.Time // zero: the leaders apply retention
	offsets int64     // sum of the log end offsets at the hand-back
	looked  time.Time // when that sum was last compared
}

// end returns retention to the leaders if the cluster is still written to after takeBackAfter, and reports whether it did. h.mu
// is held.
func (h *handBack) end(now time.Time, sumOfEnds func() int64) bool {
	if h.since.IsZero() || now.Sub(h.since) < takeBackAfter || now.Sub(h.looked) < compareEndsEvery {
		return false
	}
	h.looked = now
	if sumOfEnds() == h.offsets {
		return false
	}
	h.since = time.Time{}
	return true
}

// HandBack restores the topics' own retention settings on the local broker, so that it can run without Lockstep. Any goroutine may
// call it once the applier is open.
func (e *Enforcer) HandBack(ctx context.Context) error {
	now := time.Now()
	e.handBack.mu.Lock()
	e.handBack.since = now
	e.handBack.offsets = e.sumOfEnds()
	e.handBack.mu.Unlock()
	e.syncBrokerRetention(now)
	if err := e.cfg.Topics.AwaitConfigured(ctx); err != nil {
		return fmt.Errorf("give the broker the topics' retention: %w", err)
	}
	e.log.Info("the broker applies the topics' retention itself, until this node restarts or the cluster is written to again")
	return nil
}

// syncBrokerRetention turns the broker's own retention on or off.
func (e *Enforcer) syncBrokerRetention(now time.Time) {
	h := &e.handBack
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.end(now, e.sumOfEnds) {
		e.log.Info("the cluster is still in use after lockstep backup prepare or leave, so the leaders apply retention again",
			"next", "if you stop using lockstep, run lockstep leave --keep-this-broker")
	}
	e.cfg.Topics.SetBrokerDeletes(!h.since.IsZero() || broker.KeepsDeletedRecords(e.cfg.Limitations()))
}

func (e *Enforcer) sumOfEnds() (sum int64) {
	for _, g := range e.node.Groups() {
		g.Read(func(s *fsm.Group) {
			for _, p := range s.Partitions {
				sum += p.NextOffset
			}
		})
	}
	return sum
}
