package clientview

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/quorum"
	"lockstep/proxy"
)

// A node that cannot reach a majority cannot tell whether the others are down or it is cut off itself. Clients forget every broker
// that Metadata omits. Such a node therefore lists all members and the last known leaders. It must not omit itself even briefly: if
// the others are lost, a client that has forgotten this node may never learn of its recovery. Clients move on to a majority because
// the node closes their connection after each Metadata response.

// hearsMajority says whether a majority of the catalog's voters is among the known nodes.
func (pb *Publisher) hearsMajority(known map[int32]*announce.Announcement) bool {
	voters := pb.node.Catalog().Voters()
	if len(voters) == 0 { // it has not received its first configuration
		voters = pb.node.Peers()
	}
	return quorum.Includes(voters, func(id int32) bool { return id == pb.cfg.Self || known[id] != nil })
}

// contact says how well this node is connected to the cluster. catalogLeader is the one that Metadata names.
func (pb *Publisher) contact(known map[int32]*announce.Announcement, catalogLeader int32) proxy.Contact {
	switch {
	case !pb.hearsMajority(known):
		return proxy.CutOff
	case catalogLeader >= 0 && pb.node.Catalog().Leader.Get() != catalogLeader:
		return proxy.CatalogOutOfReach
	}
	return proxy.InTouch
}

// listUnreachablePeers lists the peers that a cut-off node cannot reach as alive. It returns the first of them that is not known
// to have stopped, or -1.
func (pb *Publisher) listUnreachablePeers(nodes []proxy.Node, last, known map[int32]*announce.Announcement) (mayBeUp int32) {
	mayBeUp = -1
	for i := range nodes {
		n := &nodes[i]
		if n.ID == pb.cfg.Self || known[n.ID] != nil {
			continue
		}
		n.Alive = true
		if ended := pb.monitor.Gone(n.ID) || last[n.ID] != nil && last[n.ID].Stopping; mayBeUp < 0 && !ended {
			mayBeUp = n.ID
		}
	}
	return mayBeUp
}

// formerLeader returns a group's last known leader, -1 if that node is known to have lost leadership.
func (pb *Publisher) formerLeader(g *raftnode.Group, last, known map[int32]*announce.Announcement) (int32, *announce.GroupReport) {
	leader, report := announce.AnnouncedLeader(g.ID, last)
	if leader < 0 || leader == pb.cfg.Self || known[leader] != nil || pb.monitor.Gone(leader) || outdatedTerm(g, report) {
		return -1, nil
	}
	return leader, report
}

// outdatedTerm says whether this node has seen a later term than that of a report.
func outdatedTerm(g *raftnode.Group, report *announce.GroupReport) bool {
	r := g.Raft()
	return r != nil && r.CurrentTerm() > report.Term
}

// inSync filters ids to a group's ISR: nodes whose broker is up and that the leader hears from. The leader's report lags a
// little, so a node also counts if this node hears both directly. direct has the announcements that were not relayed.
func (pb *Publisher) inSync(ids []int32, leader int32, known, direct map[int32]*announce.Announcement) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool {
		switch {
		case known[id] == nil || !known[id].Broker.Up:
			return true
		case direct[id] != nil && (leader < 0 || direct[leader] != nil):
			return false
		}
		return leader == pb.cfg.Self || leader >= 0 && !slices.Contains(known[leader].Hears, id)
	})
}

// logContact logs when this node loses or regains contact with a majority. The first contact after start is not logged.
func (pb *Publisher) logContact(old, now *proxy.View) {
	was := old.Contact == proxy.CutOff
	is := now.Contact == proxy.CutOff
	switch {
	case is && !was:
		pb.wasCutOff = true
		pb.log.Warn("this node hears no majority of the members; it sends clients to the others",
			"next", "start the other nodes, or check the network between them")
	case was && !is && pb.wasCutOff:
		pb.log.Info("this node hears a majority of the members again")
	}
}

// addGroups adds the leaders and replicas of all groups to the Metadata view that is being built.
func (pb *Publisher) addGroups(s *Published, from *topicInputs, places map[uint32]*fsm.Placement, last, known map[int32]*announce.Announcement) {
	v := s.View
	direct := pb.monitor.Announcements()
	cutOff := !pb.hearsMajority(known)
	for _, g := range pb.node.Groups() {
		leader, report := pb.groupLeader(g, places[g.ID], known)
		if report != nil && superseded(g, report) {
			leader = -1
			report = nil
		}
		s.Leaders = append(s.Leaders, leader)
		if g.ID == fsm.CatalogGroup {
			followed := leader
			v.Contact = pb.contact(known, leader)
			if v.Contact != proxy.InTouch {
				followed = -1
			}
			v.CatalogReady = pb.catalogSeen.reached(followed, report, g.Log().Applied().Get()) && g.Divergence() == nil
		}
		isr := pb.inSync(from.isr, leader, known, direct)
		if leader < 0 && cutOff {
			if leader, report = pb.formerLeader(g, last, known); leader >= 0 {
				isr = pb.inSync(raftnode.Without(from.holders(), pb.cfg.Self), leader, last, nil)
			}
		}
		replicas := from.replicas
		if p := places[g.ID]; p != nil {
			replicas = from.placedReplicas(p, report)
		}
		v.Replicas = max(v.Replicas, int32(len(replicas)))
		from.leaders = append(from.leaders, leader)
		from.groupISR = append(from.groupISR, isr)
		from.terms = append(from.terms, pb.shownTerm(g, report))
		from.groupReplicas = append(from.groupReplicas, preferredFirst(replicas, int(g.ID)))
		from.full = append(from.full, announce.RefusesRecords(g.ID, known))

		unserved, creating := pb.unservedIn(g, leader, report)
		from.unserved = append(from.unserved, unserved)
		from.creating = append(from.creating, creating)
	}
	v.Controller = from.leaders[fsm.CatalogGroup]
	if cutOff {
		peer := pb.listUnreachablePeers(v.Nodes, last, known)
		for i, n := range v.Nodes {
			v.Nodes[i].Bypassed = n.ID == pb.cfg.Self && peer >= 0 && !slices.Contains(s.Leaders, n.ID)
		}
		if v.Controller < 0 {
			v.Controller = peer // admin clients must not stay with this node
		}
	}
}
