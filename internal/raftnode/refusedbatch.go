package raftnode

import (
	"time"

	"lockstep/fsm"
)

// ProposeRefused queues the news of a refused batch; see batcher.propose. It keeps its place among
// the partition's batches.
func (g *Group) ProposeRefused(b fsm.RefusedBatch, outcomeTimeout time.Duration, done func(fsm.Result, error)) (withdraw func()) {
	if g.Leading.Get() == nil {
		go done(fsm.Result{}, ErrNotLeader)
		return func() {}
	}
	return g.batcher.propose(b.TP, fsm.Control(fsm.KindRefusedBatch, b), outcomeTimeout, done)
}
