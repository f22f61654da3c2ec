package controller

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
)

// With a witness, the Raft logs retain entries until every broker has them, and producers wait when a log is
// full. Excusing a node ends that wait for its broker. The catalog's leader ends the excuse when that broker
// has everything again.

const (
	// excuseAfter is how long producers must have waited for one node before raft.excuse_at_limit
	// excuses it. A broker that is only busy makes room sooner.
	excuseAfter = 2 * time.Second
	// catchUpWithin is how soon a broker must reach what the leaders had applied. One that needs
	// longer would fill the logs again.
	catchUpWithin = 3 * time.Second
)

// AddWitness lets a node without a broker in at a Raft address. Any goroutine, on any node.
func (c *Controller) AddWitness(ctx context.Context, id int32, address string) error {
	if address == "" {
		return errors.New("to add a witness, pass its address (--address HOST:PORT)")
	}
	return c.addNode(ctx, fsm.AddNode{ID: id, Raft: address, Witness: true})
}

// Excuse lets the Raft logs go on without a node's broker. It returns warnings for the operator. Any
// goroutine, on any node.
func (c *Controller) Excuse(ctx context.Context, id int32) (warnings []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	if err := c.requests.CatalogCurrent(ctx); err != nil {
		return nil, fmt.Errorf("the catalog has no leader that can be reached: %w", err)
	}
	if err := c.checkLevel(fsm.WitnessLevel, "a witness"); err != nil {
		return nil, err
	}
	known := c.view.Known()
	if err := c.checkExcuse(id, known); err != nil {
		return nil, err
	}
	if err := c.proposeRequest(ctx, fsm.KindExcuseNode, fsm.ExcuseNode{ID: id}); err != nil {
		return nil, err
	}
	if monitor.UnhealthyReason(known[id]) == "" {
		warnings = []string{fmt.Sprintf("node %d seems healthy: the excuse ends as soon as its broker has everything", id)}
	}
	return append(warnings, writtenOffWarnings(known)...), nil
}

// checkExcuse refuses an excuse unless another broker gets every record. A quarantined partition holds no
// checkpoint back, so its records may be in the logs alone. That matters unless it is written off.
func (c *Controller) checkExcuse(id int32, known map[int32]*monitor.Announcement) error {
	_, nodes := c.node.CatalogNodes()
	others := slices.DeleteFunc(slices.Sorted(maps.Keys(nodes)), func(other int32) bool {
		n := nodes[other]
		return other == id || n.State != fsm.NodeMember || n.Witness || n.Excused
	})
	n, bad := nodes[id], unhealthy(c.needing(others, known), known)
	if n == nil || n.Witness || n.Excused || fsm.WitnessOf(nodes) == 0 || len(others) == 0 || len(bad) < len(others) {
		return nil // or the catalog rejects the request with the right reason
	}
	return fmt.Errorf("without node %d no broker would have all records: %w; %s", id, errors.Join(bad...), lossHint)
}

// excuses is what the catalog's leader remembers between two reviews. It belongs to reconcileLoop's goroutine.
type excuses struct {
	waitedFor    int32 // the node that producers wait for, 0: none
	waitingSince time.Time
	logged       string // why it cannot be excused

	applied   []uint64 // by group: what its leader had applied at appliedAt
	appliedAt time.Time
}

// reviewExcuses ends the excuses that are over, and excuses a node as raft.excuse_at_limit says. Only the
// catalog's leader calls it.
func (c *Controller) reviewExcuses(ctx context.Context, e *excuses) {
	_, nodes := c.node.CatalogNodes()
	for _, id := range c.node.Excused() {
		n, known := nodes[id], c.view.Known()
		if n == nil || !e.noteApplied(len(c.node.Groups()), known) || !hasEverything(n, known[id], e.applied) {
			continue
		}
		if err := c.submit(ctx, fsm.KindEndExcuse, fsm.EndExcuse{ID: id, ExcuseIndex: n.ExcuseIndex}); err != nil {
			c.log.Debug("cannot end an excuse yet", "node", id, "error", err)
			continue
		}
		c.log.Info("an excused node's broker has everything again: the raft logs wait for it", "node", id)
	}
	if c.cfg.ExcuseAtLimit && fsm.WitnessOf(nodes) != 0 {
		c.excuseAtLimit(ctx, e)
	}
}

// noteApplied notes what the leaders have applied, unless it did so a moment ago. It returns false if
// that is not known.
func (e *excuses) noteApplied(groups int, known map[int32]*monitor.Announcement) bool {
	if time.Since(e.appliedAt) < catchUpWithin {
		return true
	}
	applied := make([]uint64, groups)
	for g := range applied {
		_, leader := monitor.AnnouncedLeader(uint32(g), known)
		if leader == nil {
			return false
		}
		applied[g] = leader.AppliedIndex
	}
	e.applied, e.appliedAt = applied, time.Now()
	return true
}

// hasEverything says whether an excused node's broker has what was applied, and has on disk what its
// log no longer holds. An announcement from before the excuse does not count.
func hasEverything(n *fsm.CatalogNode, a *monitor.Announcement, applied []uint64) bool {
	if !monitor.HasBroker(a) || a.Incarnation != n.Incarnation || a.Groups[fsm.CatalogGroup].AppliedIndex < n.ExcuseIndex {
		return false
	}
	for g := range a.Groups {
		if !a.Replica(uint32(g)).HasDurably(applied[g]) {
			return false
		}
	}
	return true
}

func (c *Controller) excuseAtLimit(ctx context.Context, e *excuses) {
	id := holdsProducers(len(c.node.Groups()), c.view.Known())
	if id != e.waitedFor {
		e.waitedFor, e.waitingSince, e.logged = id, time.Now(), ""
	}
	if id == 0 || time.Since(e.waitingSince) < excuseAfter {
		return
	}
	e.waitingSince = time.Now()
	if _, err := c.Excuse(ctx, id); err == nil {
		c.log.Warn("excused a node, because the raft log is at its limit: new records have one copy until that node's broker has everything again",
			"node", id, "raft.excuse_at_limit", true, "next", "bring back that node and its broker")
	} else if why := err.Error(); why != e.logged && ctx.Err() == nil {
		e.logged = why
		c.log.Warn("cannot excuse the node that producers wait for", "node", id, "reason", why)
	}
}

// holdsProducers returns a node for whose broker a leader's log is full, 0 if there is none. It must
// be behind another broker. If all are equally slow, an excuse would gain nothing.
func holdsProducers(groups int, known map[int32]*monitor.Announcement) int32 {
	for g := range groups {
		_, leader := monitor.AnnouncedLeader(uint32(g), known)
		if leader == nil || leader.Log.Floor == nil || !leader.Log.Floor.Full {
			continue
		}
		f := leader.Log.Floor
		for _, other := range f.Checkpoints {
			if a := known[f.WaitsFor]; other > f.Index && (!monitor.HasBroker(a) || a.Groups[g].BrokerIndex < other) {
				return f.WaitsFor
			}
		}
	}
	return 0
}
