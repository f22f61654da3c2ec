package raftnode

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/raft/filter"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// Raft's main loop can stall, for example in a disk write that never returns. Heartbeats continue during a stall, because they have
// their own goroutines. The node therefore probes the loop from outside, which adds no cost to the write path. It measures a stall
// by counting checks instead of reading the clock, so that a pause of the whole process counts as only one interval.

const (
	stallCheckInterval = 250 * time.Millisecond
	// stallThreshold is the stall after which the node reports that it cannot take part. It equals fitness.MaxCompleteLag.
	stallThreshold = 3 * time.Second
)

// progress is what watchMainLoop has seen of a group. Any goroutine may read it.
type progress struct {
	stalledFor atomic.Int64 // nanoseconds for which the main loop has not moved
	idleFor    atomic.Int64 // nanoseconds for which the log has not grown
	stalled    atomic.Bool  // the main loop has not moved for stallThreshold or longer
}

// watchMainLoop runs until ctx ends. It also adjusts the election timeout, and makes a leader step down if it makes no progress.
func (g *Group) watchMainLoop(ctx context.Context, r *raft.Raft, trans *filter.Transport) {
	var stalledFor, idleFor, uncommitted, leadingFor time.Duration
	stepDown := newStepDownMonitor(g, r, trans)
	defer stepDown.resume()

	before := g.indexes(r)
	term := r.CurrentTerm()
	for ctx.Err() == nil {
		began := time.Now()
		reached := awaitMainLoop(ctx, trans)
		if reached {
			watch.Pause(ctx, stallCheckInterval-time.Since(began))
		}

		// The loop selects its next task at random, so on a slow disk it may skip the probe many times. Receiving a snapshot
		// blocks a follower's loop for the whole transfer.
		now := g.indexes(r)
		stalledFor = extendWhile(stalledFor, !reached && now == before && !(trans.ReceivesSnapshot() && r.State() != raft.Leader))
		idleFor = extendWhile(idleFor, now.last == before.last)
		uncommitted = extendWhile(uncommitted, now.commit == before.commit && before.last > before.commit)
		leadingFor = extendWhile(leadingFor, r.State() == raft.Leader && r.CurrentTerm() == term)
		before = now
		term = r.CurrentTerm()

		g.liveness.progress.idleFor.Store(int64(idleFor))
		g.recordStall(stalledFor)
		g.adjustElectionTimeout(r)
		// A stall before this node became leader does not count.
		stepDown.evaluate(ctx, min(stalledFor, leadingFor), min(uncommitted, leadingFor))
	}
}

func awaitMainLoop(ctx context.Context, trans *filter.Transport) bool {
	ctx, cancel := context.WithTimeout(ctx, stallCheckInterval)
	defer cancel()
	return trans.ReachMainLoop(ctx)
}

// extendWhile adds one interval to d if the condition still holds, and otherwise returns 0.
func extendWhile(d time.Duration, lasts bool) time.Duration {
	if !lasts {
		return 0
	}
	return d + stallCheckInterval
}

// indexes are the values whose change shows that the main loop is moving. During a replay of the log, the loop waits for the state
// machine, so only applied increases.
type indexes struct{ last, commit, applied uint64 }

func (g *Group) indexes(r *raft.Raft) indexes {
	return indexes{last: r.LastIndex(), commit: r.CommitIndex(), applied: g.machine.applied.Get()}
}

// recordStall publishes how long the main loop has not moved. The threshold is at least four fsyncs, because a vote takes two, and
// must not count as a stall on a disk that is always slow.
func (g *Group) recordStall(stalledFor time.Duration) {
	g.liveness.progress.stalledFor.Store(int64(stalledFor))

	stalled := stalledFor >= max(stallThreshold, 4*g.n.disk.LastKnown())
	switch was := g.liveness.progress.stalled.Swap(stalled); {
	case stalled && !was && g.n.FilesProblem().Text == "": // otherwise the cause is known, and a restart may lose the files
		g.log.Error("Raft's main loop has stalled", "group", g.ID, "for", stalledFor.String(), "next", stallAdvice)
	case was && !stalled:
		g.log.Info("Raft's main loop is running again", "group", g.ID)
	}
}

// Stalled reports whether Raft's main loop has not moved for too long, or this node has stepped down and Raft has not noticed yet.
// In both cases the leader and the term that Raft reports may be out of date.
func (g *Group) Stalled() bool { return g.liveness.progress.stalled.Load() || g.SteppedDown.Get() }

const stallAdvice = "check the disk and the CPU of this node; if it lasts, run lockstep bundle and restart the node"

// stallProblem reports the first stalled group, or returns the zero value. Package finding recognizes the beginning of the text.
func (n *Node) stallProblem() finding.Reason {
	for _, g := range n.groups {
		if g.liveness.progress.stalled.Load() {
			return finding.Because(finding.StandsStill, fmt.Sprintf("Raft group %d has stood still on this node for more than %s: %s",
				g.ID, stallThreshold, stallAdvice))
		}
	}
	return finding.Reason{}
}
