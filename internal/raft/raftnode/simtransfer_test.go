package raftnode

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/fsm"
	"lockstep/internal/raft/futures"
	"lockstep/internal/raft/proposer"
	"lockstep/internal/sys/watch"
	"lockstep/internal/testkit/raftwire"
)

const (
	// simTransferLimit is the deadline of a transfer for which no seed has drawn one.
	simTransferLimit = 2 * time.Second
	// simTransferSlack is how long after its deadline a transfer may still have an effect.
	simTransferSlack = 50 * time.Millisecond
)

// simProbe returns a command that a group commits, and that changes nothing after the first time.
func simProbe(group uint32) fsm.Command {
	if group == fsm.CatalogGroup {
		return fsm.Control(fsm.KindRaiseFeatureLevel, fsm.RaiseFeatureLevel{})
	}
	return fsm.Control(fsm.KindOpen, fsm.Open{CatalogIndex: 1, Topic: loadTP.Topic, Name: "t", Total: 1, Partitions: []int32{0}})
}

// transfer asks a group's leader for a leadership transfer. That may fail, but it must end by its deadline. The transfers of a
// group do not overlap, so that none is blamed for what the next one does.
func (w *simWorld) transfer(ctx context.Context, group uint32, to int32, limit time.Duration) {
	n, busy := w.leaderOf(group), &w.groups[group].transferring
	if n == nil || n.cfg.NodeID == to || !busy.CompareAndSwap(false, true) {
		return
	}
	defer busy.Store(false)

	g := n.Group(group)
	leadership := g.Leading.Get()
	overdue := time.AfterFunc(limit+simTransferSlack, func() {
		w.faultf("Transfer Deadline: group %d: the transfer from node %d to node %d has not returned after %s", group, n.cfg.NodeID, to, limit)
	})
	try, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := g.Transfer(try, to, "simulated")
	overdue.Stop()
	w.trace("group %d: the transfer from node %d to node %d returns %v", group, n.cfg.NodeID, to, err)

	if err == nil {
		w.count(func(c *simCounts) { c.Raft.Transfers++ })
		return
	}
	w.count(func(c *simCounts) { c.Raft.FailedTransfers++ })
	if leadership != nil && blocksProposals(g, leadership) {
		w.faultf("Transfer Deadline: group %d: node %d still leads after its transfer has returned, and appends no proposal: %v", group, n.cfg.NodeID, err)
	}
}

// blocksProposals reports whether a leader refuses a proposal, or holds it back although nothing else delays it.
func blocksProposals(g *Group, leadership *Leadership) bool {
	ctx, r := g.n.life.ctx, g.Raft()
	leads := func() bool {
		return watch.Pause(ctx, simTransferSlack) && g.Leading.Get() == leadership && g.raftLeads() && g.term() == leadership.Term
	}
	if !leads() {
		return false
	}

	last := r.LastIndex()
	try, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	_, err := g.ProposeAndWait(try, simProbe(g.ID))
	if try.Err() == nil {
		return errors.Is(err, proposer.ErrNotLeader) && leads()
	}

	// A confirmation passes through Raft's main loop, so it shows that no write stalls.
	try, cancel = context.WithTimeout(ctx, time.Second)
	defer cancel()
	idle := func() bool { return g.VerifyLeader(try) == nil && r.LastIndex() == last && r.AppliedIndex() == last }
	return idle() && leads() && idle()
}

// followers returns two nodes that do not lead the load's group, those of the event if possible.
func (w *simWorld) followers(e simEvent) (first, second int32) {
	ids := []int32{e.Node, e.Peer, 1, 2, 3}
	if n := w.leader(); n != nil {
		ids = Without(ids, n.cfg.NodeID)
	}
	return ids[0], Without(ids, ids[0])[0]
}

// standTwo makes two nodes candidates at the same moment. The second starts its election when the first gets its TimeoutNow, so
// the leader has given up its read lease.
func (w *simWorld) standTwo(ctx context.Context, e simEvent) {
	first, second := w.followers(e)
	leader, rival := w.leader(), w.machines[second-1].running()
	if leader == nil || rival == nil || rival.Group(1).Raft() == nil {
		return
	}

	g, term := rival.Group(1), leader.Group(1).term()
	defer w.wire.arm(simTrigger{On: string(raftwire.TimeoutNow), Group: 1, OnArrival: true}, func(o simOccasion) {
		if o.sender != leader.cfg.NodeID || o.receiver == second {
			return
		}
		rival.spawn(func() {
			now, cancel := context.WithTimeout(ctx, time.Microsecond) // before any request of the first can arrive
			defer cancel()
			if g.term() == term && g.running.Load().trans.Campaign(now, term) {
				w.count(func(c *simCounts) { c.Raft.Rivals++ })
			}
		})
	})()
	w.transfer(ctx, 1, first, simTransferLimit)
}

// overthrow lets a node win an election against a leader that takes proposals: its transfer gives up when TimeoutNow is on its
// way. From then on the event's rule delays some kinds of requests to the leader, and all from it. A client sends a record when
// the term has risen and the old leader still counts as leading, if that happens.
func (w *simWorld) overthrow(ctx context.Context, e simEvent) {
	leader := w.leader()
	if leader == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, e.For)
	defer cancel()

	g, toLeader := leader.Group(1), e.Rule
	toLeader.To = leader.cfg.NodeID
	fromLeader := simRule{From: toLeader.To, Kinds: raftwire.Kinds(), Delay: toLeader.Delay}
	term := g.term()
	target, _ := w.followers(e)

	// The rules must apply before the transfer releases the proposals, or the target's log is no longer the newest.
	try, giveUp := context.WithCancel(ctx)
	defer giveUp()
	defer w.wire.arm(simTrigger{On: string(raftwire.TimeoutNow), Group: 1}, func(simOccasion) {
		context.AfterFunc(ctx, w.wire.rule(toLeader))
		context.AfterFunc(ctx, w.wire.rule(fromLeader))
		giveUp()
	})()
	w.background.Go(func() { w.transfer(try, 1, target, e.For) })

	<-try.Done()
	for g.Leading.Get() != nil && watch.Pause(ctx, 100*time.Microsecond) {
		if g.term() != term {
			// The proposer may be waiting for entries in flight, so Raft is also given an entry of its own.
			_ = futures.Await(ctx, func() raft.Future { return g.Raft().Barrier(time.Millisecond) })
			w.send(leader, uint64(1000+e.At.Milliseconds())<<32)
			break
		}
	}
	<-ctx.Done()
}

// simDiesVoting ends a node's process, or its power, just before or after its next write of term or vote. Two others stand.
const simDiesVoting = "dies-voting"

// dieVoting plays simDiesVoting.
func (w *simWorld) dieVoting(ctx context.Context, e simEvent) {
	w.machines[e.Node-1].disk.atVote.Store(&diskPlan{in: 1, after: e.In%2 == 0})

	next := func(id int32) int32 { return 1 + id%int32(w.plan.Nodes) }
	w.standTwo(ctx, simEvent{Node: next(e.Node), Peer: next(next(e.Node))})
}
