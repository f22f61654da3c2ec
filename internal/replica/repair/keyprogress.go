package repair

import (
	"context"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/copytime"
	"lockstep/internal/sys/progress"
)

// A copy of a compacted log is not served until its keys are compared, so that comparison is a part of its progress.

// comparedCopies are the comparisons that copies wait for. The Fetcher's mu guards it.
type comparedCopies struct {
	running map[fsm.TP]*comparedCopy // also those that wait for their turn
	staged  map[fsm.TP]int64         // the sizes of logs that wait in segment files for the other partitions of their topic
	rate    progress.Meter           // of the bytes read from both logs
}

type comparedCopy struct {
	shown    PartitionCopy
	size     int64 // of the peer's log, 0 if unknown
	read     int64 // bytes of both logs
	from, at int64 // the offsets of the first read and of the furthest; at is -1 before
}

// bytesLeft assumes that both logs have the size of the peer's log. Once more than that has been read, it extrapolates from the offsets.
func (c *comparedCopy) bytesLeft() float64 {
	left := float64(max(2*c.size-c.read, 0))
	if left == 0 && c.at > c.from {
		return float64(c.read) * float64(max(c.shown.To-c.at, 0)) / float64(c.at-c.from)
	}
	return left
}

// meteredKeys counts what is read of a log.
type meteredKeys struct {
	keyLog
	fetcher  *Fetcher
	progress *comparedCopy
}

func (m meteredKeys) read(ctx context.Context, from int64, maxBytes int32) (batches []byte, start, end int64, err error) {
	batches, start, end, err = m.keyLog.read(ctx, from, maxBytes)
	if len(batches) == 0 {
		return batches, start, end, err
	}

	m.fetcher.mu.Lock()
	defer m.fetcher.mu.Unlock()
	if m.progress.at < 0 {
		m.progress.from = from
	}
	m.progress.at = max(m.progress.at, from)
	m.progress.read += int64(len(batches))
	m.fetcher.comparing.copies.rate.Add(time.Now(), int64(len(batches)))
	return batches, start, end, err
}

// compareCopyWith compares the keys of a copy with a peer's, and shows the progress meanwhile.
func (f *Fetcher) compareCopyWith(ctx context.Context, p CopyTarget, node int32) (keyDifferences, error) {
	tp := p.TP()
	copies := &f.comparing.copies
	end, _ := p.ServedEnd()
	c := &comparedCopy{at: -1, shown: PartitionCopy{Topic: p.Topic(), TopicID: tp.Topic, Partition: tp.Partition, Peer: -1,
		At: end, To: end, Started: time.Now(), Reason: "its keys are compared with another broker's"}}
	if sizes := f.peerSizes(ctx, node, tp); int(tp.Partition) < len(sizes) {
		c.size = sizes[tp.Partition]
	}

	f.mu.Lock()
	copies.running[tp] = c
	delete(copies.staged, tp)
	f.mu.Unlock()
	defer func() {
		f.mu.Lock()
		defer f.mu.Unlock()
		if copies.running[tp] == c {
			delete(copies.running, tp)
		}
	}()

	here := localKeys{f.cfg.Broker, p, f.limiter, true}
	there := peerKeys{f, tp, node, f.limiter}
	return f.compareInTurn(ctx, p, node, meteredKeys{here, f, c}, meteredKeys{there, f, c})
}

// comparedSize returns the size of a log whose keys will be compared after its copy, 0 for any other. The caller holds mu.
func (r *copyRun) comparedSize(peerStart int64) int64 {
	switch {
	case !r.compacted:
		return 0
	case r.size > 0:
		return r.size
	}
	return r.read.bytes + r.work(peerStart).Bytes
}

// comparisonTimeLeft estimates the time for the running comparisons, and for those that will follow the current copies. It returns
// -1 if only comparisons remain and they make no progress. The caller holds mu.
func (f *Fetcher) comparisonTimeLeft(now time.Time) time.Duration {
	copies := &f.comparing.copies

	var bytes float64
	for tp, r := range f.runs {
		bytes += 2 * float64(r.comparedSize(f.logStarts[tp]))
	}
	for tp, size := range copies.staged {
		if f.runs[tp] == nil {
			bytes += 2 * float64(size)
		}
	}
	for tp, c := range copies.running {
		if f.runs[tp] == nil {
			bytes += c.bytesLeft()
		}
	}

	// While copies run, the measured rate would reflect only a few small comparisons with pauses between them.
	rate := copies.rate.PerSecond(now)
	if len(f.runs) > 0 {
		rate = copytime.ComparedBytes
	}
	if limit := f.cfg.BytesPerSecond; limit > 0 {
		rate = min(rate, float64(limit))
	}
	if rate <= 0 {
		return -1
	}
	return progress.Duration(bytes / rate)
}
