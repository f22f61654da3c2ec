package safety

import (
	"fmt"
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/replicastate"
)

// OneCopy returns the reasons why acknowledged records may be on one disk only, in a Raft group that should have at least two
// brokers. It is about durability, whereas Count is about availability. A node that is only down or behind still counts here,
// because its broker or the Raft logs have the records. last has each node's newest announcement, however old.
func OneCopy(c Cluster, last map[int32]*announce.Announcement) (reasons []string) {
	blamed := make(map[int32]string)
	for group := range c.Groups {
		maps.Copy(blamed, c.oneCopyIn(uint32(group), last))
	}

	for _, id := range slices.Sorted(maps.Keys(blamed)) {
		reasons = append(reasons, blamed[id])
	}
	return reasons
}

// oneCopyIn returns the reasons by node, nil if every partition of the group has two copies.
func (c *Cluster) oneCopyIn(group uint32, last map[int32]*announce.Announcement) map[int32]string {
	reasons := make(map[int32]string)
	var lost lostCopies
	brokers := 0

	for _, n := range c.Nodes {
		if n.Witness || !c.Groups[group].isPlacedOn(n.ID) {
			continue
		}

		brokers++
		if why := c.whyNoCopy(n); why != "" {
			reasons[n.ID] = why
			lost.ofAll++
		} else if a := last[n.ID]; a != nil && a.Groups[group].Table.Damaged() > 0 {
			reasons[n.ID] = fmt.Sprintf("the broker of node %d has no complete replica of %d partitions", n.ID, incomplete(a))
			lost.add(&a.Groups[group].Table)
		}
	}

	if brokers < 2 || brokers-lost.ofAll-lost.most >= 2 {
		return nil
	}
	return reasons
}

// whyNoCopy says why none of a node's replicas counts, "" if they do.
func (c *Cluster) whyNoCopy(n Node) string {
	switch {
	case n.Excused:
		return fmt.Sprintf("node %d is excused, so the Raft logs do not wait for it; that ends when its broker has everything again", n.ID)
	case n.State != fsm.NodeMember:
		return fmt.Sprintf("node %d is %s", n.ID, n.State)
	case n.Rejected && n.Incarnation != "" && c.Announced[n.ID] == nil:
		return fmt.Sprintf("node %d is kept out of the cluster", n.ID)
	}
	return ""
}

func incomplete(a *announce.Announcement) (partitions int) {
	for i := range a.Groups {
		partitions += a.Groups[i].Table.Damaged()
	}
	return partitions
}

// lostCopies counts the copies that the partitions of a group have lost.
type lostCopies struct {
	ofAll int // the copies that every partition has lost
	each  map[fsm.TP]int
	most  int // the highest count in each
}

func (l *lostCopies) add(table *replicastate.Table) {
	if !table.Others.IsComplete() {
		l.ofAll++
		return
	}

	if l.each == nil {
		l.each = make(map[fsm.TP]int)
	}
	for tp, state := range table.Exceptions() {
		if !state.IsComplete() {
			l.each[tp]++
			l.most = max(l.most, l.each[tp])
		}
	}
}
