package repair

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/mutant"
	"lockstep/internal/sys/watch"
)

// beyondEveryLog is an offset for reads that only want to know where a log starts and ends.
const beyondEveryLog = math.MaxInt64

// KeySource is a partition whose keys are compared with a peer's.
type KeySource interface {
	Partition
	// ServedEnd returns the offset up to which the broker's log was compared with the committed
	// log, and whether this node serves the partition.
	ServedEnd() (end int64, serves bool)
	// HadTransactions reports whether the log has had a transaction's batch.
	HadTransactions() bool
}

// localKeys is the local broker's log.
type localKeys struct {
	broker  CopyBroker
	p       KeySource
	limiter *rateLimiter
	isCopy  bool // a new copy, not served until its keys are compared
}

func (l localKeys) read(ctx context.Context, from int64, maxBytes int32) (batches []byte, start, end int64, err error) {
	end, serves := l.p.ServedEnd()
	if !serves && !l.isCopy {
		return nil, 0, 0, errNotServed
	}
	a, err := readLocal(ctx, l.broker, l.p, from, end, maxBytes)
	if err != nil && (!errors.Is(err, broker.ErrNoBatch) || a.start <= from) {
		return nil, 0, 0, err
	}
	batches, start, end = a.committed()
	return batches, start, end, l.limiter.takeInBulk(ctx, int64(len(a.batches)))
}

// peerKeys is the log of another node's broker.
type peerKeys struct {
	c       *Fetcher
	tp      fsm.TP
	node    int32
	limiter *rateLimiter
}

func (k peerKeys) read(ctx context.Context, from int64, maxBytes int32) (batches []byte, start, end int64, err error) {
	response, err := k.c.ask(ctx, k.node, copyRequest{tp: k.tp, from: from, max: maxBytes})
	if err != nil {
		return nil, 0, 0, fmt.Errorf("node %d: %w", k.node, err)
	}
	batches, start, end = response.committed()
	return batches, start, end, k.limiter.takeInBulk(ctx, int64(len(response.batches)))
}

// Peek returns where a partition's log starts on another node's broker, and some of its batches from an
// offset on. Any goroutine may call it.
func (f *Fetcher) Peek(ctx context.Context, node int32, tp fsm.TP, from int64, maxBytes int32) (start int64, batches []byte, err error) {
	response, err := f.ask(ctx, node, copyRequest{tp: tp, from: from, max: maxBytes})
	return response.start, response.batches, err
}

// CompareKeys returns how the last values of a served partition's keys differ from those on a node's broker, nil if they do not.
// An operator waits for it, so it bypasses the rate limit of copies. Any goroutine may call it.
func (f *Fetcher) CompareKeys(ctx context.Context, p KeySource, node int32) (*KeyDifference, error) {
	return f.compareInTurn(ctx, localKeys{f.cfg.Broker, p, newRateLimiter(0), false}, node)
}

// keyTurns bounds the memory of comparisons: several run at a time, but only one that remembers more than fewKeys.
type keyTurns struct{ small, large chan struct{} }

func newKeyTurns() keyTurns {
	return keyTurns{small: make(chan struct{}, comparedAtOnce), large: make(chan struct{}, 1)}
}

// compareInTurn compares within the bounds of keyTurns. Only the scrub bypasses them.
func (f *Fetcher) compareInTurn(ctx context.Context, here localKeys, node int32) (*KeyDifference, error) {
	there := peerKeys{f, here.p.TP(), node, here.limiter}

	small := newKeyComparison(here, there, fewKeys)
	small.mustFit = true
	d, err := small.runInTurn(ctx, f.comparing.small)
	if !errors.Is(err, errManyKeys) {
		return d, err
	}

	return newKeyComparison(here, there, maxKeys).runInTurn(ctx, f.comparing.large)
}

