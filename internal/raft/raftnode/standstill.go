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

// A standstill is a stall of Raft's main loop, as in a write that does not end. Heartbeats have goroutines of their own, and go
// on. So the node watches that loop from outside, which adds no cost to the write path. It counts steps, not the clock, so that
// a suspension of the process costs only one step.

const (
	standstillStep = 250 * time.Millisecond
	// standstillLimit is the stall from which the node says that it cannot take part. It equals fitness.MaxCompleteLag.
	standstillLimit = 3 * time.Second
)

// progress is what watchMainLoop has seen of a group. Any goroutine may read it.
type progress struct {
	still   atomic.Int64 // nanoseconds for which the main loop has not moved
	quiet   atomic.Int64 // nanoseconds for which the log has not grown
	stalled atomic.Bool  // still has reached its limit
}

// watchMainLoop runs until ctx ends. It also keeps the election timeout fitting, and has a leader yield that gets nowhere.
func (g *Group) watchMainLoop(ctx context.Context, r *raft.Raft, trans *filter.Transport) {
	var still, quiet, uncommitted, led time.Duration
	y := newYielder(g, r, trans)
	defer y.resume()

	before, term := g.indexes(r), r.CurrentTerm()
	for ctx.Err() == nil {
		began := time.Now()
		reached := awaitMainLoop(ctx, trans)
		if reached {
			watch.Pause(ctx, standstillStep-time.Since(began))
		}

		// The loop selects its next task at random, so on a slow disk it may skip the probe many times. Receiving a snapshot
		// blocks a follower's loop for the whole transfer.
		now := g.indexes(r)
		still = lengthen(still, !reached && now == before && !(trans.ReceivesSnapshot() && r.State() != raft.Leader))
		quiet = lengthen(quiet, now.last == before.last)
		uncommitted = lengthen(uncommitted, now.commit == before.commit && before.last > before.commit)
		led = lengthen(led, r.State() == raft.Leader && r.CurrentTerm() == term)
		before, term = now, r.CurrentTerm()

		g.liveness.progress.quiet.Store(int64(quiet))
		g.noteStill(still)
		g.fitElectionTimeout(r)
		y.consider(ctx, min(still, led), min(uncommitted, led)) // the election before is not this leader's fault
	}
}

func awaitMainLoop(ctx context.Context, trans *filter.Transport) bool {
	ctx, cancel := context.WithTimeout(ctx, standstillStep)
	defer cancel()
	return trans.ReachMainLoop(ctx)
}

// lengthen adds a step to a time while its condition lasts.
func lengthen(d time.Duration, lasts bool) time.Duration {
	if !lasts {
		return 0
	}
	return d + standstillStep
}

// indexes show that the main loop moves. While the log is replayed, the loop waits for the state machine, and only applied rises.
type indexes struct{ last, commit, applied uint64 }

func (g *Group) indexes(r *raft.Raft) indexes {
	return indexes{last: r.LastIndex(), commit: r.CommitIndex(), applied: g.machine.applied.Get()}
}

// noteStill publishes the length of a standstill. A vote takes two syncs, and is no standstill on a disk that is always slow.
func (g *Group) noteStill(still time.Duration) {
	g.liveness.progress.still.Store(int64(still))

	stalled := still >= max(standstillLimit, 4*g.n.disk.LastKnown())
	switch was := g.liveness.progress.stalled.Swap(stalled); {
	case stalled && !was && g.n.FilesProblem().Text == "": // otherwise the cause is known, and a restart may lose the files
		g.log.Error("the main loop of Raft stands still", "group", g.ID, "for", still.String(), "next", standstillAdvice)
	case was && !stalled:
		g.log.Info("the main loop of Raft moves again", "group", g.ID)
	}
}

// StandsStill reports whether Raft's main loop has done nothing for too long, or this node has yielded and Raft has not noticed
// yet. What Raft says of leader and term may then be out of date.
func (g *Group) StandsStill() bool { return g.liveness.progress.stalled.Load() || g.Yielded.Get() }

const standstillAdvice = "check the disk and the CPU of this node; if it lasts, run lockstep bundle and restart the node"

// standstillProblem is the zero value if all groups move.
func (n *Node) standstillProblem() finding.Reason {
	for _, g := range n.groups {
		if g.liveness.progress.stalled.Load() {
			return finding.Because(finding.StandsStill, fmt.Sprintf("Raft group %d has stood still on this node for more than %s: %s",
				g.ID, standstillLimit, standstillAdvice))
		}
	}
	return finding.Reason{}
}
