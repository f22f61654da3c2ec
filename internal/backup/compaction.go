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

// A broker's log cleaner may remove a value because of a newer one beyond the end of the point, and later remove the tombstone
// of a value that is backed up. So a compacted partition is whole (restorable) only if the batches since the last point match
// the committed hash. If the cleaner ran first, the partition is reread from one broker:
//
//   - The record that superseded a removed value lies below the next point's end. The range up to there must be uncompacted.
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

// maxImmediatePoints is how many times the next point is taken at once, to read the newest records before they are compacted.
const maxImmediatePoints = 8

// awaitsRange reports whether a reread has finished, and only needs one more range that the cleaner has not touched.
func (p *point) awaitsRange() bool {
	for _, r := range p.rereads {
		if r.touched > 0 && r.touched <= maxImmediatePoints {
			return true
		}
	}
	return false
}

// pin makes the reread of a compacted partition use one node. It returns false if it had to restart from the log start.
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
	if intact && time.Since(r.began) >= p.tombstoneRetention(at.Topic)/2 {
		intact, err = p.sameRecordCount(ctx, at, r, part.End)
	}
	if !intact {
		*part = p.restart(at, *part)
		return err
	}
	r.touched++
	p.rereads[at], part.Hash, part.Hashed = r, p.c.logs[fsm.TP(at)].Hash, true
	return nil
}

// tombstoneRetention returns delete.retention.ms, the shorter one if it has just changed. Unknown counts as 0.
func (p *point) tombstoneRetention(topic uint64) time.Duration {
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

// sameRecordCount reads a log again, and reports whether its record count is unchanged: the cleaner has then removed nothing.
func (p *point) sameRecordCount(ctx context.Context, at format.Place, r reread, end int64) (bool, error) {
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
