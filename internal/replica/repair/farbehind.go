package repair

import (
	"context"
	"time"

	"lockstep/internal/replica/copytime"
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
)

// weighRebuild returns a QuarantineError if the topic should be rebuilt instead.
func (r *copyRun) weighRebuild(ctx context.Context) error {
	c, tp := r.c, r.p.TP()
	if r.files != nil || c.cfg.RebuildPeers == nil || time.Since(r.weighed) < weighEvery {
		return nil
	}
	if end, _ := r.p.ServedEnd(); end == 0 { // the quarantine of an empty replica would just end
		return nil
	}
	r.weighed = time.Now()

	needed, allowed := c.cfg.RebuildPeers()
	peers := c.cfg.Peers.Complete(tp)
	if !allowed || len(peers) == 0 {
		return nil
	}

	fillers := copytime.Work{Fillers: c.fillersLeft(tp.Topic)}.ByProduce()
	if fillers < fewFillers || len(peers) < needed && fillers < endlessFillers {
		return nil
	}

	sizes := c.peerSizes(ctx, peers[0], tp)
	whole := copytime.Work{Partitions: int64(len(sizes))}
	for _, bytes := range sizes {
		whole.Bytes += bytes
	}
	if len(sizes) == 0 || fillers < rebuildPasses*whole.AsSegments() {
		return nil
	}

	return CauseOutdated.Errorf("offset %d: the other brokers have deleted or compacted so much of what follows that fillers would take %s: a new copy of the topic is quicker",
		r.at.Offset, fillers.Round(time.Second))
}

// fillersLeft counts the offsets that a topic's copies have yet to fill.
func (c *Fetcher) fillersLeft(topic uint64) (n int64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for tp, r := range c.runs {
		if tp.Topic == topic {
			n += r.work(c.logStarts[tp]).Fillers
		}
	}
	return n
}
