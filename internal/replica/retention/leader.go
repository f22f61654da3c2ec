package retention

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/watch"
)

// clockStep is the longest step of a Raft group's clock, so that the clock keeps up with real time.
const clockStep = fsm.MaxElapsedMs * time.Millisecond

// leader deletes what has expired in one group, while this node leads it. It is one goroutine.
type leader struct {
	e *Enforcer
	g *raftnode.Group

	checked  time.Time            // the last check, or the start
	readings map[fsm.TP]*readings // nil before the first check
	more     atomic.Bool          // the last check was not finished

	needsClock atomic.Bool // batches without a timestamp wait to expire
	ticked     time.Time
}

func (l *leader) run(ctx context.Context) {
	for watch.Pause(ctx, lookEvery) {
		if l.g.Leading.Get() == nil {
			continue
		}
		l.keepSpans(ctx)
		defaults, known := l.e.cfg.Defaults()
		interval := l.e.checkInterval(defaults)
		if l.readings == nil {
			interval = min(interval, firstCheck)
		}
		if known && (l.more.Load() || time.Since(l.checked) >= interval) {
			l.check(ctx, defaults)
		}
	}
}

// keepSpans turns on the Raft group's record of spans, and advances the group's clock.
func (l *leader) keepSpans(ctx context.Context) {
	due := l.needsClock.Load() && time.Since(l.ticked) >= clockStep
	l.g.Read(func(s *fsm.Group) { due = due || !s.KeepsSpans })
	if !due {
		return
	}
	l.ticked = time.Now()
	if err := l.e.submit(ctx, l.g.ID, fsm.KindKeepSpans, fsm.KeepSpans{}); err != nil {
		l.e.log.Debug("cannot make a Raft group keep spans now", "group", l.g.ID, "error", err)
	}
}

func (l *leader) check(ctx context.Context, defaults map[string]string) {
	l.checked = time.Now()
	l.more.Store(false)
	l.needsClock.Store(false)
	var logs []*partitionLog
	now := l.e.now()
	l.g.Read(func(s *fsm.Group) {
		logs = limitedLogs(s, defaults)
		now.clockMs = s.ClockMs
	})
	before := l.readings
	l.readings = make(map[fsm.TP]*readings, len(logs))
	for _, p := range logs {
		l.readings[p.tp] = before[p.tp]
		if before[p.tp] == nil {
			l.readings[p.tp] = new(readings)
		}
	}
	reads := limitedReads{l.e.cfg.Broker, make(chan struct{}, readsAtOnce)}
	each(ctx, logs, expiriesAtOnce, func(p *partitionLog) {
		err := l.expire(ctx, &expiry{partitionLog: p, readings: l.readings[p.tp], broker: reads, now: now, budget: roundBytes})
		if errors.Is(err, errMore) {
			l.more.Store(true)
		} else if err != nil && ctx.Err() == nil {
			l.e.log.Debug("cannot apply retention now", "topic", p.topic, "partition", p.tp.Partition, "error", err)
		}
	})
}

// limitedReads bounds the large reads that wait for the broker's connection, which the applier needs too. The small first reads
// share their requests.
type limitedReads struct {
	ranger
	slots chan struct{}
}

func (r limitedReads) Range(ctx context.Context, topic string, partition int32, from, to int64, maxBytes int32) ([]byte, int64, error) {
	if maxBytes > firstBytes {
		r.slots <- struct{}{} // the reads ahead end with the same context
		defer func() { <-r.slots }()
	}
	return r.ranger.Range(ctx, topic, partition, from, to, maxBytes)
}

// limitedLogs returns the partitions that have records and a retention. Nothing expires before the group keeps spans.
func limitedLogs(s *fsm.Group, defaults map[string]string) (logs []*partitionLog) {
	for tp, p := range s.Partitions {
		o := s.Topics[tp.Topic]
		limits := limitsOf(o.Config, defaults)
		if limits.none() {
			continue
		}
		// A consumer's position may lie in a gap, so a gap counts as part of the span that follows it.
		spans := slices.DeleteFunc(slices.Clone(p.Spans), fsm.Span.IsGap)
		if len(spans) == 0 {
			continue
		}
		logs = append(logs, &partitionLog{tp: tp, topic: p.Name, revision: o.Revision, limits: limits, start: p.LogStart, spans: spans,
			stable: p.StableOffset(), deadLetter: firstDeadLetter(s, tp), transactions: p.HadTransactions() || o.Adopted.Unhashed(tp.Partition) > 0})
	}
	return logs
}

// expire commits a partition's new log start. It never passes the end of the local broker's log: a
// batch above that may still be truncated.
func (l *leader) expire(ctx context.Context, x *expiry) error {
	var serves bool
	if x.end, serves = l.e.cfg.Applier.Served(x.tp); !serves || x.end <= x.start || x.waitsForCopy(l.e.cfg.Copies) {
		return nil
	}
	x.compacted = l.e.cfg.Topics.Compacted(x.tp.Topic)
	start, readErr := x.newStart(ctx)
	if x.waitsForDeadLetter(start, l.e.cfg.Copies) {
		start = x.deadLetter
		readErr = nil // reading on would delete no more
	}
	if x.waitsForClock() {
		l.needsClock.Store(true)
	}
	if start <= x.start {
		return readErr
	}
	if err := l.e.submit(ctx, l.g.ID, fsm.KindLogStart, fsm.LogStart{TP: x.tp, Offset: start, Revision: &x.revision}); err != nil {
		return err
	}
	l.e.log.Debug("records have expired", "topic", x.topic, "partition", x.tp.Partition, "from", x.start, "to", start)
	l.e.awaitDeletion(ctx, x.tp, start)
	return readErr
}

// awaitDeletion paces retention by the local broker. A partition's appends wait for its deletion, and the broker deletes
// in one partition after the other, so thousands at once would stop producers for seconds.
func (e *Enforcer) awaitDeletion(ctx context.Context, tp fsm.TP, start int64) {
	ctx, done := context.WithTimeout(ctx, deletionTimeout)
	defer done()

	e.cfg.Applier.WhenStarted(tp, start, func(error) { done() })
	<-ctx.Done()
}

// currentTopic returns a topic with every change that was acknowledged before the call.
func (e *Enforcer) currentTopic(ctx context.Context, id uint64) (t *fsm.CatalogTopic, err error) {
	ctx, cancel := context.WithTimeout(ctx, submitTimeout)
	defer cancel()
	if err := e.cfg.Proposer.CatalogCurrent(ctx); err != nil {
		return nil, err
	}
	e.node.Catalog().Read(func(s *fsm.Group) { t = s.Catalog.Topics[id] })
	if t == nil {
		return nil, errors.New("the topic was deleted")
	}
	return t, nil
}
