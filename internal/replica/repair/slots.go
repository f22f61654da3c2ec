package repair

import (
	"context"
	"errors"

	"lockstep/internal/replica/throttle"
)

// A copy keeps its slot until it ends, which may take hours. Long copies get only three quarters of the slots, so that short
// copies do not wait for them.

// longCopy is the throttle.Cost above which a copy is long.
const longCopy = 32 << 20

// errLong means that a copy has turned out to be long, and must wait for a slot of that kind.
var errLong = errors.New("the copy is a long one")

func (cfg *CopyConfig) maxLongCopies() int { return cfg.maxCopies() * 3 / 4 }

// slot permits one copy to fetch from a peer.
type slot struct {
	r    *copyRun
	long bool
}

func (r *copyRun) takeSlot(ctx context.Context) (*slot, error) {
	s := &slot{r: r, long: r.isLong()}
	if s.long {
		if err := acquire(ctx, r.fetcher.longSlots); err != nil {
			return nil, err
		}
	}

	if err := acquire(ctx, r.fetcher.slots); err != nil {
		s.releaseLong()
		return nil, err
	}
	return s, nil
}

// check returns errLong if the copy must give its slot back. The size of an adopted log is unknown until some of it was read.
func (s *slot) check() error {
	if s.long || !s.r.isLong() {
		return nil
	}

	select {
	case s.r.fetcher.longSlots <- struct{}{}:
		s.long = true
		return nil
	default:
		return errLong
	}
}

func (s *slot) release() {
	<-s.r.fetcher.slots
	s.releaseLong()
}

func (s *slot) releaseLong() {
	if s.long {
		<-s.r.fetcher.longSlots
	}
}

// isLong reports whether the cost of what the copy has read, plus an estimate of the rest, exceeds longCopy.
func (r *copyRun) isLong() bool {
	r.fetcher.mu.Lock()
	defer r.fetcher.mu.Unlock()

	d, _ := r.density()
	d.cost = max(d.cost, throttle.OffsetCost)
	left, _ := r.workLeft(r.fetcher.logStarts[r.p.TP()], d)
	if r.files != nil {
		return float64(r.read.bytes)+left > longCopy
	}
	return float64(r.read.cost)+left > longCopy
}

// acquire puts a token into a semaphore. It waits for room until the context ends.
func acquire(ctx context.Context, semaphore chan<- struct{}) error {
	select {
	case semaphore <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
