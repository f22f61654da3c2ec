package retention

import (
	"context"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
)

// emptyAfter is the number of consecutive checks in which a topic must be empty before the broker deletes its active segments. The
// deletion blocks appends for a while, and Kafka Streams empties its repartition topics all the time.
const (
	emptyAfter     = 6
	lookEmptyEvery = 5 * time.Second
)

// emptied is a topic whose records are all deleted.
type emptied struct {
	ends  int64 // sum of its log end offsets
	looks int
}

func (e *Enforcer) emptiedLoop(ctx context.Context) {
	var before map[uint64]emptied
	for watch.Pause(ctx, lookEmptyEvery) {
		defaults, known := e.cfg.Defaults()
		if limitations := e.cfg.Limitations(); !known || limitations == nil || broker.DeletesByItself(limitations) {
			continue
		}
		now := make(map[uint64]emptied)
		for topic, ends := range e.emptyTopics() {
			now[topic] = emptied{ends, 1}
			if before[topic].ends == ends {
				now[topic] = emptied{ends, before[topic].looks + 1}
			}
			if now[topic].looks < emptyAfter {
				continue
			}
			idle := func() bool { return e.cfg.Applier.Emptied(topic) }
			err := e.cfg.Topics.FreeEmptied(ctx, topic, ends, 2*brokersInterval(defaults)+firstCheck, idle)
			if err != nil && ctx.Err() == nil {
				e.log.Debug("cannot free the last segments of an empty topic now", "topic-id", topic, "error", err)
			}
		}
		before = now
	}
}

// emptyTopics returns the topics whose records have all been deleted, each with the sum of its log end offsets.
func (e *Enforcer) emptyTopics() map[uint64]int64 {
	ends := make(map[uint64]int64)
	used := make(map[uint64]bool)
	for _, g := range e.node.Groups() {
		g.Read(func(s *fsm.Group) {
			for tp, p := range s.Partitions {
				if p.LogStart < p.NextOffset {
					used[tp.Topic] = true
				} else if p.NextOffset > 0 {
					ends[tp.Topic] += p.NextOffset
				}
			}
		})
	}
	for topic := range used {
		delete(ends, topic)
	}
	return ends
}
