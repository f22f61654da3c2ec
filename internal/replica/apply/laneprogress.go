package apply

import (
	"fmt"
	"sync/atomic"

	"lockstep/internal/replica/apply/backlog"
	"lockstep/internal/replica/apply/loading"
	"lockstep/internal/replica/repair"
)

// laneProgress is the broker's position in a partition's committed log. The mu of the lane guards it.
type laneProgress struct {
	acked          int64        // the broker is verified to have every batch below it
	required       int64        // highest acked so far, or the end of a copy; below it the lane is not ready
	maxAcked       int64        // highest acked so far; a truncation lowers it
	maxQueued      int64        // highest offset ever queued for the broker; a truncation lowers it
	lingerEnd      int64        // end of the newest batch that was allowed to linger
	prevBatch      backlog.Item // the batch before the lane's first one
	oldest         uint64       // Raft index of the oldest batch that the broker is missing, 0 if none
	compared       bool         // the broker's log end was compared on this connection, so oldest is valid
	txnUnsupported bool         // the broker does not support the partition's transactions, so nothing is appended
}

// ack notes that the broker has every batch below end.
func (p *laneProgress) ack(end int64) {
	p.acked = max(p.acked, end)
	p.required, p.maxAcked = max(p.required, p.acked), max(p.maxAcked, p.acked)
}

func (p *laneProgress) queue(it *backlog.Item) {
	p.maxQueued = max(p.maxQueued, it.End())
	if p.oldest == 0 {
		p.oldest = it.Index
	}
}

func (p *laneProgress) truncate(offset int64) {
	p.required, p.maxAcked, p.maxQueued = min(p.required, offset), min(p.maxAcked, offset), min(p.maxQueued, offset)
}

// blocks reports whether the broker may be missing a batch of an entry up to index.
func (p *laneProgress) blocks(index uint64) bool {
	return !p.compared || p.oldest > 0 && p.oldest <= index
}

// laneCopy is a lane's copy from a peer's broker. The lane's mu guards all fields but flatEnd and trust.
type laneCopy struct {
	target        int64         // the lane does not serve before everything below it is copied; 0: nothing to copy
	err           string        // why the copy is stalled, empty if it is not
	startIndex    uint64        // Raft index of the checkpoint or entry that the lane started from
	completeIndex uint64        // batches of skipped Raft entries up to it may have been copied
	flatEnd       atomic.Int64  // end of the part copied without its transactions; see flatcopy.go
	load          *loading.Load // the load of segment files for which the lane waits; nil: none
	keys          keyComparison
	trust         *repair.ReplicaTrust
	comparison    *comparison // of a replica that has returned; nil: none is due
}

// reason describes why the lane copies. acked is the broker's log end.
func (c *laneCopy) reason(acked int64) string {
	s := fmt.Sprintf("the broker holds offsets up to %d, and the raft log begins at %d", acked, c.target)
	if acked >= c.target {
		s = "the copy has offset gaps, so its keys are compared with another broker's"
	}
	if acked >= c.target && c.comparison != nil {
		s = "the broker's earlier files have returned, and are being compared with the committed log"
	}
	if c.load != nil {
		s = "the topic is copied into segment files, which the broker loads when all its partitions are complete"
	}
	if c.err != "" {
		s += "; " + c.err
	}
	return s
}
