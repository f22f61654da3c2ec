package repair

import (
	"context"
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
	period  uint64
	began   time.Time
	withAll bool // a peer has found a difference, so the first that agrees is not enough
	done    bool // the replica is confirmed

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
	for watch.Pause(ctx, s.pace()) {
		before := checks
		checks = make(map[ScrubTarget]*keyCheck)

		for _, p := range s.host.Partitions() {
			if p.Gaps().Anywhere {
				checks[p] = s.currentCheck(p, before[p])
				s.scrubKeys(ctx, c, p, checks[p])
			}
		}

		s.mu.Lock()
		maps.DeleteFunc(s.conflicts, func(p ScrubTarget, _ conflict) bool { return checks[p] == nil })
		s.mu.Unlock()
	}
}

// currentCheck returns k, or a new check if one is due.
func (s *Scrubber) currentCheck(p ScrubTarget, k *keyCheck) *keyCheck {
	doubted := p.Standing().takeDoubt()
	own := p.Standing().report()

	if k == nil || doubted || k.period != own.period || time.Since(k.began)/keysEvery >= s.cfg.Interval {
		return &keyCheck{period: own.period, began: time.Now(), withAll: own.disputed, results: make(map[int32]keyResult)}
	}
	return k
}

// scrubKeys continues a check. It confirms the replica, quarantines it, or shows the conflict.
func (s *Scrubber) scrubKeys(ctx context.Context, c *Fetcher, p ScrubTarget, k *keyCheck) {
	if k.done {
		return
	}
	if _, _, serves := p.View(); !serves {
		s.setConflict(p, nil)
		return
	}

	peers := slices.Sorted(slices.Values(c.cfg.Peers.Complete(p.TP())))
	if time.Since(k.tooFewAt) < s.cfg.Interval && slices.Equal(peers, k.tooFew) || mutant.On(mutant.OverlookHoles) && len(peers) < 2 {
		return
	}
	maps.DeleteFunc(k.results, func(node int32, _ keyResult) bool { return !slices.Contains(peers, node) })

	vote, whole := s.compareWithPeers(ctx, c, p, k, peers)
	if _, _, serves := p.View(); !serves || p.Standing().report().period != k.period || ctx.Err() != nil {
		return
	}

	if against, why := vote.against(); against != nil {
		s.giveUp(p, vote.own, against, why)
		return
	}
	if differing := vote.differing(); len(differing) > 0 {
		s.showConflict(ctx, c, p, differing)
		return
	}
	if !whole {
		return
	}

	s.setConflict(p, nil)
	p.Standing().setDisputed(false)

	k.done = vote.confirms(c.others(p))
	if !k.done {
		k.tooFew, k.tooFewAt = peers, time.Now()
	}
	if !k.done && vote.own != weightConfirmed { // one that began empty is confirmed already, but not yet stored as independent
		return
	}
	if err := p.Standing().confirm(k.period); err != nil {
		s.log.Warn("cannot note that the keys of a replica are confirmed", "topic", p.Topic(), "partition", p.TP().Partition, "error", err)
	}
}

func (f *Fetcher) others(p Partition) (nodes []int32, known bool) {
	if f.cfg.Others == nil {
		return nil, false
	}
	return f.cfg.Others(p.TP())
}

// compareWithPeers begins with the peer of the highest weight, and ends when the replica is confirmed. whole is false if a
// comparison has failed.
func (s *Scrubber) compareWithPeers(ctx context.Context, c *Fetcher, p ScrubTarget, k *keyCheck, peers []int32) (vote keyVote, whole bool) {
	vote.own, whole = p.Standing().report().weight, true

	for _, peer := range c.standings(ctx, p.TP(), peers) {
		r, known := k.results[peer.node]
		if known && r.holds(peer, s.cfg.Interval) {
			r.peerStanding = peer
		} else {
			here := localKeys{c.cfg.Broker, p, s.limiter, false}
			found, err := newKeyComparison(here, peerKeys{c, p.TP(), peer.node, s.limiter}, maxKeys).differences(ctx)
			if err != nil {
				s.log.Trace("cannot compare the keys of a partition now", "topic", p.Topic(), "partition", p.TP().Partition, "reason", err)
				whole = false
				continue
			}
			r = keyResult{c.comparedWith(ctx, p, peer, found), time.Now()}
		}

		k.results[peer.node] = r
		vote.peers = append(vote.peers, r.comparedPeer)
		if !k.withAll && vote.confirms(nil, false) {
			return vote, true
		}
	}
	return vote, whole
}

// giveUp quarantines a replica whose keys are wrong. One without weight has no say in the rebuilds of others, like any that is
// outdated. So a replica with a hole and its copy are rebuilt in turn.
func (s *Scrubber) giveUp(p ScrubTarget, weight int, against []int32, why string) {
	cause := CauseDivergent
	if weight == weightNone {
		cause = CauseOutdated
	}

	s.setConflict(p, nil)
	p.Standing().giveUpFor(against)
	s.report(p, cause.Reasonf("%s", why))
}
