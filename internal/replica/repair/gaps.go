package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/partlog"
	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
	"lockstep/kafkawire"
)

// Gaps says where a partition's log may have offsets without a record.
type Gaps struct {
	// Some is true if the log may have any gaps (Partition.Compacted). Of a log with transactions, only the committed records are
	// then copied (flat.go).
	Some bool
	// Anywhere is true if the topic is or was compacted, or has lost offsets that the catalog does not record.
	Anywhere bool
	// Growing is true if the broker currently compacts the log.
	Growing bool
	// Lost are the offsets whose loss an operator accepted. The log must have no record there.
	Lost fsm.LostRanges
	// AdoptedEnd is the end of the part that was imported. An earlier cluster may have left fillers there.
	AdoptedEnd int64
	// SourceGapsEnd is the offset below which the adopted broker's own log has gaps, although it is not compacted. Copies have
	// fillers there.
	SourceGapsEnd int64
}

// wasAdoptedBefore reports whether a gap before the item may already have existed when the topic was adopted.
func (g Gaps) wasAdoptedBefore(it partlog.Item) bool {
	return it.Base <= g.SourceGapsEnd && !it.ByCopyProducer()
}

// FirstRecord returns the first offset in [from, to) at which the local broker has a record or a marker. Any goroutine may call
// it.
func (f *Fetcher) FirstRecord(ctx context.Context, p Partition, from, to int64) (offset int64, found bool, err error) {
	b := f.cfg.Broker
	topic := p.Topic()
	partition := p.TP().Partition
	start, end, err := b.LogEnd(ctx, topic, partition)
	if err != nil {
		return 0, false, fmt.Errorf("read the log end offset: %w", err)
	}
	from = max(from, start)
	to = min(to, end)
	for from < to {
		raw, start, err := b.Range(ctx, topic, partition, from, to, copyBytes)
		switch {
		case errors.Is(err, broker.ErrNoBatch) && start > from: // retention is deleting
			from = start
			continue
		case errors.Is(err, broker.ErrNoBatch), err == nil && len(raw) == 0:
			return 0, false, nil
		case err != nil:
			return 0, false, fmt.Errorf("read the broker's log at offset %d: %w", from, err)
		}
		for batch, err := range kafkawire.Batches(raw) {
			if err != nil {
				return 0, false, CauseCorrupt.Errorf("offset %d: the bytes there are not a valid batch: %v", from, err)
			}
			if base := batch.BaseOffset(); base < to && batch.Count() > 0 && !batch.IsFiller() {
				return max(base, from), true, nil
			}
			from = max(from+1, batch.BaseOffset()+int64(batch.LastOffsetDelta())+1)
		}
	}
	return 0, false, nil
}

// A loss that was accepted below feature level fsm.LostRangesLevel is not recorded, so its gap looks like compaction. However, a
// peer whose log is not marked as compacted proves that the topic was never compacted. If that peer has the records, this replica
// is rebuilt from it.

// askedPeers records when the scrub last asked about a gap, and which peers.
type askedPeers struct {
	at    time.Time
	nodes []int32
}

// RunGaps looks for peers with records in local gaps, once per interval and when the set of peers changes, until the context
// ends.
func (s *Scrubber) RunGaps(ctx context.Context, c *Fetcher) {
	asked := make(map[ScrubTarget]askedPeers)
	for s.cfg.Interval > 0 && watch.Pause(ctx, s.pace()) {
		before := asked
		asked = make(map[ScrubTarget]askedPeers)
		for _, p := range s.host.Partitions() {
			if gaps := p.Gaps(); !gaps.Anywhere || gaps.Growing {
				continue
			}
			peers := slices.Sorted(slices.Values(c.cfg.Peers.Sources(p.TP())))
			if last := before[p]; time.Since(last.at) < s.cfg.Interval && slices.Equal(last.nodes, peers) {
				asked[p] = last
			} else if s.scrubGap(ctx, c, p, peers) {
				asked[p] = askedPeers{time.Now(), peers}
			}
		}
	}
}

// scrubGap quarantines a partition if a peer that has never compacted it has records in the first local gap. It returns false if
// the check could not be completed and must be repeated.
func (s *Scrubber) scrubGap(ctx context.Context, c *Fetcher, p ScrubTarget, peers []int32) bool {
	sl := s.logOf(p)
	view, _, serves := p.View()
	got := s.proofOf(sl)
	if !serves || got.at.Before(view.Since) || got.gap == nil {
		return false
	}
	for _, node := range peers {
		response, err := c.ask(ctx, node, copyRequest{tp: p.TP(), from: *got.gap, max: 1})
		if err != nil {
			return false
		}
		b, _, err := kafkawire.ParseBatch(response.batches)
		if response.status == copyGaps || err != nil || b.IsFiller() {
			continue
		}
		if now, _, still := p.View(); !still || now != view || p.Gaps().Growing {
			return false
		}
		s.report(p, newFinding(CauseOutdated, *got.gap, "this broker has no record there, but the broker of node %d has one and has never compacted the topic", node).reason())
		break
	}
	return true
}
