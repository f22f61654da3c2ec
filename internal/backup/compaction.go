package backup

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/backup/format"
	"lockstep/internal/kafkaconfig"
	"lockstep/kafkawire"
)

// A broker's log cleaner may remove a value because of one beyond the point's end, and later the tombstone of a value
// that is stored. So a compacted partition is whole only if the offsets added since the last point lead to the committed
// hash. If the cleaner got there first, the partition is read from its start again, from one broker:
//
//   - Whatever made the cleaner remove a value lies below the end of the next point. The range up to that
//     must be untouched.
//   - No tombstone is missed if the reading took less than delete.retention.ms, because the cleaner keeps it
//     that long after it removed the value. Otherwise the log is read twice, and must not have shrunk.

// reread is such a pass from the log start.
type reread struct {
	node    int32
	began   time.Time
	from    int64
	records int64
	touched int // how many ranges the cleaner reached first
}

// eagerRanges is how often the next point is taken at once, while the newest records are in the active segment.
const eagerRanges = 8

// awaitsRange reports whether a partition is read, and lacks only an untouched range.
func (p *point) awaitsRange() bool {
	for _, r := range p.rereads {
		if r.touched > 0 && r.touched <= eagerRanges {
			return true
		}
	}
	return false
}

// pin ties the run of a compacted partition to a node. It returns false if the run had to begin again.
func (p *point) pin(at format.Place, part *format.Partition, node int32) bool {
	switch r := p.rereads[at]; {
	case part.WasWhole, r.node == node && part.Stored > part.Start:
	case part.Stored == part.Start:
		p.rereads[at] = reread{node: node, began: time.Now(), from: part.Start}
	default:
		*part = p.restart(at, *part)
		return false
	}
	return true
}

func (p *point) countRecords(at format.Place, b kafkawire.Batch) {
	if r, ok := p.rereads[at]; ok {
		r.records += int64(b.Count())
		p.rereads[at] = r
	}
}

// checkCompacted continues a partition that is read to its end, but whose last range the cleaner has touched.
func (p *point) checkCompacted(ctx context.Context, at format.Place, part *format.Partition) (err error) {
	r, intact := p.rereads[at]
	if intact && time.Since(r.began) >= p.tombstonesLast(at.Topic)/2 {
		intact, err = p.unshrunk(ctx, at, r, part.End)
	}
	if !intact {
		*part = p.restart(at, *part)
		return err
	}
	r.touched++
	p.rereads[at], part.Hash, part.Hashed = r, p.c.logs[fsm.TP(at)].Hash, true
	return nil
}

// tombstonesLast returns delete.retention.ms, the shorter one if it has just changed. Unknown counts as 0.
func (p *point) tombstonesLast(topic uint64) time.Duration {
	const name = kafkaconfig.DeleteRetentionMs
	shortest := int64(24 * time.Hour / time.Millisecond)
	for _, s := range []*format.State{p.state, p.g.progress.state} {
		if t, known := s.Topics[topic]; known {
			ms, _ := strconv.ParseInt(strings.TrimSpace(cmp.Or(t.Config[name], s.Cluster.Defaults[name])), 10, 64)
			shortest = min(shortest, ms)
		}
	}
	return time.Duration(shortest) * time.Millisecond
}

// unshrunk reads a log again. The cleaner only removes, so the same count means the same records.
func (p *point) unshrunk(ctx context.Context, at format.Place, r reread, end int64) (bool, error) {
	for from := r.from; from < end; {
		s, err := p.read(ctx, r.node, at, from)
		if err != nil {
			return false, fmt.Errorf("node %d: %w", r.node, err)
		}
		next := end // if nothing is left
		for raw := s.Batches; len(raw) > 0; {
			var b kafkawire.Batch
			if b, raw, err = kafkawire.ParseBatch(raw); err != nil {
				return false, fmt.Errorf("node %d: %w", r.node, err)
			}
			if next = partlog.LastOffset(b) + 1; b.BaseOffset() < end {
				r.records -= int64(b.Count())
			}
		}
		from = max(next, from+1)
	}
	return r.records == 0, nil
}
