package repair

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"lockstep/internal/sys/mutant"
	"lockstep/internal/sys/watch"
)

// keysEvery is after how many intervals the scrub compares keys again. Unlike the rest of the scrub,
// that sends a peer's log over the network.
const keysEvery = 24

// keyCheck is the comparison of one partition's keys with the peers', within one period of its standing.
type keyCheck struct {
	period uint64
	doubts uint64 // of the standing, when it began
	began  time.Time
	end    int64 // a comparison must reach it; −1 until the replica is served
	done   bool  // the replica is confirmed

	results map[int32]keyResult

	// The peers with which it agreed, although they were too few to confirm it, and when.
	tooFew   []int32
	tooFewAt time.Time
}

// keyResult spares a comparison while the peer's period lasts.
type keyResult struct {
	comparedPeer
	at time.Time
}

// holds reports whether the result still counts. Clients may overwrite a key that differs. So a difference is looked for again
// after an interval, and when the peer no longer sees it. A peer without a period has not responded.
func (r keyResult) holds(now peerStanding, interval time.Duration) bool {
	if r.period != now.period {
		return false
	}
	return r.agrees() || time.Since(r.at) < interval && (now.disputed || now.period == 0)
}

// RunKeys compares the keys of compacted partitions with the peers' until the context ends: after the start of the node or the
// broker, after a copy, when a peer has found a difference, and regularly.
func (s *Scrubber) RunKeys(ctx context.Context, c *Fetcher) {
	if s.cfg.Interval <= 0 || mutant.On(mutant.ContinueCopy) {
		return
	}

	checks := make(map[ScrubTarget]*keyCheck)
	check := func(p ScrubTarget) {
		checks[p] = s.currentCheck(p, checks[p])
		if err := s.scrubKeys(ctx, c, p, checks[p]); err != nil {
			s.log.Warn("cannot note the outcome of a comparison of keys", "topic", p.Topic(), "partition", p.TP().Partition, "error", err)
		}
	}

	for watch.Pause(ctx, s.pace()) {
		compacted := slices.DeleteFunc(s.host.Partitions(), func(p ScrubTarget) bool { return !p.Gaps().Anywhere })
		checks = checksOf(compacted, checks)

		// A round may take days, which a known difference does not wait for.
		attended := time.Now()
		for _, p := range compacted {
			check(p)
			if time.Since(attended) < s.pace() {
				continue
			}

			for _, other := range compacted {
				if other.Standing().report().disputed {
					check(other)
				}
			}
			attended = time.Now()
		}
	}
}

// checksOf drops the checks of other partitions.
func checksOf(partitions []ScrubTarget, checks map[ScrubTarget]*keyCheck) map[ScrubTarget]*keyCheck {
	kept := make(map[ScrubTarget]*keyCheck, len(partitions))
	for _, p := range partitions {
		kept[p] = checks[p]
	}
	return kept
}

// currentCheck returns k, or a new check if one is due.
func (s *Scrubber) currentCheck(p ScrubTarget, k *keyCheck) *keyCheck {
	period, doubts := p.Standing().report().period, p.Standing().doubtCount()

	if k == nil || k.doubts != doubts || k.period != period || time.Since(k.began)/keysEvery >= s.cfg.Interval {
		return &keyCheck{period: period, doubts: doubts, began: time.Now(), end: -1, results: make(map[int32]keyResult)}
	}
	return k
}

// scrubKeys continues a check. It confirms the replica, quarantines it, or notes a conflict.
func (s *Scrubber) scrubKeys(ctx context.Context, c *Fetcher, p ScrubTarget, k *keyCheck) error {
	_, acked, serves := p.View()
	if k.done || !serves {
		return nil
	}
	if k.end < 0 {
		k.end = acked
	}

	peers := slices.Sorted(slices.Values(c.cfg.Peers.Complete(p.TP())))
	if time.Since(k.tooFewAt) < s.cfg.Interval && slices.Equal(peers, k.tooFew) {
		return nil
	}
	maps.DeleteFunc(k.results, func(node int32, _ keyResult) bool { return !slices.Contains(peers, node) })

	vote, whole := s.compareWithPeers(ctx, c, p, k, peers)
	if _, _, serves := p.View(); !serves || p.Standing().report().period != k.period {
		return nil
	}
	if against, why := vote.against(); against != nil {
		return s.giveUp(p, k, vote.own, against, why)
	}

	conflict, err := s.noteConflict(ctx, c, p, k.period, vote)
	if err != nil || !whole {
		return err
	}

	p.Standing().resolve(k.doubts)
	if conflict {
		k.tooFewAt = time.Time{}
		return nil
	}

	k.done = vote.confirms(c.others(p))
	k.tooFew, k.tooFewAt = peers, time.Now()
	if !k.done && vote.own != weightConfirmed { // one that began empty is confirmed already, but not yet stored as independent
		return nil
	}
	return p.Standing().confirm(k.period)
}

func (f *Fetcher) others(p Partition) (nodes []int32, known bool) {
	if f.cfg.Others == nil {
		return nil, false
	}
	return f.cfg.Others(p.TP())
}

// compareWithPeers begins with the peer of the highest weight. Unless a difference is known, it ends when the replica is
// confirmed. whole is false if a comparison has failed.
func (s *Scrubber) compareWithPeers(ctx context.Context, c *Fetcher, p ScrubTarget, k *keyCheck, peers []int32) (vote keyVote, whole bool) {
	own := p.Standing().report()
	vote.own, whole = own.weight, true

	for _, peer := range c.standings(ctx, p.TP(), peers) {
		r, known := k.results[peer.node]
		if known && r.holds(peer, s.cfg.Interval) {
			r.peerStanding = peer
		} else {
			found, err := s.compareUpTo(ctx, c, p, peer.node, k.end)
			if err != nil {
				s.log.Trace("cannot compare the keys of a partition now", "topic", p.Topic(), "partition", p.TP().Partition, "reason", err)
				whole = false
				continue
			}
			r = keyResult{c.comparedWith(ctx, p, peer, found), time.Now()}
		}

		k.results[peer.node] = r
		vote.peers = append(vote.peers, r.comparedPeer)
		if !own.disputed && vote.confirms(nil, false) {
			return vote, true
		}
	}
	return vote, whole
}

var errEndsTooEarly = errors.New("the peer lags, or a transaction is still open")

// compareUpTo compares the keys if both logs reach an offset. Agreement below a hole would confirm it.
func (s *Scrubber) compareUpTo(ctx context.Context, c *Fetcher, p ScrubTarget, node int32, end int64) (found keyDifferences, err error) {
	here, there := localKeys{c.cfg.Broker, p, s.limiter, false}, peerKeys{c, p.TP(), node, s.limiter}

	err = c.runComparison(p, node, here, there, func(comparison *keyComparison) error {
		_, reached, _, err := comparison.bounds(ctx)
		if err != nil {
			return err
		}
		if reached < end {
			return errEndsTooEarly
		}

		found, err = comparison.differences(ctx)
		return err
	})
	return found, err
}

// giveUp quarantines a replica whose keys are wrong, which also decides its conflict. One without weight has no say in the
// rebuilds of others, like any that is outdated. So a replica with a hole and its copy are rebuilt in turn.
func (s *Scrubber) giveUp(p ScrubTarget, k *keyCheck, weight int, against []int32, why string) error {
	cause := CauseDivergent
	if weight == weightNone {
		cause = CauseOutdated
	}

	err := p.Standing().setConflict(k.period, StoredConflict{})
	p.Standing().giveUpFor(against)
	s.report(p, cause.Reasonf("%s", why))
	return err
}