func (c *keyComparison) runInTurn(ctx context.Context, turns chan struct{}) (*KeyDifference, error) {
	select {
	case turns <- struct{}{}:
		defer func() { <-turns }()
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
	return c.run(ctx)
}

func (f *Fetcher) compare(ctx context.Context, here localKeys, node int32) (*KeyDifference, error) {
	return compareKeys(ctx, here, peerKeys{f, here.p.TP(), node, here.limiter}, maxKeys)
}

// ProveKeys returns nil when a comparison with a peer shows that a copy with offset gaps missed no tombstone, and a
// QuarantineError if it missed one. It retries until ctx ends.
func (f *Fetcher) ProveKeys(ctx context.Context, p CopyTarget) error {
	defer f.forgetSalvage(p.TP())
	for backoff := minCopyPause; ; backoff = min(2*backoff, maxCopyPause) {
		peers := f.cfg.Peers.Complete(p.TP())
		_, lost := f.loss(p.TP())
		if lost && len(peers) == 0 || f.cfg.Alone != nil && f.cfg.Alone() {
			f.log.Warn("a copy of a compacted log is served without comparing its keys, because no other node is left",
				"topic", p.Topic(), "partition", p.TP().Partition, "effect", "a key that was deleted meanwhile may have its old value")
			return nil
		}
		problem := noCompletePeer
		if end, _ := p.ServedEnd(); len(peers) == 0 {
			f.noteSalvage(ctx, p.TP(), Salvage{Kept: end, Resumes: end})
		} else {
			f.forgetSalvage(p.TP())
		}
		for _, node := range peers {
			d, err := f.compareInTurn(ctx, localKeys{f.cfg.Broker, p, f.limiter, true}, node)
			if err != nil {
				problem = err.Error()
				continue
			}
			if d != nil && d.outdated() {
				return CauseOutdated.Errorf("offset %d: %s: this broker missed a tombstone, which compaction has removed since",
					d.Offset(), d.Describe("this broker", fmt.Sprint("that of node ", node)))
			}
			p.ShowCopyError("")
			return nil
		}
		p.ShowCopyError(problem)
		if !watch.Pause(ctx, backoff) {
			return context.Cause(ctx)
		}
	}
}

// keysEvery is after how many intervals the scrub compares keys again. Unlike the rest of the scrub,
// that sends a peer's log over the network.
const keysEvery = 24

// RunKeys compares the keys of compacted partitions with the peers', after the start and then
// regularly, until the context ends.
func (s *Scrubber) RunKeys(ctx context.Context, c *Fetcher) {
	if s.cfg.Interval <= 0 || mutant.On(mutant.ContinueCopy) {
		return
	}
	compared := make(map[ScrubTarget]time.Time)
	for watch.Pause(ctx, s.pace()) {
		before := compared
		compared = make(map[ScrubTarget]time.Time)
		for _, p := range s.host.Partitions() {
			if !p.Gaps().Anywhere {
				continue
			}
			if compared[p] = before[p]; time.Since(before[p])/keysEvery >= s.cfg.Interval && s.scrubKeys(ctx, c, p) {
				compared[p] = time.Now()
			}
		}
	}
}

// scrubKeys quarantines a partition whose keys differ from those of all peers, if there are at least two. It reports false if
// that could not be found out now.
func (s *Scrubber) scrubKeys(ctx context.Context, c *Fetcher, p ScrubTarget) bool {
	view, _, serves := p.View()
	peers := c.cfg.Peers.Complete(p.TP())
	if !serves || len(peers) < 2 {
		return false
	}
	var found *finding
	cause := CauseOutdated // as long as the only difference is values that the peers deleted
	for _, node := range peers {
		d, err := c.compare(ctx, localKeys{c.cfg.Broker, p, s.limiter, false}, node)
		if err != nil {
			s.log.Trace("cannot compare the keys of a partition now", "topic", p.Topic(), "partition", p.TP().Partition, "reason", err)
			return false
		}
		if d == nil {
			return true
		}
		if d.There >= 0 {
			cause = CauseDivergent
		}
		found = newFinding(cause, d.Offset(), "%s, and no other broker agrees with this one", d.Describe("this broker", fmt.Sprint("that of node ", node)))
	}
	if now, _, still := p.View(); !still || now != view {
		return false
	}
	s.report(p, found)
	return true
}
