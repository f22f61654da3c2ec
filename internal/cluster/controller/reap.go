package controller

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/advice"
)

// If no node has received an announcement from a member for raft.reap_after, the catalog's leader removes that member, with the
// same checks as for an admin request.

const (
	// maxDowntimeStep is the most downtime that one check adds, so that a pause of this process is not blamed on peers.
	maxDowntimeStep = 4 * retryEvery
	// reapPause is the pause before a refused removal is tried again.
	reapPause = 5 * time.Second
)

// reaper measures each member's downtime since this node became the catalog's leader. It belongs to reconcileLoop.
type reaper struct {
	after              time.Duration
	lastCount          time.Time
	downtime           map[int32]time.Duration
	lastRemovalAttempt time.Time
	logged             string // the last logged reason for not removing a member

	markedNode      int32             // the node that requiredIndexes are for, 0: none
	requiredIndexes map[uint32]uint64 // by group: the applied index when that node timed out
}

func newReaper(after time.Duration) *reaper {
	return &reaper{after: after, downtime: make(map[int32]time.Duration)}
}

func (r *reaper) reset() {
	clear(r.downtime)
	r.lastCount = time.Time{}
	r.markedNode = 0
	r.logged = ""
}

// resetDowntime resets a member's downtime.
func (r *reaper) resetDowntime(id int32) {
	delete(r.downtime, id)
	if r.markedNode == id {
		r.markedNode = 0
	}
}

// count adds the time since the last call to the downtime of every member that no node can reach. It returns the member that has
// been down longest, 0 if none has reached raft.reap_after.
func (r *reaper) count(now time.Time, nodes map[int32]*fsm.CatalogNode, heard map[int32]bool) (dead int32) {
	step := min(now.Sub(r.lastCount), maxDowntimeStep)
	if r.lastCount.IsZero() {
		step = 0
	}
	r.lastCount = now
	for id := range r.downtime {
		if n := nodes[id]; n == nil || n.State != fsm.NodeMember {
			r.resetDowntime(id)
		}
	}
	for id, n := range nodes {
		if n.State != fsm.NodeMember {
			continue
		}
		if heard[id] {
			r.resetDowntime(id)
			continue
		}
		r.downtime[id] += step
		if s := r.downtime[id]; s >= r.after && (dead == 0 || s > r.downtime[dead] || s == r.downtime[dead] && id < dead) {
			dead = id
		}
	}
	return dead
}

// reachableByAnyNode returns the nodes that any node receives announcements from, so that one broken link does not count as a failure.
// A replaced node cannot appear here, because no node accepts its announcements.
func reachableByAnyNode(announced map[int32]*announce.Announcement) map[int32]bool {
	heard := make(map[int32]bool)
	for id, a := range announced {
		heard[id] = true
		for _, other := range a.Hears {
			heard[other] = true
		}
	}
	return heard
}

// reap removes a member that has been unreachable for raft.reap_after. Only the catalog's leader calls it.
func (c *Controller) reap(ctx context.Context, r *reaper) {
	if r.after <= 0 {
		return
	}
	_, nodes := c.node.CatalogNodes()
	now := time.Now()
	announced := c.view.Announcements()
	dead := r.count(now, nodes, reachableByAnyNode(announced))
	if dead == 0 || now.Sub(r.lastRemovalAttempt) < reapPause && !r.lastRemovalAttempt.IsZero() {
		return
	}
	r.lastRemovalAttempt = now
	if changes := pendingChanges(nodes); len(changes) > 0 {
		r.logWaiting(c, dead, "another membership change is in progress: "+changes[0])
		return
	}
	if why := c.whyMayHoldOnlyCopy(r, dead, nodes, announced); why != "" {
		r.logWaiting(c, dead, "it may have the only copy of some records: "+why,
			"next", "start node "+itoa(dead)+" again, or check its broker, and if losing its data is acceptable, run lockstep members remove "+itoa(dead))
		return
	}
	downtime := r.downtime[dead].Round(time.Second)
	if _, err := c.RemoveNode(ctx, dead, false); err != nil {
		if ctx.Err() == nil {
			r.logWaiting(c, dead, err.Error())
		}
		return
	}
	r.logged = ""
	again := advice.Rejoin("add " + itoa(dead) + " --address " + nodes[dead].Raft)
	if nodes[dead].Witness {
		again = "move its data_dir aside, then lockstep members add " + itoa(dead) + " --witness --address " + nodes[dead].Raft
	}
	c.log.Warn("removing a member that has been unreachable for raft.reap_after", "node", dead, "silent", downtime.String(),
		"raft.reap_after", r.after.String(), "incarnation", nodes[dead].Incarnation, "raft", nodes[dead].Raft,
		"next", "to add it again: "+again)
}

