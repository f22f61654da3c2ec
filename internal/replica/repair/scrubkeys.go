package repair

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"lockstep/internal/sys/watch"
)

// keysEvery is the number of scrub intervals between two key comparisons. They are rarer than passes, because they transfer a
// peer's log over the network.
const keysEvery = 24

// keyCheck is the comparison of one partition's keys with the peers', within one period of its ReplicaTrust.
type keyCheck struct {
	period     uint64
	mismatches uint64 // ReplicaTrust.mismatchCount when the check began
	began      time.Time
	end        int64 // a comparison must reach it; −1 until the replica is served
	done       bool  // the replica is confirmed

	results map[int32]keyResult

	// tooFew are the peers that agreed with the replica but were too few to confirm it, and tooFewAt is the time of that vote.
	tooFew   []int32
	tooFewAt time.Time
}

// keyResult caches the result of a comparison for as long as the peer's period lasts.
type keyResult struct {
	comparedPeer
	at time.Time
}

// holds reports whether the cached result is still valid. Clients may overwrite a key that differs, so a difference expires after
// an interval, or when the peer no longer reports it. A period of 0 means that the peer has not responded.
func (r keyResult) holds(now peerTrust, interval time.Duration) bool {
	if r.period != now.period {
		return false
	}
	return r.agrees() || time.Since(r.at) < interval && (now.disputed || now.period == 0)
}

// RunKeys compares the keys of compacted partitions with the peers' until the context ends: after the start of the node or the
// broker, after a copy, when a peer has found a difference, and regularly.
func (s *Scrubber) RunKeys(ctx context.Context, c *Fetcher) {
	if s.cfg.Interval <= 0 {
		return
	}

	checks := make(map[ScrubTarget]*keyCheck)
	check := func(p ScrubTarget) {
		checks[p] = s.currentCheck(p, checks[p])
		if err := s.scrubKeys(ctx, c, p, checks[p]); err != nil {
			s.log.Warn("cannot store the result of a key comparison", "topic", p.Topic(), "partition", p.TP().Partition, "error", err)
		}
	}

	for watch.Pause(ctx, s.pace()) {
		compacted := slices.DeleteFunc(s.host.Partitions(), func(p ScrubTarget) bool { return !p.Gaps().Anywhere })
		checks = checksOf(compacted, checks)

		// A round may take days, so partitions with a known difference are checked in between.
		attended := time.Now()
		for _, p := range compacted {
			check(p)
			if time.Since(attended) < s.pace() {
				continue
			}

			for _, other := range compacted {
				if other.Trust().report().disputed {
					check(other)
				}
			}
			attended = time.Now()
		}
	}
}

// checksOf returns only the checks of the given partitions.
func checksOf(partitions []ScrubTarget, checks map[ScrubTarget]*keyCheck) map[ScrubTarget]*keyCheck {
	kept := make(map[ScrubTarget]*keyCheck, len(partitions))
	for _, p := range partitions {
		kept[p] = checks[p]
	}
	return kept
}

// currentCheck returns k, or a new check if one is due.
func (s *Scrubber) currentCheck(p ScrubTarget, k *keyCheck) *keyCheck {
	period := p.Trust().report().period
	mismatches := p.Trust().mismatchCount()

	if k == nil || k.mismatches != mismatches || k.period != period || time.Since(k.began)/keysEvery >= s.cfg.Interval {
		return &keyCheck{period: period, mismatches: mismatches, began: time.Now(), end: -1, results: make(map[int32]keyResult)}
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

	peers := slices.Sorted(slices.Values(c.cfg.Peers.Sources(p.TP())))
	if time.Since(k.tooFewAt) < s.cfg.Interval && slices.Equal(peers, k.tooFew) {
		return nil
	}
	maps.DeleteFunc(k.results, func(node int32, _ keyResult) bool { return !slices.Contains(peers, node) })

	vote, whole := s.compareWithPeers(ctx, c, p, k, peers)
	if _, _, serves := p.View(); !serves || p.Trust().report().period != k.period {
		return nil
	}
	if against, why := vote.outvotedBy(); against != nil {
		return s.quarantineForKeys(p, k, vote.own, against, why)
	}

	conflict, err := s.noteConflict(ctx, c, p, k.period, vote)
	if err != nil || !whole {
		return err
	}

	p.Trust().resolveMismatches(k.mismatches)
	if conflict {
		k.tooFewAt = time.Time{}
		return nil
	}

	k.done = vote.confirms(c.others(p))
	k.tooFew = peers
	k.tooFewAt = time.Now()
	if !k.done && vote.own != weightConfirmed { // a replica that began empty is confirmed, but not yet stored as independent
		return nil
	}
	return p.Trust().confirm(k.period)
}

func (f *Fetcher) others(p Partition) (nodes []int32, known bool) {
	if f.cfg.Others == nil {
		return nil, false
	}
	return f.cfg.Others(p.TP())
}

// compareWithPeers compares the replica with the peers, starting with the highest weight. Unless a difference is known, it stops
// as soon as the replica is confirmed. whole is false if a comparison has failed.
func (s *Scrubber) compareWithPeers(ctx context.Context, c *Fetcher, p ScrubTarget, k *keyCheck, peers []int32) (vote keyVote, whole bool) {
	own := p.Trust().report()
	vote.own = own.weight
	whole = true

	for _, peer := range c.peerTrusts(ctx, p.TP(), peers) {
		r, known := k.results[peer.node]
		if known && r.holds(peer, s.cfg.Interval) {
			r.peerTrust = peer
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

// compareUpTo compares the keys only if both logs reach end. A comparison that stopped short of a hole would wrongly confirm the
// replica.
func (s *Scrubber) compareUpTo(ctx context.Context, c *Fetcher, p ScrubTarget, node int32, end int64) (found keyDifferences, err error) {
	here := localKeys{c.cfg.Broker, p, s.limiter, false}
	there := peerKeys{c, p.TP(), node, s.limiter}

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

// quarantineForKeys quarantines a replica that has lost the vote, which also ends its conflict. A replica without weight is
// quarantined as outdated, so that other nodes' rebuilds do not wait for it. A replica with a hole and its copy can then be
// rebuilt one after the other.
func (s *Scrubber) quarantineForKeys(p ScrubTarget, k *keyCheck, weight int, against []int32, why string) error {
	cause := CauseDivergent
	if weight == weightNone {
		cause = CauseOutdated
	}

	err := p.Trust().setConflict(k.period, StoredConflict{})
	p.Trust().preferSources(against)
	s.report(p, cause.Reasonf("%s", why))
	return err
}
