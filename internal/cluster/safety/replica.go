package safety

import (
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/replicastate"
)

// replica is one node's replica of one Raft group.
type replica struct {
	Node
	group *Group

	announced    *announce.Announcement // nil if the node is down, or is not the member with its id
	report       *announce.GroupReport  // a part of announced
	notFollowing bool                   // the group has a leader, which the node does not follow

	missesAll bool
	missing   map[fsm.TP]bool
	// missingKeys are the compacted partitions in which another broker has a key's latest record, and this broker does not. They are
	// still served. The record may have been deleted correctly, so the node stays ready.
	missingKeys map[fsm.TP]bool
}

func newReplica(c *Cluster, group uint32, n Node, leader *announce.GroupReport) *replica {
	v := &replica{Node: n, group: &c.Groups[group]}
	a := c.Announced[n.ID]
	if a == nil || n.Incarnation != "" && a.Incarnation != n.Incarnation {
		return v
	}

	v.announced = a
	v.report = &a.Groups[group]
	v.notFollowing = leader != nil && v.report.Role != "leader" && v.report.Role != "follower"
	table := &v.report.Table
	if c.Current && v.group.All == 0 && len(table.Listed) == 0 {
		return v
	}

	v.missesAll = !table.Others.IsComplete() || v.notFollowing
	v.missing = make(map[fsm.TP]bool)
	for tp, state := range table.Exceptions() {
		if !state.IsComplete() && (!c.Current || v.group.concerns(tp, state)) {
			v.missing[tp] = true
		}
	}
	v.missingKeys = partitionsMissingKeys(c, v.group, n.ID)

	// The report predates an adoption or a restore. It is not known which one, so all adopted partitions count as missing.
	if !n.Witness && v.report.Adopted < v.group.Adopted {
		for _, p := range v.group.Catalog.List() {
			if p.Adopted {
				v.missing[p.TP] = true
			}
		}
	}
	return v
}

// concerns is false for an incomplete replica of a partition that is only being created or deleted. It has no record to lose, and any
// client that may create topics could otherwise keep the cluster from being healthy.
func (g *Group) concerns(tp fsm.TP, state replicastate.State) bool {
	switch state {
	case replicastate.Unknown, replicastate.Behind, replicastate.Opening, replicastate.StuckOpening, replicastate.Closed:
		_, found := g.Catalog.Find(tp)
		return found
	}
	return true
}

// partitionsMissingKeys returns the partitions in which a node's broker is missing a key's latest record, as reported by that node
// or a peer.
func partitionsMissingKeys(c *Cluster, g *Group, id int32) map[fsm.TP]bool {
	affected := make(map[fsm.TP]bool)
	for _, a := range c.Announced {
		partitions, maybeAll := a.KeysMissingOn(id)
		for tp := range partitions.All() {
			if _, found := g.Catalog.Find(tp); found {
				affected[tp] = true
			}
		}
		if maybeAll {
			for _, p := range g.Catalog.List() {
				affected[p.TP] = true
			}
		}
	}
	return affected
}

// votes reports whether the node counts towards a majority. A witness that is behind would hold up every commit.
func (r *replica) votes() bool {
	return announce.CanVote(r.announced) && !r.notFollowing && !(r.Witness && r.missesAll)
}

func (r *replica) hasBroker() bool { return announce.HasBroker(r.announced) }
func (r *replica) running() bool   { return r.hasBroker() || r.Witness && announce.CanVote(r.announced) }
func (r *replica) misses() bool    { return r.missesAll || len(r.missing) > 0 }

// counts reports whether the node's replicas can count as complete. Those of an excused node cannot, because its broker may lose
// records that the Raft logs no longer have.
func (r *replica) counts() bool       { return r.hasBroker() && !r.Excused && !r.missesAll }
func (r *replica) has(tp fsm.TP) bool { return r.counts() && !r.missing[tp] && !r.missingKeys[tp] }
func (r *replica) hasAll() bool       { return r.counts() && len(r.missing)+len(r.missingKeys) == 0 }

// canLead reports whether the node could serve the whole group.
func (r *replica) canLead() bool { return r.votes() && r.hasAll() && announce.Serves(r.announced) }

func (r *replica) onlyUnrecoverable() bool {
	for tp := range r.missing {
		if !r.report.Table.IsBeyondWaiting(tp) {
			return false
		}
	}
	return !r.missesAll
}

// describe summarizes the incomplete replicas of one node.
func describe(incompleteReplicas []*replica) string {
	if len(incompleteReplicas) == 0 {
		return ""
	}

	partitions := 0
	for _, v := range incompleteReplicas {
		if v.missesAll {
			partitions += v.group.All
		} else {
			partitions += len(v.missing)
		}
	}

	first := incompleteReplicas[0]
	if first.Witness || partitions == 0 {
		return fmt.Sprintf("has not caught up with Raft group %d", first.report.Group)
	}
	return fmt.Sprintf("has no complete replica of %d partitions: %s", partitions, first.example())
}

// example names one partition or group that is incomplete on the replica.
func (r *replica) example() string {
	for _, p := range r.report.Reasons {
		if r.missesAll || r.missing[p.TP()] {
			return fmt.Sprintf("partition %s/%d is %s", p.Topic, p.Partition, p.State)
		}
	}
	if len(r.missing) > 0 && !r.missesAll {
		tp := slices.MinFunc(slices.Collect(maps.Keys(r.missing)), fsm.TP.Compare)
		if p, found := r.group.Catalog.Find(tp); found {
			return fmt.Sprintf("partition %s/%d is behind", p.Topic, tp.Partition)
		}
	}
	return fmt.Sprintf("it has not caught up with Raft group %d", r.report.Group)
}
