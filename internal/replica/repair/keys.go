package repair

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
)

// beyondEveryLog is an offset for reads that only want to know where a log starts and ends.
const beyondEveryLog = math.MaxInt64

// KeySource is a partition whose keys are compared with a peer's.
type KeySource interface {
	Partition
	// ServedEnd returns the offset up to which the broker's log was compared with the committed log, and whether this node serves
	// the partition. Unless it does, the broker's log may end anywhere.
	ServedEnd() (end int64, serves bool)
	// HadTransactions reports whether the log has had a transaction's batch.
	HadTransactions() bool
	Trust() *ReplicaTrust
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

// PeerLog returns where a partition's log starts on another node's broker, and some of its batches from an
// offset on. Any goroutine may call it.
func (f *Fetcher) PeerLog(ctx context.Context, node int32, tp fsm.TP, from int64, maxBytes int32) (start int64, batches []byte, err error) {
	response, err := f.ask(ctx, node, copyRequest{tp: tp, from: from, max: maxBytes})
	return response.start, response.batches, err
}

// CompareKeys returns how the last values of a served partition's keys differ from those on a node's broker, nil if they do not.
// An operator waits for it, so it bypasses the rate limit of copies. Any goroutine may call it.
func (f *Fetcher) CompareKeys(ctx context.Context, p KeySource, node int32) (*KeyDifference, error) {
	unlimited := new(rateLimiter)
	found, err := f.compareInTurn(ctx, p, node, localKeys{f.cfg.Broker, p, unlimited, false}, peerKeys{f, p.TP(), node, unlimited})
	return found.first(), err
}

func (f *Fetcher) compareInTurn(ctx context.Context, p Partition, node int32, here, there keyLog) (found keyDifferences, err error) {
	err = f.inTurn(ctx, p, node, here, there, func(c *keyComparison) (err error) {
		found, err = c.differences(ctx)
		return err
	})
	return found, err
}

// ProveKeys compares a copy that has offset gaps with the peers. It returns nil if the copy may be served, and a QuarantineError
// if the copy may have missed a tombstone or is missing a value. It retries until ctx ends.
func (f *Fetcher) ProveKeys(ctx context.Context, p CopyTarget) error {
	defer f.forgetSalvage(p.TP())
	for range watch.Retries(ctx, minCopyPause, maxCopyPause) {
		peers := f.cfg.Peers.Sources(p.TP())
		_, lost := f.loss(p.TP())
		if lost && len(peers) == 0 || f.cfg.Alone != nil && f.cfg.Alone() {
			f.log.Warn("a copy of a compacted log is served without comparing its keys, because no other node is left",
				"topic", p.Topic(), "partition", p.TP().Partition, "effect", "a key that was deleted meanwhile may have its old value")
			return nil
		}
		end, _ := p.ServedEnd()
		if len(peers) == 0 {
			f.noteSalvage(ctx, p.TP(), Salvage{Kept: end, Resumes: end})
		} else {
			f.forgetSalvage(p.TP())
		}

		vote, problem := f.compareCopy(ctx, p, peers)
		if len(vote.peers) > 0 {
			p.ShowCopyError("")
			return judgeCopy(p, vote)
		}

		p.ShowCopyError(problem)
	}
	return context.Cause(ctx)
}

// compareCopy compares a copy with the peers, starting with those that were not its source. A comparison with the source can only
// reveal a missed tombstone, since the copy shares the source's holes. problem says why a peer is not in the vote.
func (f *Fetcher) compareCopy(ctx context.Context, p CopyTarget, peers []int32) (vote keyVote, problem string) {
	problem = noCompletePeer
	end, _ := p.ServedEnd()

	var partly []comparedPeer
	for _, node := range matchingFirst(peers, func(node int32) bool { return !p.Trust().isSource(node) }) {
		before := f.askTrust(ctx, node, p.TP(), false)
		found, err := f.compareCopyWith(ctx, p, node)
		if err != nil {
			problem = err.Error()
			continue
		}

		peer := f.comparedWith(ctx, p, peerTrust{node, before}, found)
		if peer.agrees() && found.end < end { // it lags, or a transaction is open
			partly = append(partly, peer)
			continue
		}

		vote.peers = append(vote.peers, peer)
		if len(vote.differing()) == 0 {
			break
		}
	}

	if len(vote.peers) == 0 {
		vote.peers = partly
	}
	return vote, problem
}

// comparedWith returns a peer's part in a vote. A peer whose period has ended during the comparison has no weight in it.
func (f *Fetcher) comparedWith(ctx context.Context, p Partition, before peerTrust, found keyDifferences) comparedPeer {
	if now := f.askTrust(ctx, before.node, p.TP(), false); now.period != before.period {
		before.weight = weightNone
	}
	return comparedPeer{peerTrust: before, found: found}
}

// judgeCopy is stricter than the scrub. It quarantines a copy that has an extra value and agrees with no peer, because that key
// may have been deleted. The rebuild saves the value, unless a peer is known to be correct (onlyhere.go).
func judgeCopy(p CopyTarget, vote keyVote) error {
	if against, why := vote.outvotedBy(); against != nil {
		p.Trust().preferSources(against)
		return CauseOutdated.Errorf("%s", why)
	}

	differing := vote.differing()
	if len(differing) < len(vote.peers) {
		return nil
	}

	for _, peer := range differing {
		if d := cmp.Or(peer.found.wrong[local], peer.found.more[local]); d != nil {
			p.Trust().preferSources(nil)
			return CauseOutdated.Errorf("offset %d: %s: this broker may have missed a tombstone, which compaction has removed since", d.Offset(), d.against(peer.node))
		}
	}
	return nil
}
