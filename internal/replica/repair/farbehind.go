package repair

import (
	"context"
	"maps"
	"time"

	"lockstep/internal/replica/copytime"
	"lockstep/internal/sys/progress"
)

// Only an empty topic can be loaded from segment files. A replica that is far behind is therefore quarantined, and its topic
// rebuilt, if the rebuild is much faster than writing fillers for the missing offsets.
const (
	// fewFillers is the time for fillers below which a rebuild is not worthwhile.
	fewFillers = 30 * time.Second
	// endlessFillers is the time for fillers above which a rebuild is worthwhile even if it must wait for another node.
	endlessFillers = time.Hour
	// rebuildPasses is how often a rebuild reads a topic: the peers verify it, this node searches it for records to save, and then
	// copies it.
	rebuildPasses = 3
	// considerRebuildEvery is how often a copy that writes fillers compares their remaining time with the time of a rebuild.
	considerRebuildEvery = 5 * time.Second

	// minRebuildBackoff is the minimum time between two such rebuilds of a topic.
	minRebuildBackoff = time.Minute
	// rebuildBackoffTTL is how long an expired backoff is remembered, so that the next one is twice as long.
	rebuildBackoffTTL = 24 * time.Hour
)

// rebuildBackoff records when a copy last requested a rebuild of a topic, and how long later copies must wait to request another.
type rebuildBackoff struct {
	at      time.Time
	backoff time.Duration
}

// considerRebuild returns a QuarantineError if the topic should be rebuilt instead.
func (r *copyRun) considerRebuild(ctx context.Context) error {
	c := r.fetcher
	tp := r.p.TP()
	if r.files != nil || c.cfg.RebuildPeers == nil || time.Since(r.considered) < considerRebuildEvery {
		return nil
	}
	if end, _ := r.p.ServedEnd(); end == 0 { // the quarantine of an empty replica would just end
		return nil
	}
	r.considered = time.Now()

	peers := c.cfg.Peers.Sources(tp)
	if len(peers) == 0 {
		return nil
	}

	r.learnSize(ctx, peers[0]) // the first request may have failed
	fillers := copytime.Work{Fillers: c.fillersLeft(tp.Topic)}.ByProduce()
	if fillers < fewFillers {
		return nil
	}

	// This may wait. Fillers can keep a broker that has just started too busy to pass its examination.
	needed, allowed := c.cfg.RebuildPeers(ctx)
	if ctx.Err() != nil || len(peers) < needed && fillers < endlessFillers {
		return nil
	}

	sizes := c.peerSizes(ctx, peers[0], tp)
	whole := copytime.Work{Partitions: int64(len(sizes))}
	for _, bytes := range sizes {
		whole.Bytes += bytes
	}
	switch {
	case fillers < rebuildPasses*whole.AsSegments():
		return nil
	case !allowed || len(sizes) == 0:
		r.warnOfFillers(fillers)
		return nil
	case !c.allowRebuild(tp.Topic, r.shown.Started, time.Now()):
		return nil
	}

	return CauseOutdated.Errorf("offset %d: the other brokers have deleted or compacted so much of what follows that fillers would take %s: a new copy of the topic is quicker",
		r.at.Offset, progress.Span(fillers))
}

func (r *copyRun) warnOfFillers(left time.Duration) {
	if r.warned || left < endlessFillers {
		return
	}

	r.warned = true
	r.fetcher.log.Warn("a copy will spend a long time writing fillers; a rebuild from segment files would be faster",
		"topic", r.p.Topic(), "partition", r.p.TP().Partition, "left", progress.Estimate(left.Seconds()),
		"next", "set recovery.write_segments: true and recovery.rebuild: auto on this node, upgrade all nodes, and see lockstep status")
}

// allowRebuild reports whether a copy that began at started may request a rebuild, and records the request. If the rebuild fails
// to load its segment files, the copy starts writing fillers again. The backoff doubles each time, so that one attempt eventually
// has enough time to write all the fillers.
func (f *Fetcher) allowRebuild(topic uint64, started, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	maps.DeleteFunc(f.topics.rebuildBackoffs, func(_ uint64, g rebuildBackoff) bool { return now.Sub(g.at) > g.backoff+rebuildBackoffTTL })
	last, found := f.topics.rebuildBackoffs[topic]
	switch {
	case found && started.Before(last.at): // another partition has asked for this rebuild
		return true
	case found && now.Sub(last.at) < last.backoff:
		return false
	}

	f.topics.rebuildBackoffs[topic] = rebuildBackoff{at: now, backoff: max(minRebuildBackoff, 2*last.backoff)}
	return true
}

// fillersLeft counts the offsets that a topic's copies have yet to fill.
func (f *Fetcher) fillersLeft(topic uint64) (n int64) {
	f.mu.Lock()
	defer f.mu.Unlock()

	for tp, r := range f.runs {
		if tp.Topic == topic {
			n += r.work(f.logStarts[tp]).Fillers
		}
	}
	return n
}
