package staging

import (
	"context"
	"errors"
	"time"

	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// The examination's log has an empty first segment, and an open transaction that only the producer snapshot reveals.
const (
	examinedStart    = int64(1) << 40
	examinedOffset   = examinedStart + 1<<32
	examinedProducer = int64(1)<<61 - 1 // as in package examine
)

var (
	examinedKey   = Key{Name: broker.ScratchTopic + "-segments", Owner: "examination"}
	scratchConfig = map[string]string{kafkaconfig.RetentionMs: "-1", kafkaconfig.CleanupPolicy: "delete"}
)

const (
	roundEvery = time.Minute    // while nothing fails
	sweepEvery = 24 * time.Hour // with the setting off no new files appear
	firstRetry = 100 * time.Millisecond
	// maxUndecided examinations in a row may end without a result. After that, copies no longer wait for one.
	maxUndecided = 9
)

// examiner is the state of the Area's goroutine.
type examiner struct {
	*Area
	passedBy  identity
	undecided int
}

// identity changes when the broker is wiped, exchanged or upgraded.
type identity struct {
	scratch [16]byte
	release string
}

// watchBroker sweeps and examines whenever the broker comes up, and when a pause after a failure ends.
func (a *Area) watchBroker() {
	e := &examiner{Area: a}
	for a.ctx.Err() == nil {
		var changed <-chan struct{}
		if a.cfg.Health != nil {
			changed = a.cfg.Health.Changed()
		}
		var again <-chan time.Time
		if a.cfg.Health == nil || a.cfg.Health.State().Up {
			again = time.After(e.round(changed))
		}

		select {
		case <-changed:
			e.undecided = 0
			a.changeVerdict(func(v *verdict) { *v = verdict{} })
		case <-again:
		case <-a.ctx.Done():
		}
	}
}

// round returns when the next one is due.
func (e *examiner) round(brokerChanged <-chan struct{}) time.Duration {
	ctx, cancel := context.WithTimeout(e.ctx, brokerTimeout)
	defer cancel()

	next := roundEvery
	if !e.cfg.Enabled {
		next = sweepEvery
	}
	e.setDefaults(nil)
	if err := e.sweep(ctx); err != nil {
		e.cfg.Logger.Debug("cannot remove left segment files yet", "error", err)
		next = pauseAfterCheck
	}

	v := e.verdict.Get()
	switch {
	case !e.cfg.Enabled || v.passed && v.reason == "":
		return next
	case time.Now().Before(v.until):
		return min(next, time.Until(v.until))
	}

	err := e.examine(ctx)
	switch {
	case e.ctx.Err() != nil || watch.Closed(brokerChanged):
		return next
	case err == nil:
		e.pass()
		return next
	case errors.Is(err, ErrUnusable):
		e.report(err, 0)
	case e.undecided < maxUndecided:
		e.undecided++
		return firstRetry << (e.undecided - 1)
	default:
		e.report(refusal("the broker cannot be examined: %v", err), pauseAfterTopic)
	}
	return pauseAfterCheck
}

func (e *examiner) pass() {
	e.undecided = 0
	e.changeVerdict(func(v *verdict) {
		v.passed = true
		if !time.Now().Before(v.until) { // otherwise a copy has failed meanwhile
			v.reason = ""
		}
	})
}

// examine does the checks of Stage. A broker that has not done so before must also load a scratch topic.
func (e *examiner) examine(ctx context.Context) (err error) {
	release, err := e.checkRelease(ctx)
	if err != nil {
		return err
	}
	scratch, err := e.cfg.Broker.Topic(ctx, broker.ScratchTopic)
	if err != nil {
		return err
	}

	unlock, err := e.lock(ctx, examinedKey.Name)
	if err != nil {
		return err
	}
	defer unlock()

	t, err := e.stage(ctx, examinedKey, scratch, scratchConfig)
	if err != nil {
		return err
	}
	current := identity{scratch: scratch.UUID, release: release}
	if e.passedBy == current {
		return t.discard(ctx)
	}

	err = errors.Join(e.loadScratch(ctx, t), t.discard(ctx), e.dropScratch(ctx, examinedKey.Name))
	if err == nil {
		e.passedBy = current
		e.cfg.Logger.Info("the broker loads segment files", "release", release)
	}
	return err
}

func (e *examiner) loadScratch(ctx context.Context, t *Topic) error {
	if err := errors.Join(e.dropScratch(ctx, examinedKey.Name), e.withdrawOthers(ctx, examinedKey)); err != nil {
		return refusedByBroker(err)
	}
	if _, err := e.cfg.Broker.Topic(ctx, barrierTopic); err == nil { // a crash has left it
		if err := e.barrier(ctx); err != nil {
			return err
		}
	}

	if err := writeScratch(t); err != nil {
		return err
	}
	if _, err := t.load(ctx, 1, scratchConfig); err != nil {
		return err
	}

	starts, _, err := e.cfg.Broker.LogEnds(ctx, examinedKey.Name, 1)
	if err != nil {
		return err
	}
	stable, err := e.cfg.Broker.StableOffset(ctx, examinedKey.Name, 0)
	if err == nil && (starts[0] != examinedStart || stable != examinedOffset) {
		return errNotLoaded
	}
	return err
}

func writeScratch(t *Topic) error {
	record := kafkawire.Record{TimestampMs: time.Now().UnixMilli(), Payload: broker.ScratchRecord()}
	batch, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{record}, examinedProducer, 0, 0)
	if err != nil {
		return err
	}
	kafkawire.MarkTransactional(batch)

	l, err := t.Partition(0)
	if err != nil {
		return err
	}
	if err := l.StartAt(examinedStart); err != nil {
		return err
	}
	if err := l.Append(examinedOffset, [kafkawire.BatchHeaderLen]byte(batch), batch[kafkawire.BatchHeaderLen:]); err != nil {
		return err
	}

	n := t.note.Get()
	return t.seal(n.Empty, n.Layout.Several)
}
