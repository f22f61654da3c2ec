package repair

import (
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/copytime"
	"lockstep/internal/replica/throttle"
	"lockstep/internal/sys/progress"
)

// density is the average throttle cost and size per offset of a log.
type density struct{ cost, bytes float64 }

func (s sample) density() (d density, known bool) {
	if s.offsets <= 0 {
		return density{}, false
	}
	return density{float64(s.cost) / float64(s.offsets), float64(s.bytes) / float64(s.offsets)}, true
}

func (s *sample) add(o sample) {
	s.offsets += o.offsets
	s.cost += o.cost
	s.bytes += o.bytes
}

// committedSample returns what the state machine knows of a log's size.
func committedSample(p *fsm.Partition) (s sample) {
	from := p.LogStart
	for _, span := range p.Spans {
		if n := span.End - from; !span.Unread && n > 0 {
			s.add(sample{offsets: n, cost: throttle.Cost(int(span.Bytes), n), bytes: span.Bytes})
		}
		from = span.End
	}
	return s
}

// offsetsLeft counts the offsets to copy below the log's start, and above it. The caller holds mu.
func (r *copyRun) offsetsLeft(peerStart int64) (fillers, records float64) {
	start := min(max(r.shown.At, r.logStart, peerStart), r.shown.To)
	return float64(start - r.shown.At), float64(r.shown.To - start)
}

// density uses the part of the log that was read, or else the log's committed size. The caller holds mu.
func (r *copyRun) density() (d density, known bool) {
	if d, known = r.read.density(); known {
		return d, true
	}
	return r.committed.density()
}

// workLeft returns the throttle cost of the rest of a copy, and the bytes that the rate limit counts for it. The caller holds mu.
func (r *copyRun) workLeft(peerStart int64, d density) (cost, limited float64) {
	fillers, records := r.offsetsLeft(peerStart)
	bytes := records * d.bytes
	cost = records * d.cost

	// The density of a compacted log varies along the log. A continued copy needs at most the log's whole size.
	if unread := float64(max(r.size-r.read.bytes, 0)); r.size > 0 && (r.shown.From == 0 || unread < bytes) {
		perByte := 1.0
		if r.read.bytes > 0 {
			perByte = float64(r.read.cost-r.read.offsets*throttle.OffsetCost) / float64(r.read.bytes)
		}
		bytes = unread
		cost = unread*perByte + records*throttle.OffsetCost
	}

	if r.files != nil {
		return bytes, bytes
	}
	return fillers*throttle.OffsetCost + cost, fillers + bytes
}

// work returns the rest of a copy from a peer. Any offset of a compacted log may need a filler. The caller holds mu.
func (r *copyRun) work(peerStart int64) copytime.Work {
	if r.local {
		return copytime.Work{}
	}

	fillers, records := r.offsetsLeft(peerStart)
	if r.size > 0 {
		return copytime.Work{Bytes: max(r.size-r.read.bytes, 0), Fillers: int64(fillers + records), Partitions: 1}
	}

	d, _ := r.density()
	return copytime.Work{Bytes: int64(min(records*d.bytes, 1<<50)), Fillers: int64(fillers), Partitions: 1}
}

// timeLeft divides the remaining work by the measured rate, and returns -1 if either is unknown. Below a log's start offset only
// fillers are written. Above it, the size per offset is estimated from the first available source: what was read of this log, its
// committed size, or what was read of other logs. The caller holds mu.
func (f *Fetcher) timeLeft(now time.Time) time.Duration {
	var cost, bytes, spooled float64
	var load copytime.Work
	for tp, r := range f.runs {
		_, records := r.offsetsLeft(f.logStarts[tp])
		d, known := r.density()
		if !known {
			d, known = f.read.density()
		}
		if r.files != nil {
			load.Partitions++
			known = known && !r.compacted
		}
		if !known && records > 0 && r.size == 0 {
			return -1
		}
		work, limited := r.workLeft(f.logStarts[tp], d)
		cost += work
		if !r.local {
			bytes += limited
		}
		if f.cfg.Spooled != nil {
			spooled += float64(f.cfg.Spooled(tp, r.shown.To))
		}
	}

	rate := f.costRate.PerSecond(now)
	if load.Partitions > 0 { // the first batches of each partition await their hash point
		rate = max(rate, f.byteRate.PerSecond(now))
	}
	if f.cfg.BytesPerSecond > 0 && f.limiter.reserve(0) > 0 { // at a low limit, batches await their hash point for minutes
		rate = max(rate, float64(f.cfg.BytesPerSecond))
	}
	if rate <= 0 {
		return -1
	}
	seconds := (cost + spooled) / rate
	if limit := f.cfg.BytesPerSecond; limit > 0 { // the limit does not apply to the spool, whose rate is therefore unknown
		seconds = max(cost/rate, bytes/float64(limit))
	}
	return load.AsSegments() + progress.Duration(seconds)
}
