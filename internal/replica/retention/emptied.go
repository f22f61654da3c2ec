package retention

import (
	"context"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/changes"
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
	empty := newEmptyTopics()
	for watch.Pause(ctx, lookEmptyEvery) {
		defaults, known := e.cfg.Defaults()
		if limitations := e.cfg.Limitations(); !known || limitations == nil || broker.DeletesByItself(limitations) {
			continue
		}
		now := make(map[uint64]emptied)
		empty.update(e.readGroups)
		for topic, ends := range empty.ends {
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

func (e *Enforcer) readGroups(f func(*fsm.Group)) {
	for _, g := range e.node.Groups() {
		g.Read(f)
	}
}

// emptyTopics tracks the topics whose records have all been deleted.
type emptyTopics struct {
	seen     map[uint32]changes.Cursor // by Raft group
	ends     map[uint64]int64          // the sum of each empty topic's log end offsets
	needsAll bool                      // a journal was incomplete
}

func newEmptyTopics() *emptyTopics {
	return &emptyTopics{seen: make(map[uint32]changes.Cursor), ends: make(map[uint64]int64)}
}

// update examines the topics in which a partition has changed. readGroups visits every Raft group.
func (e *emptyTopics) update(readGroups func(func(*fsm.Group))) {
	changed := make(map[uint64]int64)
	readGroups(func(s *fsm.Group) {
		for _, topic := range e.changedIn(s) {
			changed[topic] = 0
		}
	})
	if e.needsAll { // a replaced state may have lost partitions of a topic that only the other Raft groups still name
		e.needsAll = false
		clear(e.ends)
		readGroups(func(s *fsm.Group) {
			for topic := range s.Topics {
				changed[topic] = 0
			}
		})
	}
	for topic := range changed {
		delete(e.ends, topic)
	}

	readGroups(func(s *fsm.Group) {
		for topic := range changed {
			if ends, isEmpty := endsIfEmpty(s, topic); isEmpty {
				changed[topic] += ends
			} else {
				delete(changed, topic)
			}
		}
	})
	for topic, ends := range changed {
		if ends > 0 {
			e.ends[topic] = ends
		}
	}
}

func (e *emptyTopics) changedIn(s *fsm.Group) (topics []uint64) {
	seen := e.seen[s.ID]
	partitions, complete := s.ChangedPartitions(&seen)
	e.seen[s.ID] = seen
	if !complete {
		e.needsAll = true
	}
	for _, tp := range partitions {
		topics = append(topics, tp.Topic)
	}
	return topics
}

// endsIfEmpty returns the sum of the log end offsets that a topic has in a Raft group, unless one of the partitions has records.
func endsIfEmpty(s *fsm.Group, topic uint64) (ends int64, isEmpty bool) {
	for p := range s.PartitionsOf(topic) {
		if p.LogStart < p.NextOffset {
			return 0, false
		}
		ends += p.NextOffset
	}
	return ends, true
}
