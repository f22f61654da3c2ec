package apply

import (
	"context"

	"lockstep/fsm"
	"lockstep/internal/replica/apply/backlog"
	"lockstep/kafkawire"
)

// batchSource says where the batches of a lane come from: the feeder, or a catch-up that reads the Raft log again after the
// lane fell behind. A new lane follows the feeder. The lane's mu guards it.
type batchSource struct {
	following bool               // the lane takes the feeder's batches
	entry     uint64             // the newest Raft entry from which the lane took a batch
	resume    *resume            // where the next catch-up begins; nil: none is due
	gen       uint64             // number of the newest catch-up; only that one may push
	cancel    context.CancelFunc // ends the running catch-up; nil if there was none
}

// stop detaches the lane from the feeder and cancels the catch-up.
func (s *batchSource) stop() {
	s.resume, s.following = nil, false
	s.gen++
	if s.cancel != nil {
		s.cancel()
	}
}

// begin returns the pending catch-up's context, start position and number. The caller calls cancel when it ends.
func (s *batchSource) begin(parent context.Context) (ctx context.Context, cancel context.CancelFunc, from *resume, gen uint64) {
	from, s.resume = s.resume, nil
	s.gen++
	ctx, s.cancel = context.WithCancel(parent)
	return ctx, s.cancel, from, s.gen
}

// resume is the position at which a catch-up begins. from is a state of the Raft group, and pos is the next offset to queue. If
// pos is below the partition's log end offset in from, the catch-up first copies the difference from a peer. It then reads the
// Raft log, starting at the entry after from.
type resume struct {
	from      *fsm.Group
	adopted   *fsm.Partition // the adopted state, if from is older than the partition; nil: it begins empty
	truncated *fsm.Partition // the partition's state after later truncations; nil: there are none
	read      *readPosition  // how far the lane has read the Raft log after from; nil: not at all
	pos       int64
	last      kafkawire.Batch // the broker's batch that ends at pos, not compared yet; nil: none
	lostFrom  *int64          // where the log of a broker that has lost batches ends; nil: it only lags
}

// readPosition is a Raft entry, and the partition's log end offset after it.
type readPosition struct {
	index  uint64
	offset int64
}

// reached returns how far the catch-up has come in the Raft log.
func (r *resume) reached(tp fsm.TP) readPosition {
	if r.read != nil {
		return *r.read
	}
	return readPosition{r.from.Index, r.end(tp)}
}

// state returns the partition's state at index r.from.Index, nil if it begins empty. The caller must not modify it.
func (r *resume) state(tp fsm.TP) *fsm.Partition {
	if r.truncated != nil {
		return r.truncated
	}
	if p := r.from.Partitions[tp]; p != nil {
		return p
	}
	return r.adopted
}

// applyTruncations removes from the state what later truncations removed from the log.
func (r *resume) applyTruncations(tp fsm.TP, all backlog.Truncations) {
	r.truncated = nil
	if p := r.state(tp); p != nil {
		if left := all.After(p, r.from.Index); left != p {
			r.truncated = left
		}
	}
}

// end returns the log end offset of the state.
func (r *resume) end(tp fsm.TP) int64 {
	if p := r.state(tp); p != nil {
		return p.NextOffset
	}
	return 0
}

// oldest returns the first Raft entry whose batches the broker may be missing. A batch that must be copied from a peer can belong
// to any entry up to the checkpoint.
func (r *resume) oldest() uint64 {
	for tp := range r.from.Partitions { // at most one; an adopted state belongs to an entry after the checkpoint
		if r.pos < r.end(tp) {
			return max(r.from.Index, 1)
		}
	}
	return r.from.Index + 1
}
