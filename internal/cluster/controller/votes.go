package controller

import (
	"fmt"
	"maps"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/cluster/fitness"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/quorum"
)

// reconciledIndexes holds, for each Raft group that this node leads, the catalog index that its configuration matches.
type reconciledIndexes struct {
	mu sync.Mutex
	at map[uint32]uint64 // by group
	// marks has the index that each learner must reach to be promoted: the applied index when it was first considered.
	marks map[learner]uint64
}

// learner is one incarnation of a node in one group.
type learner struct {
	group       uint32
	incarnation string
}

// hasCaughtUp reports whether a learner may be promoted to voter. The first call records the leader's applied index as the
// learner's target. The target is kept after it is reached. If it moved, two learners under load would rarely be ready at the
// same moment.
func (ri *reconciledIndexes) hasCaughtUp(group uint32, incarnation string, r fitness.Replica, l fitness.Leader) bool {
	ri.mu.Lock()
	defer ri.mu.Unlock()
	key := learner{group, incarnation}
	if _, ok := ri.marks[key]; !ok {
		ri.marks[key] = l.Applied
	}
	return r.MayVote(ri.marks[key], l.RequiredIndex(r))
}

// resetTargets discards the target indexes of a group's learners. It is called after every configuration change.
func (ri *reconciledIndexes) resetTargets(group uint32) {
	ri.mu.Lock()
	defer ri.mu.Unlock()
	maps.DeleteFunc(ri.marks, func(key learner, _ uint64) bool { return key.group == group })
}

// reset clears a group's state when this node does not lead it.
func (ri *reconciledIndexes) reset(group uint32) {
	ri.set(group, 0)
	ri.resetTargets(group)
}

func (ri *reconciledIndexes) get(group uint32) uint64 {
	ri.mu.Lock()
	defer ri.mu.Unlock()
	return ri.at[group]
}

func (ri *reconciledIndexes) set(group uint32, index uint64) {
	ri.mu.Lock()
	defer ri.mu.Unlock()
	ri.at[group] = index
}

// checkRemove refuses a removal that would leave the group without a reachable majority. The leader does not remove itself: it
// first transfers its leadership (see transferTarget).
func (m *memberReconciler) checkRemove(g *raftnode.Group, servers []raftnode.Server, gone raftnode.Server) error {
	if gone.Node == m.cfg.Self {
		return fmt.Errorf("node %d leads the Raft group, and must transfer its leadership first", m.cfg.Self)
	}
	announced := m.view.Announcements()
	if err := m.checkCatalogLast(g, gone.Node, announced); err != nil {
		return err
	}
	if !gone.Voter {
		return nil
	}
	voters := 0
	here := 0
	for _, s := range servers {
		if !s.Voter || s.ID == gone.ID {
			continue
		}
		voters++
		if s.Node == m.cfg.Self || announced[s.Node].Replica(g.ID).Follows() {
			here++
		}
	}
	if here < quorum.Majority(voters) {
		return fmt.Errorf("remove node %d: of the %d remaining voters only %d are up", gone.Node, voters, here)
	}

	// Another broker may have lost its disk since the removal was accepted.
	if last := m.countReplicas(announced).LastReplica(g.ID, gone.Node); last != "" {
		return fmt.Errorf("remove node %d: it has the only complete replica of %s", gone.Node, last)
	}
	return nil
}

// checkCatalogLast keeps a leaving node in the catalog's group until all other groups have removed it. Without the catalog the
// node would not learn that it has to transfer the groups that it leads.
func (m *memberReconciler) checkCatalogLast(g *raftnode.Group, id int32, announced map[int32]*announce.Announcement) error {
	if _, nodes := m.node.CatalogNodes(); g.ID != fsm.CatalogGroup || nodes[id] == nil || nodes[id].State != fsm.NodeLeaving {
		return nil
	}
	for _, other := range m.node.Groups() {
		if other.ID == fsm.CatalogGroup {
			continue
		}
		_, report := announce.AnnouncedLeader(other.ID, announced)
		if report == nil {
			return fmt.Errorf("remove node %d: no node announces that it leads Raft group %d, which may still have it", id, other.ID)
		}
		if _, in := report.Servers[id]; in {
			return fmt.Errorf("remove node %d: Raft group %d still has it", id, other.ID)
		}
	}
	return nil
}

// checkPromotion blocks a learner's promotion until its broker has all committed records and no partition is catching up, because
// durability relies on a majority of replicas. A witness has no broker, so its Raft log is checked instead.
func (m *memberReconciler) checkPromotion(g *raftnode.Group, n *fsm.CatalogNode) error {
	id := n.ID
	announced := m.view.Announcements()
	a := announced[id]
	if err := checkHealthyVoter(n, a); err != nil {
		return err
	}
	switch r := a.Replica(g.ID); {
	case r.Incomplete > 0 || r.Offline > 0:
		return fmt.Errorf("let node %d vote: its broker has not caught up yet: partitions are being opened, compared or copied", id)
	case m.reconciled.hasCaughtUp(g.ID, n.Incarnation, r, announced[m.cfg.Self].AsLeader(g)):
		return nil
	case n.Witness:
		return fmt.Errorf("let node %d vote: its Raft log has not caught up yet", id)
	}
	return fmt.Errorf("let node %d vote: its broker has not caught up yet", id)
}

// checkHealthyVoter fails unless a node and its broker are up. Announcements from the node's previous incarnation do not count.
func checkHealthyVoter(n *fsm.CatalogNode, a *announce.Announcement) error {
	if !announce.CanVote(a) || !n.Witness && !announce.HasBroker(a) || a.Incarnation != n.Incarnation {
		return fmt.Errorf("let node %d vote: the node or its broker is not healthy", n.ID)
	}
	return nil
}
