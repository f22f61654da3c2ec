package monitor

import (
	"errors"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"lockstep/fsm"
	"lockstep/internal/raft/raftnode"
	"lockstep/proxy"
)

// Published is one view, with what the node needs to route requests.
type Published struct {
	View    *proxy.View
	topics  *publishedTopics
	Leaders []int32   // by group: the leader that clients can trust, -1 if none
	expires time.Time // when the first announcement that it was built from expires
	heard   int       // number of unexpired announcements; a change must wake the view's waiters

	// AwaitsLevel is set if the local catalog is current, but below fsm.MinServingLevel.
	AwaitsLevel bool

	unconfirmed func() *proxy.View // withoutOwnLeaders of View, built at the first call
}

// same reports whether the new view changes nothing for its readers.
func (pub *Published) same(old *Published) bool {
	if old == nil || pub.heard != old.heard || pub.topics != old.topics || !slices.Equal(pub.Leaders, old.Leaders) {
		return false
	}
	a, b := *pub.View, *old.View
	a.Topics, b.Topics = proxy.Topics{}, proxy.Topics{} // compared above, and too many to compare here
	return reflect.DeepEqual(a, b)
}

// View implements proxy.Cluster. After this process was suspended the view shows no partition
// as led by this node until a majority has confirmed its leaderships.
func (m *Monitor) View() *proxy.View {
	s := m.views.published.Get()
	if !m.suspension.leadershipConfirmed() {
		return s.unconfirmed()
	}
	return s.View
}

// Changed implements proxy.Cluster.
func (m *Monitor) Changed() (*proxy.View, <-chan struct{}) {
	s, changed := m.views.published.Changed()
	return s.View, changed
}

// buildView builds a view from the catalog and the announcements. Only New calls it, and then
// the goroutine of publishLoop.
func (m *Monitor) buildView() *Published {
	last := m.store.lastKnown()
	announced, expires := unexpired(last)
	s := &Published{expires: expires, heard: len(m.Announcements())}
	v := &proxy.View{ClusterID: m.cfg.ClusterID, Self: m.cfg.Self, MetadataVersion: metadataVersion(last)}
	s.View, s.unconfirmed = v, sync.OnceValue(func() *proxy.View { return withoutOwnLeaders(v) })
	from := topicInputs{held: heldForSpools(announced)}
	var nodes []*fsm.CatalogNode
	var places map[uint32]*fsm.Placement
	var level int
	m.node.Catalog().Read(func(g *fsm.Group) {
		if replacements := m.node.Catalog().StateReplacements(); replacements != m.views.replacements {
			m.views.lastTopics, m.views.replacements = nil, replacements // the same version may have other topics now
		}
		if m.views.lastTopics != nil && m.views.lastTopics.inputs.version == g.Catalog.Version {
			from.catalogInputs = m.views.lastTopics.inputs.catalogInputs
		} else {
			from.catalogInputs = catalogInputsOf(g.Catalog)
		}
		nodes = slices.Collect(maps.Values(g.Catalog.Nodes))
		places, v.Adoption = g.Catalog.Placements, m.adoption(g.Catalog)
		level = g.Catalog.FeatureLevel
		v.Transactions, v.NoTransactions = g.Catalog.Transactions.On, g.Catalog.Transactions.WhyOff
		v.SecondProtocol = level >= fsm.SecondProtocolLevel
	})
	anyID := from.seed.ID(0)
	v.Adoption.OwnIDPrefix, v.Adoption.DeletedIDs = [8]byte(anyID[:8]), from.deletedIDs
	m.addNodes(v, &from, nodes, places, announced)
	m.addGroups(s, &from, places, last, announced)
	m.addWitness(s, &from, nodes)
	m.countSilentFailures(s, last, announced)
	from.noteIncompleteReplicas(last)
	v.Controller = controllerNode(v.Nodes, v.Controller)
	v.Coordinator = s.Leaders[fsm.CatalogGroup]
	if level < fsm.MinServingLevel {
		withhold(s, &from)
	}
	slices.SortFunc(from.notReady, fsm.TP.Compare)
	if m.views.lastTopics == nil || !from.same(&m.views.lastTopics.inputs) {
		m.views.lastTopics = from.build(m.views.lastTopics, m.previousSettings)
	}
	v.Adoption.Waiting = withOpening(v.Adoption.Waiting, m.views.lastTopics)
	s.topics, v.Topics, v.Growing = m.views.lastTopics, m.views.lastTopics.topics, m.views.lastTopics.growing
	m.addStart(s, nodes, announced)
	return s
}

