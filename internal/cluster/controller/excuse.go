package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
)

// With a witness, the Raft logs retain entries until every broker has them, and producers block when a log is
// full. Excusing a node lets the logs be trimmed without waiting for its broker. The catalog's leader clears
// the excused flag when that broker has caught up.

const (
	// excuseAfter is how long one node must block producers before raft.excuse_at_limit excuses it. A broker that is merely
	// busy frees log space sooner.
	excuseAfter = 2 * time.Second
	// catchUpWithin is how soon an excused broker must reach the leaders' applied indexes to count as caught up. A slower
	// broker would fill the logs again.
	catchUpWithin = 3 * time.Second
)

// AddWitness adds a witness at a Raft address. It is safe for concurrent use, on any node.
func (c *Controller) AddWitness(ctx context.Context, id int32, address string) error {
	if address == "" {
		return errors.New("to add a witness, pass its address (--address HOST:PORT)")
	}
	return c.addNode(ctx, fsm.AddNode{ID: id, Raft: address, Witness: true})
}

// Excuse stops the Raft logs from waiting for a node's broker. It returns warnings. It is safe for concurrent use, on any node.
func (c *Controller) Excuse(ctx context.Context, id int32) (warnings []string, err error) {
	ctx, cancel := c.withTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return nil, fmt.Errorf("this needs a majority of the nodes: %w", err)
	}
	known := c.view.Known()
	if err := c.checkExcuse(id, known); err != nil {
		return nil, err
	}
	if err := c.proposeRequest(ctx, fsm.KindExcuseNode, fsm.ExcuseNode{ID: id}); err != nil {
		return nil, err
	}
	if announce.UnhealthyReason(known[id]) == "" {
		warnings = []string{fmt.Sprintf("node %d seems healthy: it stays excused only until its broker has caught up", id)}
	}
	return append(warnings, writtenOffWarnings(known)...), nil
}

// checkExcuse rejects the request unless another broker receives every record. Checkpoints skip quarantined partitions, so
// their records may exist only in the Raft logs. Written-off partitions (see loss.go) are exempt.
func (c *Controller) checkExcuse(id int32, known map[int32]*announce.Announcement) error {
	_, nodes := c.node.CatalogNodes()
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(nodes)), func(other int32) bool {
		n := nodes[other]
		return other == id || n.State != fsm.NodeMember || n.Witness || n.Excused
	})
	n := nodes[id]
	bad := c.unfit(c.withoutWrittenOff(others, known), known)
	if n == nil || n.Witness || n.Excused || fsm.WitnessOf(nodes) == 0 || len(others) == 0 || len(bad) < len(others) {
		return nil // safe, or the catalog will reject the request with a better reason
	}
	return fmt.Errorf("without node %d no broker would have all records: %w; %s", id, errors.Join(bad...), lossHint)
}

// excuses is the state of reviewExcuses between calls. It belongs to reconcileLoop's goroutine.
type excuses struct {
	waitedFor    int32 // the node that producers wait for, 0: none
	waitingSince time.Time
	logged       string // the last logged reason why the node cannot be excused

	applied   []uint64 // by group: the leader's applied index at appliedAt
	appliedAt time.Time
}

// reviewExcuses clears the flag of excused nodes that have caught up, and applies raft.excuse_at_limit. Only the catalog's
// leader calls it.
func (c *Controller) reviewExcuses(ctx context.Context, e *excuses) {
	_, nodes := c.node.CatalogNodes()
	for _, id := range c.node.Excused() {
		n := nodes[id]
		known := c.view.Known()
		if n == nil || !e.noteApplied(len(c.node.Groups()), known) {
			continue
		}
		if !excusedNodeCaughtUp(n, known[id], raiseToFloors(e.applied, known), fsm.WitnessOf(nodes) != 0) {
			continue
		}
		if err := c.submit(ctx, fsm.KindEndExcuse, fsm.EndExcuse{ID: id, ExcuseIndex: n.ExcuseIndex}); err != nil {
			c.log.Debug("cannot end an excuse yet", "node", id, "error", err)
			continue
		}
		c.log.Info("an excused node's broker has caught up: the raft logs keep entries for it again", "node", id)
	}
	if c.cfg.ExcuseAtLimit && fsm.WitnessOf(nodes) != 0 {
		c.excuseAtLimit(ctx, e)
	}
}

