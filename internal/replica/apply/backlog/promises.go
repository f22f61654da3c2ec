package backlog

import "time"

// These limits say how far a partition's acknowledgements may be ahead of its broker. Beyond them producers wait for the broker,
// which slows them down and lets the leader merge their batches.
const (
	maxPromisedBatches = 8
	maxPromisedBytes   = 1 << 20
	// maxPromisedAge limits how long a promised batch is expected to wait for the broker, and how long the oldest one has waited. It
	// is five times as long as a batch lingers.
	maxPromisedAge = 250 * time.Millisecond
)

// Promises tracks the certain batches (kafkawire.Batch.IsCertain) that a partition's broker does not have yet. The lane's mu
// guards it.
type Promises struct {
	open []certainBatch // by offset; other batches may lie between them

	lastStored time.Time
	perBatch   time.Duration // how long the broker took for the last one
}

type certainBatch struct {
	base, end int64
	size      int
	committed time.Time
}

// Add notes the partition's newest batch, which is certain.
func (p *Promises) Add(it *Item, now time.Time) {
	p.open = append(p.open, certainBatch{it.Base, it.End(), len(it.Batch), now})
}

// Stored forgets the batches that the broker has.
func (p *Promises) Stored(end int64) {
	n := 0
	for n < len(p.open) && p.open[n].end <= end {
		n++
	}
	if n == 0 {
		return
	}

	now := time.Now()
	p.perBatch = min(now.Sub(p.lastStored), now.Sub(p.open[0].committed))
	p.lastStored = now
	p.open = p.open[:copy(p.open, p.open[n:])]
	if len(p.open) == 0 && cap(p.open) > 2*maxPromisedBatches {
		p.open = nil
	}
}

// Reach returns the end of the certain batches that directly follow the broker's log, as far as the limits allow, or 0 if there is
// none. It stops at any other batch, because a truncation there would remove all that follow.
func (p *Promises) Reach(stored int64) (end int64) {
	if len(p.open) == 0 || time.Since(p.open[0].committed) > maxPromisedAge {
		return 0
	}

	// Each batch needs a request of its own, whereas the batches that wait for an acknowledgement are merged.
	at := stored
	bytes := 0
	most := min(maxPromisedBatches, int(maxPromisedAge/max(p.perBatch, time.Millisecond)))
	for _, b := range p.open[:min(len(p.open), most)] {
		bytes += b.size
		if b.base != at || bytes > maxPromisedBytes {
			break
		}
		at = b.end
		end = at
	}
	return end
}

// Forget drops the batches that are not promised yet, because others may get their offsets.
func (p *Promises) Forget() { p.open = nil }