// notReadyIn lists the partitions of a group that its leader cannot serve, and those of them that are being created: as the
// leader announced them or, if this node leads the group, as they are now.
func (m *Monitor) notReadyIn(g *raftnode.Group, leader int32, report *GroupReport) ([]fsm.TP, partitionSet) {
	switch {
	case report == nil:
		return nil, nil
	case leader == m.cfg.Self:
		if l := g.Leading.Get(); l != nil {
			notReady := m.ownNotReady(g, l)
			return notReady, m.ownCreating(g, notReady, report)
		}
	}
	return report.NotReady, report.Creating
}

// catalogMark is the catalog index that this node must apply before it may report a topic as unknown: the applied index in the
// leader's first announcement. Until then the local catalog may be stale.
type catalogMark struct {
	leader  int32
	term    uint64
	applied uint64
}

func (m *catalogMark) reached(leader int32, report *GroupReport, applied uint64) bool {
	if leader < 0 || report == nil {
		*m = catalogMark{}
		return false
	}
	if m.leader != leader || m.term != report.Term {
		*m = catalogMark{leader, report.Term, report.AppliedIndex}
	}
	return applied >= m.applied
}

// groupLeader returns the leader that Metadata names for a group, with its report. On a node that does not host the group, it
// also passes that leader to the idle Raft group, which has no other way to learn it.
func (m *Monitor) groupLeader(g *raftnode.Group, p *fsm.Placement, announced map[int32]*Announcement) (int32, *GroupReport) {
	if p != nil && m.awayFrom(g, announced) {
		leader, report := AnnouncedLeader(g.ID, announced)
		g.NoteAnnouncedLeader(max(leader, 0)) // proposals are forwarded there
		return leader, report
	}
	g.NoteAnnouncedLeader(0)
	return m.localGroupLeader(g, announced)
}

// localGroupLeader returns the leader of a group that this node hosts, with its report: the announced leader with the highest
// term, if the local Raft agrees. If the local Raft knows no leader, a relayed announcement is enough.
func (m *Monitor) localGroupLeader(g *raftnode.Group, announced map[int32]*Announcement) (int32, *GroupReport) {
	leader, report := AnnouncedLeader(g.ID, announced)
	if g.Stalled() { // the local Raft is stalled, so its leader may be stale
		if leader == m.cfg.Self {
			return -1, nil
		}
		return leader, report
	}
	if g.Raft() != nil {
		own := g.Leading.Get() != nil
		elsewhere := report != nil && announced[leader].noted.relayed && g.Leader.Get() == 0 && !outdatedTerm(g, report)
		if (leader == m.cfg.Self) != own || g.Leader.Get() != leader && !elsewhere {
			return -1, nil
		}
	}
	return leader, report
}

// GroupOf returns the group of a partition, nil if the published view does not have the
// partition.
func (m *Monitor) GroupOf(topic uint64, partition int32) *raftnode.Group {
	groups := m.views.published.Get().topics.routes[topic]
	if partition < 0 || int(partition) >= len(groups) {
		return nil
	}
	return m.node.Group(groups[partition])
}

// CommittedOffsets returns a partition's log start offset and log end offset in the local state machine of its Raft group. They are
// 0 if the group does not have the partition.
func CommittedOffsets(g *raftnode.Group, tp fsm.TP) (start, end int64, found bool) {
	g.Read(func(s *fsm.Group) {
		if p := s.Partitions[tp]; p != nil {
			start, end, found = p.LogStart, p.NextOffset, true
		}
	})
	return start, end, found
}

// CatalogVersion is the version of the catalog that the view was built from.
func (pub *Published) CatalogVersion() uint64 { return pub.topics.inputs.version }

// Leaderless counts the partitions that no node serves.
func (pub *Published) Leaderless() int { return pub.topics.leaderless }

// Topic returns the topic with that id, nil if the view has none.
func (pub *Published) Topic(id uint64, name string) *proxy.Topic {
	if t := pub.View.Topics.Named(name); t != nil && t.ID == id {
		return t
	}
	return nil
}

// MayHaveRecords returns an error if clients may have written to a new topic; nil if all leaders of its groups are known and
// none serves a partition. If only some brokers reject the topic, leadership moves to the others (see stuck).
func (pub *Published) MayHaveRecords(id uint64, name string) error {
	t := pub.Topic(id, name)
	switch {
	case t != nil && slices.ContainsFunc(t.Partitions, func(p proxy.Partition) bool { return p.Leader >= 0 }):
		return errors.New("other brokers have it")
	case t == nil, slices.ContainsFunc(pub.topics.routes[id], func(g uint32) bool { return pub.Leaders[g] < 0 }):
		return errors.New("its leaders are not known")
	}
	return nil
}