// noteApplied samples the leaders' applied indexes, at most once per catchUpWithin. It fails if a group has no leader.
func (e *excuses) noteApplied(groups int, known map[int32]*announce.Announcement) bool {
	if time.Since(e.appliedAt) < catchUpWithin {
		return true
	}
	applied := make([]uint64, groups)
	for g := range applied {
		_, leader := announce.AnnouncedLeader(uint32(g), known)
		if leader == nil {
			return false
		}
		applied[g] = leader.AppliedIndex
	}
	e.applied = applied
	e.appliedAt = time.Now()
	return true
}

// raiseToFloors raises each sampled applied index to the group's floor, the index up to which the Raft logs may have been trimmed
// since the sample. A broker that is behind the floor cannot catch up from a log, however recent the sample is.
func raiseToFloors(applied []uint64, known map[int32]*announce.Announcement) []uint64 {
	raised := slices.Clone(applied)
	for _, a := range known {
		for g := range a.Groups {
			// The floor may be at one of Raft's own entries, which no broker applies.
			if rep := &a.Groups[g]; rep.Log.Floor != nil {
				raised[g] = max(raised[g], min(rep.Log.Floor.Index, rep.AppliedIndex))
			}
		}
	}
	return raised
}

// excusedNodeCaughtUp reports whether an excused node's broker has reached the applied indexes, and has flushed the entries that its
// Raft log no longer holds. An announcement from before the node was excused does not count.
func excusedNodeCaughtUp(n *fsm.CatalogNode, a *announce.Announcement, applied []uint64, withWitness bool) bool {
	if !announce.HasBroker(a) || a.Incarnation != n.Incarnation || a.Groups[fsm.CatalogGroup].AppliedIndex < n.ExcuseIndex {
		return false
	}
	for g := range a.Groups {
		// The checkpoint is part of the floor's report, which a node that has just started may not have yet.
		checkpointUnknown := withWitness && a.Groups[g].Log.Floor == nil
		if checkpointUnknown || !a.Replica(uint32(g)).HasDurably(applied[g]) {
			return false
		}
	}
	return true
}

func (c *Controller) excuseAtLimit(ctx context.Context, e *excuses) {
	id := nodeBlockingProducers(len(c.node.Groups()), c.view.Known())
	if id != e.waitedFor {
		e.waitedFor = id
		e.waitingSince = time.Now()
		e.logged = ""
	}
	if id == 0 || time.Since(e.waitingSince) < excuseAfter {
		return
	}
	e.waitingSince = time.Now()
	if _, err := c.Excuse(ctx, id); err == nil {
		c.log.Warn("excused a node, because the raft log is at its limit: new records have only one copy until the node's broker has caught up",
			"node", id, "raft.excuse_at_limit", true, "next", "bring back that node and its broker")
	} else if why := err.Error(); why != e.logged && ctx.Err() == nil {
		e.logged = why
		c.log.Warn("cannot excuse the node that producers wait for", "node", id, "reason", why)
	}
}

// nodeBlockingProducers returns the node whose lagging broker keeps a leader's Raft log or its own spool full, 0 if there is
// none. A broker counts only if it is behind another broker: if all brokers are equally slow, excusing one gains nothing.
func nodeBlockingProducers(groups int, known map[int32]*announce.Announcement) int32 {
	for g := range groups {
		for _, id := range slices.Sorted(maps.Keys(known)) {
			if len(announce.HeldForSpool(uint32(g), id, known)) > 0 {
				return id
			}
		}

		_, leader := announce.AnnouncedLeader(uint32(g), known)
		if leader == nil || leader.Log.Floor == nil || !leader.Log.Floor.Full {
			continue
		}
		f := leader.Log.Floor
		for _, other := range f.Checkpoints {
			if a := known[f.WaitsFor]; other > f.Index && (!announce.HasBroker(a) || a.Groups[g].BrokerIndex < other) {
				return f.WaitsFor
			}
		}
	}
	return 0
}
