package repair

import (
	"context"
	"errors"

	"lockstep/fsm"
	"lockstep/internal/sys/watch"
)

// comparedAtOnce is how many logs CompareLog reads at the same time.
const comparedAtOnce = 4

// errBehind means that the broker does not yet have all the batches that are to be compared.
var errBehind = errors.New("the broker is still catching up")

// logComparison reads a replica that is not served yet, and applies the same checks as the scrub.
type logComparison struct {
	fetcher *Fetcher
	reader  *Scrubber
	log     scrubbedLog
	// want is fixed at the beginning, so that the comparison ends at a committed hash however fast producers write.
	want *fsm.Partition
}

// CompareLog reads all of the local broker's log, at the speed of a copy. It returns nil if the log matches the committed one,
// and a QuarantineError if it does not. Appends may continue meanwhile. It retries until ctx ends.
func (f *Fetcher) CompareLog(ctx context.Context, scrub *Scrubber, p ScrubTarget) error {
	lc := logComparison{fetcher: f, reader: NewScrubber(nil, scrub.cfg, f.log), log: scrubbedLog{p: p}}

	for {
		done, err := lc.step(ctx)
		if _, wrong := errors.AsType[*QuarantineError](err); done || wrong {
			return err
		}
		if err == nil {
			continue
		}

		f.log.Trace("cannot compare a replica now", "topic", p.Topic(), "partition", p.TP().Partition, "reason", err)
		if !watch.Pause(ctx, minCopyPause) {
			return context.Cause(ctx)
		}
	}
}

// step reads the next part of the log. Logs take turns, so a small one does not wait for the large ones.
func (lc *logComparison) step(ctx context.Context) (done bool, err error) {
	if err := lc.chooseEnd(); err != nil {
		return false, err
	}

	if err := acquire(ctx, lc.fetcher.reading); err != nil {
		return false, err
	}
	defer func() { <-lc.fetcher.reading }()

	start, err := lc.logStart(ctx)
	if err != nil {
		return false, err
	}

	to := lc.want.NextOffset
	f, err := lc.reader.readOn(ctx, &lc.log, lc.want, min(start, to), to, maxCopyBytes)
	if err != nil {
		return false, err
	}
	if err := lc.fetcher.limiter.takeInBulk(ctx, lc.log.takeUncharged()); err != nil {
		return false, err
	}
	if f != nil {
		return false, lc.judge(ctx, f)
	}
	return lc.log.read.Offset >= to, nil
}

// chooseEnd fixes the committed state to compare with, and replaces it after a truncation. It returns nil once the broker has
// acknowledged every batch of that state.
func (lc *logComparison) chooseEnd() error {
	view, acked, _ := lc.log.p.View()
	if lc.want == nil || view.Truncations != lc.log.view.Truncations {
		want := lc.log.p.Committed()
		if want == nil || want.NextOffset < acked { // a leader's snapshot is about to be loaded
			return errNotServed
		}
		lc.want = want
		lc.log.view = view
		lc.log.read = nil
	}

	if acked < lc.want.NextOffset {
		return errBehind
	}
	return nil
}

// logStart returns the offset below which nothing will be served. Retention may raise it at any time.
func (lc *logComparison) logStart(ctx context.Context) (int64, error) {
	p := lc.log.p
	start, end, err := lc.fetcher.cfg.Broker.LogEnd(ctx, p.Topic(), p.TP().Partition)
	if err != nil {
		return 0, err
	}
	if end < lc.want.NextOffset {
		p.Reconnect("the broker's log ends before what it acknowledged")
		return 0, errBehind
	}

	if now := p.Committed(); now != nil {
		start = max(start, now.LogStart)
	}

	lc.fetcher.mu.Lock()
	defer lc.fetcher.mu.Unlock()
	return max(start, lc.fetcher.logStarts[p.TP()]), nil
}

// judge returns a QuarantineError once a finding is certain.
func (lc *logComparison) judge(ctx context.Context, f *finding) error {
	if f.gap {
		if err := lc.reader.cfg.AwaitLost(ctx); err != nil {
			return err
		}
	}
	if f.lateStart && lc.log.mayBeDeleted(f.offset) {
		return errMayBeDeleted
	}

	if lc.log.confirms(f) {
		return &QuarantineError{f.reason()}
	}
	return nil
}
