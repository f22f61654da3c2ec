package safety

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/quorum"
)

// countedGroup is a Raft group with each node's replica of it.
type countedGroup struct {
	*Group
	id       uint32
	replicas map[int32]*replica // of the voters, and of the nodes that are to become voters
	voters   []*replica         // by ascending id
}

func countGroup(c *Cluster, id uint32) countedGroup {
	g := countedGroup{Group: &c.Groups[id], id: id, replicas: make(map[int32]*replica)}
	_, leader := announce.AnnouncedLeader(id, c.Announced)

	for _, n := range c.Nodes {
		voter := g.hasVoter(n, leader)
		if !voter && !g.isPlacedOn(n.ID) {
			continue
		}

		g.replicas[n.ID] = newReplica(c, id, n, leader)
		if voter {
			g.voters = append(g.voters, g.replicas[n.ID])
		}
	}
	return g
}

// hasVoter reports whether a node is a voter, according to the leader's announcement. Without a leader it uses the catalog.
func (g *Group) hasVoter(n Node, leader *announce.GroupReport) bool {
	switch {
	case leader != nil && len(leader.Servers) > 0:
		return leader.Servers[n.ID]
	case len(g.Placed) > 0:
		return g.isPlacedOn(n.ID)
	}
	return n.State != fsm.NodeJoining && n.State != fsm.NodeAwaited
}

func (g *countedGroup) count(is func(*replica) bool) (n int) {
	for _, v := range g.voters {
		if is(v) {
			n++
		}
	}
	return n
}

// spareVotes returns how many more voters are up than a majority needs.
func (g *countedGroup) spareVotes() int {
	return g.count((*replica).votes) - g.majority()
}

func (g *countedGroup) majority() int { return quorum.Majority(len(g.voters)) }

// tolerates returns how many more failures the group survives. Only brokers that have the whole group count, because one leader
// serves all of its partitions. For example, two brokers that are each missing a different partition cannot replace the third.
func (g *countedGroup) tolerates() int {
	return min(g.spareVotes(), g.spareLinks(), max(g.count((*replica).canLead)-1, 0))
}

// needs returns what the group would lose if a voter stopped, or "" if it would lose nothing. A group with two voters never has a
// spare vote, so only its replicas are checked. Otherwise its nodes could never be restarted.
func (g *countedGroup) needs(v *replica) string {
	others := g.count(func(o *replica) bool { return o != v && o.canLead() })
	switch {
	case others == 0 && v.hasBroker():
		return fmt.Sprintf("no other node has complete replicas of all partitions of Raft group %d, and can serve them", g.id)
	case g.spareVotes() == 0 && v.votes() && len(g.voters) > 2:
		return fmt.Sprintf("Raft group %d has no majority without it", g.id)
	case g.splitWithout(v, g.majority()):
		return fmt.Sprintf("the other voters of Raft group %d do not reach each other", g.id)
	}
	return ""
}

func (g *countedGroup) underReplicated() (all []UnderReplicated) {
	for _, p := range g.suspects() {
		u := UnderReplicated{Topic: p.Topic, Partition: p.TP.Partition, Complete: []int32{}}
		for _, v := range g.voters {
			if v.has(p.TP) {
				u.Complete = append(u.Complete, v.ID)
			} else if !v.Witness {
				u.Incomplete = append(u.Incomplete, v.ID)
			}
		}
		if len(u.Incomplete) > 0 {
			all = append(all, u)
		}
	}
	return all
}

// suspects returns the partitions that some voter's broker may lack.
func (g *countedGroup) suspects() (all []Partition) {
	lacked := make(map[fsm.TP]bool)
	for _, v := range g.voters {
		if v.Witness {
			continue
		}
		if !v.counts() {
			return g.Catalog.List()
		}
		maps.Copy(lacked, v.missing)
		maps.Copy(lacked, v.missingKeys)
	}

	for _, tp := range slices.SortedFunc(maps.Keys(lacked), fsm.TP.Compare) {
		if p, found := g.Catalog.Find(tp); found {
			all = append(all, p)
		}
	}
	return all
}

// Name returns "topic/partition".
func (u UnderReplicated) Name() string { return fmt.Sprintf("%s/%d", u.Topic, u.Partition) }

func worstFirst(a, b UnderReplicated) int {
	return cmp.Or(cmp.Compare(len(a.Complete), len(b.Complete)), cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}
