package safety

import (
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/monitor"
	"lockstep/internal/replica/apply"
)

// replica is one node's replica of one Raft group.
type replica struct {
	Node
	group *Group

	announced    *monitor.Announcement // nil if the node is down, or is not the member with its id
	report       *monitor.GroupReport  // a part of announced
	notFollowing bool                  // the group has a leader, which the node does not follow

	missesAll bool
	missing   map[fsm.TP]bool
	// missingKeys are the compacted partitions in which another broker has a key's latest record, and this broker does not. They are
	// still served. The record may have been deleted correctly, so the node stays ready.
	missingKeys map[fsm.TP]bool
}

func newReplica(c *Cluster, group uint32, n Node, leader *monitor.GroupReport) *replica {
	v := &replica{Node: n, group: &c.Groups[group]}
	a := c.Announced[n.ID]
	if a == nil || n.Incarnation != "" && a.Incarnation != n.Incarnation {
		return v
	}

	v.announced, v.report = a, &a.Groups[group]
	v.notFollowing = leader != nil && v.report.Role != "leader" && v.report.Role != "follower"
	if c.Current && len(v.group.Partitions) == 0 && len(v.report.Offline) == 0 {
		return v
	}

	m := v.report.MissingPartitions()
	v.missesAll = m.All || v.notFollowing
	v.missing = make(map[fsm.TP]bool)
	for topic, numbers := range m.Partitions {
		for _, number := range numbers {
			v.missing[fsm.TP{Topic: topic, Partition: number}] = true
		}
	}

	if c.Current && len(v.missing) > 0 {
		v.missing = v.missingOfKnownTopics()
	}

	v.missingKeys = partitionsMissingKeys(c, v.group, n.ID)

	// The report predates an adoption or a restore. It is not known which one, so all adopted partitions count as missing.
	if !n.Witness && v.report.Adopted < len(v.group.Adopted) {
		for _, tp := range v.group.Adopted {
			v.missing[tp] = true
		}
	}
	return v
}

// missingOfKnownTopics leaves out the partitions that are only being created or deleted. They have no record to lose, and any
// client that may create topics could otherwise keep the cluster from being healthy.
func (r *replica) missingOfKnownTopics() map[fsm.TP]bool {
	kept := make(map[fsm.TP]bool)
	keep := func(tp fsm.TP) {
		if r.missing[tp] {
			kept[tp] = true
		}
	}

	for _, p := range r.group.Partitions {
		keep(p.TP)
	}
	for _, p := range r.report.Offline {
		if state := apply.State(p.State); state != apply.StateOpening && state != apply.StateClosed {
			keep(fsm.TP{Topic: p.TopicID, Partition: p.Partition})
		}
	}
	return kept
}

// partitionsMissingKeys returns the partitions in which a node's broker is missing a key's latest record, as reported by that node
// or a peer.
func partitionsMissingKeys(c *Cluster, g *Group, id int32) map[fsm.TP]bool {
	affected := make(map[fsm.TP]bool)
	for reporter, a := range c.Announced {
		if a.Recovery == nil || len(a.Recovery.Scrub.KeyConflicts) == 0 {
			continue
		}

		scrub := &a.Recovery.Scrub
		for _, p := range g.Partitions {
			if reporter == id && scrub.MissesKeys(p.TP) || scrub.PeerMissesKeys(id, p.TP) {
				affected[p.TP] = true
			}
		}
	}
	return affected
}

// votes reports whether the node counts towards a majority. A witness that is behind would hold up every commit.
func (r *replica) votes() bool {
	return monitor.CanVote(r.announced) && !r.notFollowing && !(r.Witness && r.missesAll)
}

func (r *replica) hasBroker() bool { return monitor.HasBroker(r.announced) }
func (r *replica) running() bool   { return r.hasBroker() || r.Witness && monitor.CanVote(r.announced) }
func (r *replica) misses() bool    { return r.missesAll || len(r.missing) > 0 }

// counts reports whether the node's replicas can count as complete. Those of an excused node cannot, because its broker may lose
// records that the Raft logs no longer have.
func (r *replica) counts() bool       { return r.hasBroker() && !r.Excused && !r.missesAll }
func (r *replica) has(tp fsm.TP) bool { return r.counts() && !r.missing[tp] && !r.missingKeys[tp] }
func (r *replica) hasAll() bool       { return r.counts() && len(r.missing)+len(r.missingKeys) == 0 }

// canLead reports whether the node could serve the whole group.
func (r *replica) canLead() bool { return r.votes() && r.hasAll() && monitor.Serves(r.announced) }

func (r *replica) onlyUnrecoverable() bool {
	n := r.report.WrittenOff
	for _, p := range r.report.Offline {
		if apply.State(p.State) == apply.StateRefused {
			n++
		}
	}

	if r.report.OfflineCapped() { // only the listed partitions can be told apart
		return n > 0 && len(r.report.Offline) <= n
	}
	return !r.missesAll && len(r.missing) <= n
}

// describe summarizes the incomplete replicas of one node.
func describe(incompleteReplicas []*replica) string {
	if len(incompleteReplicas) == 0 {
		return ""
	}

	partitions := 0
	for _, v := range incompleteReplicas {
		if v.missesAll {
			partitions += len(v.group.Partitions)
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
	for _, p := range r.report.Offline {
		if r.missesAll || r.missing[fsm.TP{Topic: p.TopicID, Partition: p.Partition}] {
			return fmt.Sprintf("partition %s/%d is %s", p.Topic, p.Partition, p.State)
		}
	}

	if len(r.missing) > 0 {
		tp := slices.MinFunc(slices.Collect(maps.Keys(r.missing)), fsm.TP.Compare)
		if i := slices.IndexFunc(r.group.Partitions, func(p Partition) bool { return p.TP == tp }); i >= 0 {
			return fmt.Sprintf("partition %s/%d is behind", r.group.Partitions[i].Topic, tp.Partition)
		}
	}
	return fmt.Sprintf("it has not caught up with Raft group %d", r.report.Group)
}
