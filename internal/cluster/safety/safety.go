// Package safety counts complete replicas, which correspond to Kafka's ISR. Count reports how many failures the cluster tolerates,
// and which partitions are under-replicated. Status, the metrics, strict readiness and the checks before a node is stopped or
// removed all use it, so they cannot disagree.
//
// A replica is complete if its node and broker are up, the node has compared the broker's log with the committed one, and the
// broker has everything that was committed more than fitness.MaxCompleteLag ago. A replica whose state is unknown is not complete.
// One leader serves all partitions of a Raft group, so only brokers that have the whole group add to the tolerance.
package safety

import (
	"slices"

	"lockstep/fsm"
)

// maxListed bounds Report.Partitions.
const maxListed = 100

// Report is the result of Count. The exported fields are a part of lockstep status.
type Report struct {
	// Tolerates is how many more nodes may fail, whichever they are, while every Raft group keeps its majority and a broker that can
	// serve all of its partitions. It is negative if a group has already lost its majority.
	Tolerates   int  `json:"tolerates"`
	AnyMajority bool `json:"any_majority"`     // true if at least one Raft group has its majority
	Total       int  `json:"total_partitions"` // the number of partitions
	// Current is true if the asked node's metadata is up to date. Otherwise there may be more partitions than it counts.
	Current bool `json:"current"`
	// Fewest is the number of complete replicas of the partition that has the fewest, 0 without partitions.
	Fewest int `json:"fewest_complete_replicas"`
	// UnderReplicated is the number of partitions that are not complete on the broker of every voter of their Raft group.
	UnderReplicated int `json:"under_replicated_partitions"`
	// Partitions are up to 100 under-replicated partitions, those with the fewest complete replicas first.
	Partitions []UnderReplicated `json:"partitions,omitempty"`
	// Needed is the nodes that must not stop now, by id, each with what the cluster would lose or why the node might not come back.
	Needed map[int32]string `json:"needed,omitempty"`

	groups []countedGroup
}

// UnderReplicated is a partition with the nodes that have, and that should have, a complete replica of it.
type UnderReplicated struct {
	Topic      string  `json:"topic"`      // the topic's name
	Partition  int32   `json:"partition"`  // the partition's number
	Complete   []int32 `json:"complete"`   // the nodes that have a complete replica
	Incomplete []int32 `json:"incomplete"` // the nodes that should have one, but do not
}

// Count counts the complete replicas of a cluster, and the failures that it tolerates. It is pure.
func Count(c Cluster) *Report {
	r := &Report{Current: c.Current, Needed: make(map[int32]string)}
	for i := range c.Groups {
		g := countGroup(&c, uint32(i))
		r.groups = append(r.groups, g)

		if tolerates := g.tolerates(); g.id == fsm.CatalogGroup || tolerates < r.Tolerates {
			r.Tolerates = tolerates
		}
		r.AnyMajority = r.AnyMajority || g.spareVotes() >= 0
		r.Total += g.All
		r.Partitions = append(r.Partitions, g.underReplicated()...)

		for _, v := range g.voters {
			if why := g.needs(v); why != "" && r.Needed[v.ID] == "" {
				r.Needed[v.ID] = why
			}
		}
	}

	r.blockRestarts(&c)
	r.UnderReplicated = len(r.Partitions)
	slices.SortFunc(r.Partitions, worstFirst)
	r.Partitions = r.Partitions[:min(len(r.Partitions), maxListed)]
	r.Fewest = r.fewestComplete()
	return r
}

// fewestComplete returns the lowest number of complete replicas of any partition. It includes fully replicated partitions, because
// their group may be placed on fewer brokers.
func (r *Report) fewestComplete() int {
	var counts []int
	for _, g := range r.groups {
		if g.All > 0 {
			counts = append(counts, g.count(func(v *replica) bool { return !v.Witness }))
		}
	}
	if len(r.Partitions) > 0 {
		counts = append(counts, len(r.Partitions[0].Complete))
	}

	if len(counts) == 0 {
		return 0
	}
	return slices.Min(counts)
}

// IncompleteReason describes the incomplete replicas of a running node, such as "has no complete replica of 3 partitions". It
// returns "" if all are complete, or if the node or its broker is down.
func (r *Report) IncompleteReason(id int32) string {
	return r.incompleteReason(id, func(*replica) bool { return false })
}

// RecoverableIncompleteReason is like IncompleteReason, but ignores the partitions that will never recover by waiting: those whose
// loss is accepted, and those in which the broker refuses a batch. Removing a node may be the only way to serve them again.
func (r *Report) RecoverableIncompleteReason(id int32) string {
	return r.incompleteReason(id, (*replica).onlyUnrecoverable)
}

func (r *Report) incompleteReason(id int32, exempt func(*replica) bool) string {
	var incompleteReplicas []*replica
	for _, g := range r.groups {
		if v := g.replicas[id]; v != nil && v.running() && v.misses() && !exempt(v) {
			incompleteReplicas = append(incompleteReplicas, v)
		}
	}
	return describe(incompleteReplicas)
}

// LastReplica names a partition of a group whose only complete replica is on a node. It is empty if there is none.
func (r *Report) LastReplica(group uint32, id int32) string {
	for _, p := range r.groups[group].underReplicated() {
		if slices.Equal(p.Complete, []int32{id}) {
			return p.Name()
		}
	}
	return ""
}
