package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
	"lockstep/transport"
)

// A standstill is a stall of Raft's main loop. It is measured in standstillSteps steps, so that a suspension of the process
// costs only one step.
const standstillSteps = 10

// standstillLimit is how long the main loop may stall. The loop blocks on each write, so it gets the write timeout.
func (t Timing) standstillLimit() time.Duration { return max(t.StoreTimeout, t.ElectionTimeout) }

// watchMainLoop stops a leader's heartbeats while Raft's main loop is stalled, so that the peers elect a new leader. It probes
// the loop from outside, and adds no cost to the write path.
func (g *Group) watchMainLoop(ctx context.Context, r *raft.Raft, trans *transport.GroupTransport) {
	limit := g.n.cfg.Timing.standstillLimit()
	var since [2]uint64 // read once for all missed steps, so that progress between two of them counts
	for missed := 0; ctx.Err() == nil; {
		if missed == 0 {
			since = indexesOf(r)
		}
		if !mainLoopMoves(ctx, r, trans, since, limit/standstillSteps) {
			missed++
			if missed == standstillSteps && ctx.Err() == nil {
				trans.SetStandsStill(true)
				g.log.Error("the main loop of Raft stands still: this node sends no heartbeats", "group", g.ID, "for", limit.String(), "next", standstillAdvice)
			}
			continue
		}
		if missed >= standstillSteps {
			trans.SetStandsStill(false)
			g.log.Info("the main loop of Raft moves again", "group", g.ID)
		}
		missed = 0
		watch.Pause(ctx, limit/standstillSteps)
	}
}

// mainLoopMoves reports whether the loop makes progress in time. The loop selects its next task at random, so on a slow disk
// it may skip the probe many times; advancing indexes count as progress too. So does receiving a snapshot, which blocks a
// follower's loop for the whole transfer.
func mainLoopMoves(ctx context.Context, r *raft.Raft, trans *transport.GroupTransport, since [2]uint64, within time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	return trans.ReachMainLoop(ctx) || indexesOf(r) != since || trans.ReceivesSnapshot() && r.State() != raft.Leader
}

func indexesOf(r *raft.Raft) [2]uint64 { return [2]uint64{r.LastIndex(), r.CommitIndex()} }

// StandsStill reports whether Raft's main loop has done nothing for too long. What Raft says of leader and
// term is then out of date.
func (g *Group) StandsStill() bool {
	i := g.running.Load()
	return i != nil && i.trans.StandsStill()
}

const standstillAdvice = "check the disk and the CPU of this node; if it lasts, run lockstep bundle and restart the node"

// standstillProblem is the zero value if all groups move.
func (n *Node) standstillProblem() finding.Reason {
	for _, g := range n.groups {
		if g.StandsStill() {
			return finding.Because(finding.StandsStill, fmt.Sprintf("Raft group %d has stood still on this node for more than %s, so it sends no heartbeats: %s",
				g.ID, n.cfg.Timing.standstillLimit(), standstillAdvice))
		}
	}
	return finding.Reason{}
}
