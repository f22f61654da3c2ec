package monitor

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/quorum"
	"lockstep/proxy"
)

// A node that cannot reach a majority cannot tell whether the others are down or it is cut off itself. Clients forget every broker
// that Metadata omits. Such a node therefore lists all members and the last known leaders. It must not omit itself even briefly: if
// the others are lost, a client that has forgotten this node may never learn of its recovery. Clients move on to a majority because
// the node closes their connection after each Metadata response.

// hearsMajority says whether a majority of the catalog's voters is among the known nodes.
func (m *Monitor) hearsMajority(known map[int32]*Announcement) bool {
	voters := m.node.Catalog().Voters()
	if len(voters) == 0 { // it has not received its first configuration
		voters = m.node.Peers()
	}
	return quorum.Includes(voters, func(id int32) bool { return id == m.cfg.Self || known[id] != nil })
}

// contact says how well this node is connected to the cluster. catalogLeader is the one that Metadata names.
func (m *Monitor) contact(known map[int32]*Announcement, catalogLeader int32) proxy.Contact {
	switch {
	case !m.hearsMajority(known):
		return proxy.CutOff
	case catalogLeader >= 0 && m.node.Catalog().Leader.Get() != catalogLeader:
		return proxy.CatalogOutOfReach
	}
	return proxy.InTouch
}

// listUnreachablePeers lists the peers that a cut-off node cannot reach as alive. It returns the first of them that is not known
// to have stopped, or -1.
func (m *Monitor) listUnreachablePeers(nodes []proxy.Node, last, known map[int32]*Announcement) (mayBeUp int32) {
	mayBeUp = -1
	for i := range nodes {
		n := &nodes[i]
		if n.ID == m.cfg.Self || known[n.ID] != nil {
			continue
		}
		n.Alive = true
		if ended := m.Gone(n.ID) || last[n.ID] != nil && last[n.ID].Stopping; mayBeUp < 0 && !ended {
			mayBeUp = n.ID
		}
	}
	return mayBeUp
}

// formerLeader returns a group's last known leader, -1 if that node is known to have lost leadership.
func (m *Monitor) formerLeader(g *raftnode.Group, last, known map[int32]*Announcement) (int32, *GroupReport) {
	leader, report := AnnouncedLeader(g.ID, last)
	if leader < 0 || leader == m.cfg.Self || known[leader] != nil || m.Gone(leader) || outdatedTerm(g, report) {
		return -1, nil
	}
	return leader, report
}

// outdatedTerm says whether this node has seen a later term than that of a report.
func outdatedTerm(g *raftnode.Group, report *GroupReport) bool {
	r := g.Raft()
	return r != nil && r.CurrentTerm() > report.Term
}

// inSync filters ids to a group's ISR: nodes whose broker is up and that the leader hears from. The leader's report lags a
// little, so a node also counts if this node hears both directly. direct has the announcements that were not relayed.
func (m *Monitor) inSync(ids []int32, leader int32, known, direct map[int32]*Announcement) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool {
		switch {
		case known[id] == nil || !known[id].Broker.Up:
			return true
		case direct[id] != nil && (leader < 0 || direct[leader] != nil):
			return false
		}
		return leader == m.cfg.Self || leader >= 0 && !slices.Contains(known[leader].Hears, id)
	})
}

// logContact logs when this node loses or regains contact with a majority. The first contact after start is not logged.
func (m *Monitor) logContact(old, now *proxy.View) {
	was, is := old.Contact == proxy.CutOff, now.Contact == proxy.CutOff
	switch {
	case is && !was:
		m.views.wasCutOff = true
		m.log.Warn("this node hears no majority of the members; it sends clients to the others",
			"next", "start the other nodes, or check the network between them")
	case was && !is && m.views.wasCutOff:
		m.log.Info("this node hears a majority of the members again")
	}
}

// Contacts returns for each node with how many others it exchanges announcements both ways.
func Contacts(known map[int32]*Announcement) map[int32]int {
	out := make(map[int32]int, len(known))
	for id, a := range known {
		for other, b := range known {
			if other != id && slices.Contains(a.Hears, other) && slices.Contains(b.Hears, id) {
				out[id]++
			}
		}
	}
	return out
}

// Unserved counts the partitions without a known leader, even if Metadata still names the last known one.
func (pub *Published) Unserved() (n int) {
	for _, t := range pub.View.Topics.All() {
		for i, p := range t.Partitions {
			if g := pub.topics.routes[t.ID][i]; p.Leader < 0 || pub.Leaders[g] < 0 {
				n++
			}
		}
	}
	return n
}

// addGroups adds the leaders and replicas of all groups to the Metadata view that is being built.
func (m *Monitor) addGroups(s *Published, from *topicInputs, places map[uint32]*fsm.Placement, last, known map[int32]*Announcement) {
	v, direct, cutOff := s.View, m.Announcements(), !m.hearsMajority(known)
	for _, g := range m.node.Groups() {
		leader, report := m.groupLeader(g, places[g.ID], known)
		if report != nil && superseded(g, report) {
			leader, report = -1, nil
		}
		s.Leaders = append(s.Leaders, leader)
		if g.ID == fsm.CatalogGroup {
			followed := leader
			if v.Contact = m.contact(known, leader); v.Contact != proxy.InTouch {
				followed = -1
			}
			v.CatalogReady = m.views.catalogSeen.reached(followed, report, g.Log().Applied().Get()) && g.Divergence() == nil
		}
		isr := m.inSync(from.isr, leader, known, direct)
		if leader < 0 && cutOff {
			if leader, report = m.formerLeader(g, last, known); leader >= 0 {
				isr = m.inSync(raftnode.Without(from.holders(), m.cfg.Self), leader, last, nil)
			}
		}
		replicas := from.replicas
		if p := places[g.ID]; p != nil {
			replicas = from.placedReplicas(p, report)
		}
		v.Replicas = max(v.Replicas, int32(len(replicas)))
		from.leaders, from.groupISR = append(from.leaders, leader), append(from.groupISR, isr)
		from.terms = append(from.terms, m.shownTerm(g, report))
		from.groupReplicas = append(from.groupReplicas, preferredFirst(replicas, int(g.ID)))
		from.full = append(from.full, disksFull(g.ID, known))

		notReady, creating := m.notReadyIn(g, leader, report)
		from.notReady = append(from.notReady, notReady...)
		from.creating = append(from.creating, creating)
	}
	v.Controller = from.leaders[fsm.CatalogGroup]
	if cutOff {
		peer := m.listUnreachablePeers(v.Nodes, last, known)
		for i, n := range v.Nodes {
			v.Nodes[i].Bypassed = n.ID == m.cfg.Self && peer >= 0 && !slices.Contains(s.Leaders, n.ID)
		}
		if v.Controller < 0 {
			v.Controller = peer // admin clients must not stay with this node
		}
	}
}

// FailsToHear reports whether a's node receives no announcements from b's node, although both have been up for long enough.
func (a *Announcement) FailsToHear(b *Announcement) bool {
	together := min(a.receivedAt.Sub(b.noted.heardSince), b.receivedAt.Sub(a.noted.heardSince))
	return len(a.Hears) > 0 && !slices.Contains(a.Hears, b.Node) && together > 2*announcementTTL && b.receivedAt.Sub(a.receivedAt) > -missedAfter
}
