package backup

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"lockstep/fsm"
	"lockstep/internal/backup/format"
	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/kafkawire"
)

// A broker's log cleaner may remove a value because of a newer one beyond the end of the point, and may later remove the
// tombstone of a value that is backed up. A compacted partition is therefore restorable only if the batches since the last point
// match the committed hash. If the cleaner has changed them, the partition is reread from one broker, under two conditions:
//
//   - The record that superseded a removed value lies below the next point's end, so the range up to there must be uncompacted.
//   - No tombstone may be missed. The cleaner keeps a tombstone for delete.retention.ms after it removed the value. If the reread
//     takes half that time or more, the log is read a second time, and must have the same number of records.

// reread is the state of reading a compacted partition again from its log start offset.
type reread struct {
	node            int32 // the only node from which the partition is read
	startedAt       time.Time
	startOffset     int64
	records         int64
	compactedRanges int // how many ranges were compacted before they were read
}

// maxImmediatePoints is how many points in a row may follow without a pause, to read new records before they are compacted.
const maxImmediatePoints = 8

// needsUncompactedRange reports whether a reread has reached the log end, and only needs the next point's range to be uncompacted.
func (p *pointWriter) needsUncompactedRange() bool {
	for _, r := range p.rereads {
		if r.compactedRanges > 0 && r.compactedRanges <= maxImmediatePoints {
			return true
		}
	}
	return false
}

// pinSource makes the reread of a compacted partition use a single node. It returns false if the reread had to be restarted.
func (p *pointWriter) pinSource(at format.TP, part *format.Partition, node int32) bool {
	switch r := p.rereads[at]; {
	case part.WasFullyStored, r.node == node && part.StoredEnd > part.Start:
	case part.StoredEnd == part.Start:
		p.rereads[at] = reread{node: node, startedAt: time.Now(), startOffset: part.Start}
	default:
		*part = p.restart(at, *part)
		return false
	}
	return true
}

func (p *pointWriter) addToRereadCount(at format.TP, b kafkawire.Batch) {
	if r, ok := p.rereads[at]; ok {
		r.records += int64(b.Count())
		p.rereads[at] = r
	}
}

// checkCompacted handles a partition that was read to its end, but whose last range was compacted. It restarts the reread if a
// tombstone may have been missed.
func (p *pointWriter) checkCompacted(ctx context.Context, at format.TP, part *format.Partition) (err error) {
	r, intact := p.rereads[at]
	if intact && time.Since(r.startedAt) >= p.tombstoneRetention(at.Topic)/2 {
		intact, err = p.sameRecordCount(ctx, at, r, part.End)
	}
	if !intact {
		*part = p.restart(at, *part)
		return err
	}
	r.compactedRanges++
	p.rereads[at] = r
	part.Hash = p.c.logs[fsm.TP(at)].Hash
	part.HasHash = true
	return nil
}

// tombstoneRetention returns the lower delete.retention.ms of this point and the previous one, at most a day. It is 0 if unknown.
func (p *pointWriter) tombstoneRetention(topic uint64) time.Duration {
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

// sameRecordCount reads a log again, and reports whether its record count is unchanged, which means that nothing was compacted.
func (p *pointWriter) sameRecordCount(ctx context.Context, at format.TP, r reread, end int64) (bool, error) {
	read := func(from int64) ([]byte, error) {
		s, err := p.read(ctx, r.node, at, from)
		return s.Batches, err
	}
	for b, err := range broker.LogBatches(r.startOffset, end, read) {
		if err != nil {
			return false, fmt.Errorf("node %d: %w", r.node, err)
		}
		if b.BaseOffset() < end {
			r.records -= int64(b.Count())
		}
	}
	return r.records == 0, nil
}