// logWaiting logs why an unreachable member cannot be removed yet, once for each reason.
func (r *reaper) logWaiting(c *Controller, dead int32, why string, more ...any) {
	if why == r.logged {
		return
	}
	r.logged = why
	c.log.Warn("cannot remove an unreachable member yet", append([]any{"node", dead,
		"silent", r.downtime[dead].Round(time.Second).String(), "raft.reap_after", r.after.String(), "reason", why}, more...)...)
}

// whyMayHoldOnlyCopy returns why the dead member's broker may have the only copy of a batch, or "". A batch that all remaining brokers
// reject is truncated, although the removed node may have acknowledged it as leader. So every remaining broker must first
// store all entries that were applied when the member timed out. A manual removal skips this check.
func (c *Controller) whyMayHoldOnlyCopy(r *reaper, dead int32, nodes map[int32]*fsm.CatalogNode, announced map[int32]*announce.Announcement) string {
	if why := c.otherCluster(dead); why != "" {
		return why
	}
	if nodes[dead].Witness {
		return "" // a witness has no broker, and never acknowledges a write
	}
	if refused := c.applier.Refusals(); len(refused) > 0 {
		return partitionIs(refused[0].Topic, refused[0].TP.Partition, replicastate.Refused, c.cfg.Self)
	}
	if why := keyConflict(announced); why != "" {
		return why
	}
	groups := c.node.Groups()
	if r.markedNode != dead {
		r.requiredIndexes = make(map[uint32]uint64)
		for _, g := range groups {
			// A leader has applied everything that was committed in earlier terms.
			_, lead := announce.AnnouncedLeader(g.ID, announced)
			if lead == nil {
				return fmt.Sprintf("no node announces that it leads Raft group %d", g.ID)
			}
			r.requiredIndexes[g.ID] = lead.AppliedIndex
		}
		r.markedNode = dead
	}
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		if n := nodes[id]; id == dead || n == nil || n.Witness || !n.BelongsInGroups() {
			continue
		}
		for _, g := range groups {
			rep := &announced[id].Groups[g.ID]
			switch {
			case rep.Role == announce.RoleAway, announced[id].Replica(g.ID).Has(r.requiredIndexes[g.ID]):
			case len(rep.Reasons) > 0:
				p := &rep.Reasons[0]
				return partitionIs(p.Topic, p.Partition, p.State, id)
			case !announce.HasBroker(announced[id]):
				return fmt.Sprintf("node %d %s", id, announce.UnhealthyReason(announced[id]))
			default:
				return fmt.Sprintf("the broker of node %d has not caught up with Raft group %d yet", id, g.ID)
			}
		}
	}
	return ""
}

// pendingChanges lists the nodes that are joining or leaving.
func pendingChanges(nodes map[int32]*fsm.CatalogNode) []string {
	var out []string
	for _, n := range nodes {
		if n.State == fsm.NodeJoining || n.State == fsm.NodeLeaving {
			out = append(out, "node "+itoa(n.ID)+" is "+string(n.State))
		}
	}
	slices.Sort(out)
	return out
}
