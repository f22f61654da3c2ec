package loading

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/replica/repair"
	"lockstep/internal/segment/staging"
	"lockstep/internal/sys/failpoint"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// Lane is a partition's append queue, as its copy needs it.
type Lane interface {
	repair.CopyTarget
	// SetFlatEnd stores where the flat part of the copy ends.
	SetFlatEnd(offset int64) error
	FlatEnd() int64
}

// Fetcher copies from peers. repair.Fetcher describes the method.
type Fetcher interface {
	Stage(ctx context.Context, p repair.CopyTarget, want *fsm.Partition, files repair.StagedLog) error
}

// partition is one partition's part in a Load.
type partition struct {
	writing sync.Mutex // held during a copy, because the copy of the lane's previous connection may still be running

	// The Load's mu guards these two.
	copies   int
	complete bool

	blocked      atomic.Bool               // its copy cannot go on at the moment
	blockedSince atomic.Pointer[time.Time] // when the copy was first blocked after its newest batch; nil: never
}

func (p *partition) stalled(timeout time.Duration) bool {
	began := p.blockedSince.Load()
	return p.blocked.Load() && began != nil && time.Since(*began) >= timeout
}

// Copy stages a partition up to the state want, in the background and until ctx ends. want is nil if there is nothing to copy.
func (l *Load) Copy(ctx context.Context, from Fetcher, lane Lane, want *fsm.Partition) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.copying.Err() != nil {
		return
	}

	n := lane.TP().Partition
	if l.partitions[n] == nil {
		l.partitions[n] = new(partition)
	}
	p := l.partitions[n]
	p.complete = want == nil
	if p.complete {
		watch.Signal(l.changed)
		return
	}

	p.copies++
	l.copies.Go(func() {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(l.copying, cancel)()

		p.writing.Lock()
		defer p.writing.Unlock()
		grown, err := l.stage(ctx, from, &stagedLane{Lane: lane, load: l, p: p, want: want})
		if err != nil && ctx.Err() == nil {
			l.stopCopying(err)
		}

		l.mu.Lock()
		defer l.mu.Unlock()
		p.copies--
		p.complete = err == nil && p.copies == 0
		if grown {
			l.advanced = time.Now()
		}
		watch.Signal(l.changed)
	})
}

// stage reports whether the partition's files have grown.
func (l *Load) stage(ctx context.Context, from Fetcher, s *stagedLane) (grown bool, err error) {
	s.Log, err = l.files.Partition(s.TP().Partition)
	if err != nil {
		return false, err
	}

	before := s.End()
	if before > 0 {
		l.staged.Store(true)
	}

	failpoint.Hit(failpoint.CopyBefore)
	err = from.Stage(ctx, s, s.want, s)
	if err == nil {
		failpoint.Hit(failpoint.CopyAfter)
	}

	grown = s.End() > before
	return grown, errors.Join(err, s.Close())
}

// stagedLane combines a lane with its staged files, and tracks the progress of the copy into them.
type stagedLane struct {
	Lane
	*staging.Log
	load *Load
	p    *partition
	want *fsm.Partition
}

func (s *stagedLane) ShowCopyError(reason string) {
	s.p.blocked.Store(reason != "")
	if reason != "" {
		s.p.blockedSince.CompareAndSwap(nil, new(time.Now()))
	}
	s.Lane.ShowCopyError(reason)
}

// StartAt is called before the first batch. A log with transactions counts as a flat copy, including its offset gaps, until a
// batch shows where the flat part ends.
func (s *stagedLane) StartAt(offset int64) error {
	if s.want.HadTransactions() || s.Unhashed() > 0 {
		if err := s.SetFlatEnd(s.want.NextOffset); err != nil {
			return err
		}
	}
	return s.Log.StartAt(offset)
}

func (s *stagedLane) Append(base int64, head [kafkawire.BatchHeaderLen]byte, body []byte) error {
	b := kafkawire.Batch(head[:])
	h := partlog.Header{Base: base, Count: b.LastOffsetDelta() + 1, Producer: b.ProducerID()}
	if err := s.SetFlatEnd(h.FlatEndAfter(s.FlatEnd(), s.want.NextOffset)); err != nil {
		return err
	}
	if err := s.Log.Append(base, head, body); err != nil {
		return err
	}

	s.load.staged.Store(true)
	s.p.blockedSince.Store(nil)
	failpoint.Hit(failpoint.CopyPushed)
	return nil
}
