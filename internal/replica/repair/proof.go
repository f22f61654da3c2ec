package repair

import (
	"context"
	"fmt"
	"time"

	"lockstep/internal/sys/watch"
)

// PartitionProof is a node's report on how much of its broker's replica of a partition is verified.
type PartitionProof struct {
	Partition int32 `json:"partition"`
	Ready     bool  `json:"ready"`
	// Verified is the offset below which the broker's log was recently read and matched the committed log.
	Verified int64  `json:"verified"`
	Reason   string `json:"reason,omitempty"` // why Verified is not higher
	// Start is the broker's log start offset. It is read for each report, however old the verification is.
	Start int64 `json:"start,omitempty"`
	// For a replica that is not ready: Filling means that it is catching up, Dispensable that it is quarantined but only
	// outdated or empty, and so safe to delete.
	Filling     bool `json:"filling,omitempty"`
	Dispensable bool `json:"dispensable,omitempty"`
}

// Verify checks the local broker's log of a partition, unless that was done recently, and reports how much of it is
// right. It returns when everything is read or the context ends. Another call continues the read. Any goroutine may
// call it.
func (s *Scrubber) Verify(ctx context.Context, p ScrubTarget) PartitionProof {
	got, err := s.prove(ctx, p)
	out := PartitionProof{Partition: p.TP().Partition, Ready: err == nil, Verified: got.to, Start: got.start}
	if err != nil {
		out.Reason = err.Error()
	}
	return out
}

// prove verifies a log up to the current committed log end.
func (s *Scrubber) prove(ctx context.Context, p ScrubTarget) (proof, error) {
	sl := s.logOf(p)
	select {
	case sl.busy <- struct{}{}:
	case <-ctx.Done():
		return proof{}, context.Cause(ctx)
	}
	defer func() { <-sl.busy }()
	want := p.Committed()
	if want == nil {
		return proof{}, errNotServed
	}
	if old := s.proofOf(sl); sl.complete && !old.holds(&s.cfg) {
		sl.read, sl.complete = nil, false
	}
	for {
		if err := ctx.Err(); err != nil {
			return proof{}, context.Cause(ctx)
		}
		if trouble := p.WhyNotServing(); trouble != "" {
			return proof{}, fmt.Errorf("%w: %s", errNotServed, trouble)
		}
		p.AwaitAppends(ctx) // so that the log can be compared up to its end
		more, err := s.step(ctx, sl, scrubBytes)
		if got := s.proofOf(sl); err == nil && sl.complete && got.to >= want.NextOffset {
			got.start = sl.start
			return got, nil
		}
		if (err != nil || !more) && !watch.Pause(ctx, 20*time.Millisecond) {
			return s.proofOf(sl), context.Cause(ctx)
		}
	}
}
