package repair

import (
	"context"
	"maps"
	"time"

	"lockstep/internal/replica/copytime"
	"lockstep/internal/sys/progress"
)

// Only an empty topic can be loaded from segment files. So a replica that is far behind is given up, and its topic is rebuilt,
// if that is much quicker than its fillers.
const (
	// fewFillers take too little time to be worth a rebuild.
	fewFillers = 30 * time.Second
	// endlessFillers are worth a rebuild even if it may have to wait for another node.
	endlessFillers = time.Hour
	// rebuildPasses is how often a rebuild reads a topic: the peers verify it, it is searched for records to save, and copied.
	rebuildPasses = 3
	// weighEvery is how often a copy that writes fillers compares the two.
	weighEvery = 5 * time.Second

	// firstRespite is the least time between two such rebuilds of a topic.
	firstRespite = time.Minute
	// forgetRespite is how long after its end a respite still doubles the next one.
	forgetRespite = 24 * time.Hour
)

// givenUp says when a topic was last given up, and for how long its next copies are left alone.
type givenUp struct {
	at      time.Time
	respite time.Duration
}

// weighRebuild returns a QuarantineError if the topic should be rebuilt instead.
func (r *copyRun) weighRebuild(ctx context.Context) error {
	c, tp := r.fetcher, r.p.TP()
	if r.files != nil || c.cfg.RebuildPeers == nil || time.Since(r.weighed) < weighEvery {
		return nil
	}
	if end, _ := r.p.ServedEnd(); end == 0 { // the quarantine of an empty replica would just end
		return nil
	}
	r.weighed = time.Now()

	peers := c.cfg.Peers.Complete(tp)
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
	case !c.giveUp(tp.Topic, r.shown.Started, time.Now()):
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
	r.fetcher.log.Warn("a copy writes fillers for a long time, which a rebuild from segment files would save",
		"topic", r.p.Topic(), "partition", r.p.TP().Partition, "left", progress.Estimate(left.Seconds()),
		"next", "set recovery.write_segments: true and recovery.rebuild: auto on this node, upgrade all nodes, and see lockstep status")
}

// giveUp reports whether a copy that began at started may ask for a rebuild, and notes that it does. If the rebuild's load fails,
// the fillers begin again. So each attempt gets twice the time of the one before, and one of them reaches the end.
func (f *Fetcher) giveUp(topic uint64, started, now time.Time) bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	maps.DeleteFunc(f.topics.givenUp, func(_ uint64, g givenUp) bool { return now.Sub(g.at) > g.respite+forgetRespite })
	last, found := f.topics.givenUp[topic]
	switch {
	case found && started.Before(last.at): // another partition has asked for this rebuild
		return true
	case found && now.Sub(last.at) < last.respite:
		return false
	}

	f.topics.givenUp[topic] = givenUp{at: now, respite: max(firstRespite, 2*last.respite)}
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
