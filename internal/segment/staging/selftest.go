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

// The self-test's log has an empty first segment, and an open transaction that only the producer snapshot reveals.
const (
	selfTestStart    = int64(1) << 40
	selfTestOffset   = selfTestStart + 1<<32
	selfTestProducer = int64(1)<<61 - 1 // the producer id that package examine uses too
)

var (
	selfTestKey   = Key{Name: broker.ScratchTopic + "-segments", Owner: "examination"}
	scratchConfig = map[string]string{kafkaconfig.RetentionMs: "-1", kafkaconfig.CleanupPolicy: "delete"}
)

const (
	checkInterval         = time.Minute    // while nothing fails
	disabledCheckInterval = 24 * time.Hour // no new files appear while the Area is disabled
	firstRetryDelay       = 100 * time.Millisecond
	// maxInconclusive is how many self-tests in a row may end without a result. After that, copies no longer wait for one.
	maxInconclusive = 9
)

// selfTester is the state of the goroutine that runs the self-test.
type selfTester struct {
	*Area
	lastPassedBroker  brokerIdentity
	inconclusiveCount int
}

// brokerIdentity changes when the broker is wiped, replaced or upgraded.
type brokerIdentity struct {
	scratchTopicID [16]byte
	release        string
}

// watchBroker removes orphaned files and runs the self-test whenever the broker comes up, and when the pause after a failure ends.
func (a *Area) watchBroker() {
	e := &selfTester{Area: a}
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
			e.inconclusiveCount = 0
			a.updateUsability(func(v *usability) { *v = usability{} })
		case <-again:
		case <-a.ctx.Done():
		}
	}
}

// round removes orphaned files, runs the self-test if it is due, and returns the time until the next round.
func (e *selfTester) round(brokerChanged <-chan struct{}) time.Duration {
	ctx, cancel := context.WithTimeout(e.ctx, brokerTimeout)
	defer cancel()

	next := checkInterval
	if !e.cfg.Enabled {
		next = disabledCheckInterval
	}
	e.defaults.Set(nil)
	if err := e.sweep(ctx); err != nil {
		e.cfg.Logger.Debug("cannot remove leftover segment files yet", "error", err)
		next = pauseAfterFailedCheck
	}

	v := e.usability.Get()
	switch {
	case !e.cfg.Enabled || v.selfTestPassed && v.reason == "":
		return next
	case time.Now().Before(v.pausedUntil):
		return min(next, time.Until(v.pausedUntil))
	}

	err := e.selfTest(ctx)
	switch {
	case e.ctx.Err() != nil || watch.Closed(brokerChanged):
		return next
	case err == nil:
		e.recordSuccess()
		return next
	case errors.Is(err, ErrUnusable):
		e.pauseIfUnusable(err, 0)
	case e.inconclusiveCount < maxInconclusive:
		e.inconclusiveCount++
		return firstRetryDelay << (e.inconclusiveCount - 1)
	default:
		e.pauseIfUnusable(checkFailed("the broker cannot be examined: %v", err), pauseAfterFailedTopic)
	}
	return pauseAfterFailedCheck
}

func (e *selfTester) recordSuccess() {
	e.inconclusiveCount = 0
	e.updateUsability(func(v *usability) {
		v.selfTestPassed = true
		if !time.Now().Before(v.pausedUntil) { // otherwise a copy has failed meanwhile, and its pause still applies
			v.reason = ""
		}
	})
}

// selfTest runs the checks of Stage. A broker that has not passed before must also load a scratch topic from segment files.
func (e *selfTester) selfTest(ctx context.Context) (err error) {
	release, err := e.checkRelease(ctx)
	if err != nil {
		return err
	}
	scratch, err := e.cfg.Broker.Topic(ctx, broker.ScratchTopic)
	if err != nil {
		return err
	}

	unlock, err := e.lock(ctx, selfTestKey.Name)
	if err != nil {
		return err
	}
	defer unlock()

	t, err := e.stage(ctx, selfTestKey, scratch, scratchConfig)
	if err != nil {
		return err
	}
	current := brokerIdentity{scratchTopicID: scratch.UUID, release: release}
	if e.lastPassedBroker == current {
		return t.discard(ctx)
	}

	err = errors.Join(e.loadScratch(ctx, t), t.discard(ctx), e.dropScratch(ctx, selfTestKey.Name))
	if err == nil {
		e.lastPassedBroker = current
		e.cfg.Logger.Info("the broker loads segment files", "release", release)
	}
	return err
}

func (e *selfTester) loadScratch(ctx context.Context, t *Topic) error {
	if err := errors.Join(e.dropScratch(ctx, selfTestKey.Name), e.cleanOtherOwners(ctx, selfTestKey)); err != nil {
		return unusableIfPermanent(err)
	}
	if _, err := e.cfg.Broker.Topic(ctx, barrierTopic); err == nil { // left over from a crash
		if err := e.awaitBrokerBarrier(ctx); err != nil {
			return err
		}
	}

	if err := writeScratch(t); err != nil {
		return err
	}
	if _, err := t.load(ctx, 1, scratchConfig); err != nil {
		return err
	}

	starts, _, err := e.cfg.Broker.LogEnds(ctx, selfTestKey.Name, 1)
	if err != nil {
		return err
	}
	stable, err := e.cfg.Broker.StableOffset(ctx, selfTestKey.Name, 0)
	if err == nil && (starts[0] != selfTestStart || stable != selfTestOffset) {
		return errNotLoaded
	}
	return err
}

func writeScratch(t *Topic) error {
	record := kafkawire.Record{TimestampMs: time.Now().UnixMilli(), Payload: broker.ScratchRecord()}
	batch, err := kafkawire.AppendBatch(nil, 0, []kafkawire.Record{record}, selfTestProducer, 0, 0)
	if err != nil {
		return err
	}
	kafkawire.MarkTransactional(batch)

	l, err := t.Partition(0)
	if err != nil {
		return err
	}
	if err := l.StartAt(selfTestStart); err != nil {
		return err
	}
	if err := l.Append(selfTestOffset, [kafkawire.BatchHeaderLen]byte(batch), batch[kafkawire.BatchHeaderLen:]); err != nil {
		return err
	}

	n := t.manifest.Get()
	return t.seal(n.EmptyTopicID, n.Layout.MultipleDirs)
}
