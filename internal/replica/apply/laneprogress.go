package apply

import (
	"sync/atomic"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/notes"
	"lockstep/internal/replica/repair"
)

// laneProgress is the broker's position in a partition's committed log.
type laneProgress struct {
	acked     int64 // the broker is verified to have every batch below it
	required  int64 // highest acked so far, or the end of a copy; below it the lane is not ready
	maxAcked  int64 // highest acked so far; a truncation lowers it
	maxQueued int64 // highest offset ever queued for the broker; a truncation lowers it
	lingerEnd int64 // end of the newest batch that was allowed to linger
	target    int64 // the lane does not serve before everything below it is copied; 0: nothing to copy

	// promised is the promised offset, which only following.promise raises. Each batch below it is certain, or has been in the
	// broker, so no truncation can remove it.
	promised int64

	prevBatch  backlog.Item // the batch before the lane's first one
	startIndex uint64       // Raft index of the checkpoint or entry that the lane started from
	oldest     uint64       // Raft index of the oldest batch that the broker is missing, 0 if none; valid while the log is compared
}

// ack notes that the broker has every batch below end.
func (p *laneProgress) ack(end int64) {
	p.acked = max(p.acked, end)
	p.required = max(p.required, p.acked)
	p.maxAcked = max(p.maxAcked, p.acked)
}

func (p *laneProgress) queue(it *backlog.Item) {
	p.maxQueued = max(p.maxQueued, it.End())
	if p.oldest == 0 {
		p.oldest = it.Index
	}
}

func (p *laneProgress) truncate(offset int64) {
	p.required = min(p.required, offset)
	p.maxAcked = min(p.maxAcked, offset)
	p.maxQueued = min(p.maxQueued, offset)
}

// visible returns the offset below which producers are acknowledged, and consumers are served.
func (p *laneProgress) visible() int64 { return max(p.acked, p.promised) }

// everVisible returns an offset above all that this process has acknowledged or shown to a consumer.
func (p *laneProgress) everVisible() int64 { return max(p.maxAcked, p.promised) }

// copyNotes is what a lane knows about the part of its replica that was copied from a peer. Any goroutine may use it.
type copyNotes struct {
	stalled       atomic.Pointer[string] // why the copy does not go on; nil or empty if it does
	completeIndex atomic.Uint64          // batches of skipped Raft entries up to it may have been copied
	flatEnd       atomic.Int64           // end of the part copied without its transactions; see flatcopy.go
	keys          uncomparedKeys
	trust         *repair.ReplicaTrust
}

func (c *copyNotes) load(n *notes.Tables, tp fsm.TP) {
	complete, _ := n.Copied.Get(tp)
	c.completeIndex.Store(complete)
	flatEnd, _ := n.Flat.Get(tp)
	c.flatEnd.Store(int64(flatEnd))
	c.keys.load(n.UncomparedKeys, tp)
	c.trust = repair.NewReplicaTrust(tp, repair.TrustStore{Independent: n.Independent, Conflicts: n.Conflicts})
}

func (c *copyNotes) whyStalled() string {
	if why := c.stalled.Load(); why != nil {
		return *why
	}
	return ""
}
