package loading

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/topics"
	"lockstep/internal/segment/staging"
	"lockstep/internal/sys/watch"
)

const (
	// checkEvery is how often a Load looks at the partitions that do not report to it.
	checkEvery = 250 * time.Millisecond
	// retryAfter is the pause after a Load that failed.
	retryAfter = time.Second
)

// errNothingStaged means that no partition found a peer.
var errNothingStaged = errors.New("no other node has supplied a batch")

// Load is one attempt to fill an empty topic from segment files.
type Load struct {
	cfg   *Config
	topic uint64
	name  string
	uuid  [16]byte // of the empty topic
	files *staging.Topic

	ctx    context.Context
	cancel context.CancelFunc
	// copying ends when the files take no more batches. The cause is errCopied, or why they are not loaded.
	copying     context.Context
	stopCopying context.CancelCauseFunc
	copies      sync.WaitGroup
	changed     chan struct{} // capacity 1
	done        chan struct{}
	staged      atomic.Bool // some partition has had a batch

	mu         sync.Mutex // guards what follows, and the start of a copy
	partitions map[int32]*partition
	advanced   time.Time // when the Load began, or a copy that had added batches ended
}

var errCopied = errors.New("the staged files are being loaded")

func newLoad(s *Loader, open *fsm.Open, uuid [16]byte, files *staging.Topic) *Load {
	l := &Load{cfg: &s.cfg, topic: open.Topic, name: open.Name, uuid: uuid, files: files, advanced: time.Now(),
		changed: make(chan struct{}, 1), done: make(chan struct{}), partitions: make(map[int32]*partition)}
	l.ctx, l.cancel = context.WithCancel(s.ctx)
	l.copying, l.stopCopying = context.WithCancelCause(l.ctx)
	return l
}

// Done is closed when the lanes must connect again, whatever the outcome.
func (l *Load) Done() <-chan struct{} { return l.done }

// run performs the Load. It reports whether the outcome is final, which means that the topic has been loaded or must be copied by
// Produce.
func (l *Load) run() (settled bool) {
	defer l.cancel()

	err := l.awaitCopies()
	if err == nil {
		err = l.files.Seal(l.ctx)
	}
	if err == nil {
		err = l.cfg.Topics.ReplaceEmpty(l.ctx, l.topic, l.uuid)
	}

	switch {
	case err == nil, errors.Is(err, topics.ErrDeleted):
		return err == nil
	case l.ctx.Err() != nil:
		return false
	case errors.Is(err, errNothingStaged), errors.Is(err, staging.ErrUnusable):
		l.cfg.Logger.Info("a topic is copied by Produce", "topic", l.name, "reason", err)
		return true
	}

	// The next call of Choose finds out whether files can still be used.
	l.cfg.Logger.Warn("cannot load a topic from segment files now", "topic", l.name, "reason", err)
	watch.Pause(l.ctx, retryAfter)
	return false
}

// awaitCopies returns when no partition writes its files any more.
func (l *Load) awaitCopies() error {
	tick := time.NewTicker(checkEvery)
	defer tick.Stop()

	for l.copying.Err() == nil {
		select {
		case <-l.changed:
		case <-tick.C:
		case <-l.copying.Done():
		}

		if open := l.cfg.Topics.Opened(l.topic); open == nil {
			l.stopCopying(topics.ErrDeleted)
		} else if l.allCopied(open.Total) {
			l.stopCopying(errCopied)
		}
	}

	l.mu.Lock()
	cause := context.Cause(l.copying) // no copy starts after this
	l.mu.Unlock()
	l.copies.Wait()

	switch {
	case !errors.Is(cause, errCopied):
		return cause
	case !l.staged.Load():
		return errNothingStaged
	}
	return nil
}

// allCopied reports whether each partition is complete, or has held up the others for too long.
func (l *Load) allCopied(total int32) bool {
	var absent []int32
	stalled := false
	complete := false

	l.mu.Lock()
	// A peer that has just supplied one partition will supply the others when they next ask.
	withinTimeout := time.Since(l.advanced) < l.cfg.StallTimeout
	for n := range total {
		switch p := l.partitions[n]; {
		case p == nil || !p.complete && p.copies == 0:
			absent = append(absent, n)
		case p.complete:
			complete = true
		case !withinTimeout && p.stalled(l.cfg.StallTimeout):
			stalled = true
		default:
			l.mu.Unlock()
			return false
		}
	}
	l.mu.Unlock()

	if stalled && !complete && !l.staged.Load() {
		return false // no other partition is waiting, and Produce would need a peer too
	}

	for _, n := range absent {
		need := l.cfg.Need(fsm.TP{Topic: l.topic, Partition: n})
		if need == Copy || need == Unknown && withinTimeout {
			return false
		}
	}
	return true
}
