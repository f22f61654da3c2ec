package backup

import (
	"maps"
	"time"

	"lockstep/internal/backup/format"
)

// Kafka Streams deletes (purges) the records of its repartition topics every 30 s. A point is incomplete if that happens after the
// point begins but before the topic is read, which in a large cluster would happen every time. Such topics are therefore read first.

// purgePriorityPeriod is how long a topic is read first after its last purge.
const purgePriorityPeriod = 10 * time.Minute

// purges tracks the topics whose records were deleted before a generation could read them.
type purges struct {
	topics map[uint64]time.Time // when each topic was last purged
	// blockedFullCopy means that only a purge kept a full copy from completing. The next round reads for that copy alone, to be quicker.
	blockedFullCopy bool
}

// observe detects a purge from a partition's state at the last point and its new log start offset. It ignores retention that
// deletes far behind the end of a log which is still being copied.
func (p *purges) observe(topic uint64, last format.Partition, start int64) {
	if last.Run == 0 || start <= last.StoredEnd || !last.WasFullyStored && start < last.End {
		return
	}

	if p.topics == nil {
		p.topics = make(map[uint64]time.Time)
	}
	p.topics[topic] = time.Now()
}

func (p *purges) recentTopics() map[uint64]time.Time {
	maps.DeleteFunc(p.topics, func(_ uint64, at time.Time) bool { return time.Since(at) > purgePriorityPeriod })
	return p.topics
}

// generationsToSkip returns how many of the older active generations get no point in this round; see purges.blockedFullCopy.
func (s *session) generationsToSkip() int {
	if last := len(s.activeGenerations) - 1; s.activeGenerations[last].purges.blockedFullCopy {
		return last
	}
	return 0
}
