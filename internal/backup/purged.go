package backup

import (
	"maps"
	"time"

	"lockstep/internal/backup/format"
)

// Kafka Streams deletes the records of its repartition topics every 30 s. A point is not complete if that happens between its
// start and their reading, which in a large cluster would be every time. So such topics are read first.

// purgedFor is how long a topic stays first after the last such deletion.
const purgedFor = 10 * time.Minute

// purges is what a generation knows of deletions that come before its reads.
type purges struct {
	topics map[uint64]time.Time // when each was last seen
	// alone says that only such a deletion has kept a full copy from its end. The generation before it then skips one point.
	alone bool
}

// note takes a partition as the last point left it, and its new log start. Retention far behind the end of a log that is
// still being copied does not count.
func (p *purges) note(topic uint64, last format.Partition, start int64) {
	if last.Run == 0 || start <= last.Stored || !last.WasWhole && start < last.End {
		return
	}

	if p.topics == nil {
		p.topics = make(map[uint64]time.Time)
	}
	p.topics[topic] = time.Now()
}

func (p *purges) recent() map[uint64]time.Time {
	maps.DeleteFunc(p.topics, func(_ uint64, at time.Time) bool { return time.Since(at) > purgedFor })
	return p.topics
}

// skipped returns how many of the generations that are written get no point in this round.
func (s *session) skipped() int {
	if last := len(s.writing) - 1; s.writing[last].purges.alone {
		return last
	}
	return 0
}
