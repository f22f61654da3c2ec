package proposer

import (
	"context"
	"time"

	"lockstep/fsm"
)

// A Raft entry costs three fsyncs and three requests to brokers, however little it holds. So after an entry
// with many small batches, the next one lingers for two things:
//
//   - Until the leader's broker has stored the previous entry. Otherwise a group's partitions get out of
//     step, and each causes its own entries and requests.
//   - While other threads wait for this CPU. The entry would only take CPU time from them, and
//     more batches arrive meanwhile. With an idle CPU, there is no such wait.
//
// The batches must also have arrived at a high rate. A long wait collects several batches at any rate, so their number alone would
// let each wait cause the next one.
//
// Transactional batches never merge, and each transaction needs several small entries to begin and to end. Under heavy
// transactional load every entry is followed by the CPU wait, so that transactions share entries.

const (
	// busyParts is how many batches an entry must have saved by merging for the next one to linger.
	busyParts = 4
	// busyGap is the longest mean time between the arrivals of those batches.
	busyGap = 2 * time.Millisecond
	// brokerTimeout bounds the wait for the broker. An offline partition hits it only once, then proposes nothing more.
	brokerTimeout = 10 * time.Millisecond
	// The CPU wait is at most yieldFactor times the entry's latency, and at most longestYield.
	yieldFactor  = 5
	longestYield = 30 * time.Millisecond
	// After an entry with heavyBytes of transactional batches, the group counts as busy for heavyFor.
	heavyBytes = 64 << 10
	heavyFor   = 250 * time.Millisecond
)

// entryLinger delays the next entry after one with many merged batches. The proposer's mu guards left.
type entryLinger struct {
	left    int // merged batches of the entry that the broker has not stored yet
	done    chan struct{}
	began   time.Time
	timeout time.Duration
	group   *busyGroup
}

// busyGroup decides when a group's entries linger.
type busyGroup struct {
	cpu           cpuWait
	brokerTimeout time.Duration // the constant; longer in tests
	heavyAt       time.Time     // of the last entry with heavyBytes; owned by Run
}

// beginLinger returns what the next entry waits for, or nil if it need not wait.
func (pr *Proposer) beginLinger(proposals []*proposal) *entryLinger {
	commands, parts, arrivedWithin := countBatches(proposals)
	g := &pr.busy
	if parts-commands < busyParts || arrivedWithin > time.Duration(parts)*busyGap {
		return g.transactionLinger(proposals, time.Now())
	}
	l := &entryLinger{left: commands, done: make(chan struct{}), began: time.Now(), timeout: g.brokerTimeout, group: g}
	for _, p := range proposals {
		if p.merged != nil {
			p.merged.linger = l
		}
	}
	return l
}

// countBatches returns the number of an entry's merged batches and of their parts, and the time between the first and the last
// arrival of a part.
func countBatches(proposals []*proposal) (commands, parts int, arrivedWithin time.Duration) {
	var first, last time.Time
	for _, p := range proposals {
		if p.merged == nil {
			continue
		}

		commands++
		parts += len(p.merged.batches)
		for _, b := range p.merged.batches {
			if first.IsZero() || b.Proposed.Before(first) {
				first = b.Proposed
			}
			if b.Proposed.After(last) {
				last = b.Proposed
			}
		}
	}
	return commands, parts, last.Sub(first)
}

// transactionLinger returns a linger with only the CPU wait under heavy transactional load, else nil.
func (g *busyGroup) transactionLinger(proposals []*proposal, now time.Time) *entryLinger {
	bytes := 0
	for _, p := range proposals {
		if p.cmd.Kind == fsm.KindAppendInTransaction {
			bytes += p.size()
		}
	}
	if bytes >= heavyBytes {
		g.heavyAt = now
	}
	if now.Sub(g.heavyAt) > heavyFor {
		return nil
	}
	return &entryLinger{began: now, group: g}
}

func (l *entryLinger) noteStored() {
	if l == nil {
		return
	}
	l.left--
	if l.left == 0 {
		close(l.done)
	}
}

// await is called when the entry has its outcome.
func (l *entryLinger) await(ctx context.Context) {
	if l == nil {
		return
	}
	limit := time.NewTimer(l.timeout)
	defer limit.Stop()
	select {
	case <-l.done:
	case <-limit.C:
	case <-ctx.Done():
		return
	}
	l.group.cpu.await(ctx, min(yieldFactor*time.Since(l.began), longestYield))
}
