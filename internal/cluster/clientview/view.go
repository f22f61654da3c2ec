package clientview

import (
	"maps"
	"slices"
	"sync"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/replica/replicastate"
	"lockstep/proxy"
)

// View implements proxy.Cluster. After this process was suspended the view shows no partition
// as led by this node until a majority has confirmed its leaderships.
func (pb *Publisher) View() *proxy.View {
	s := pb.published.Get()
	if !pb.suspension.leadershipConfirmed() {
		return s.unconfirmed()
	}
	return s.View
}

// Changed implements proxy.Cluster.
func (pb *Publisher) Changed() (*proxy.View, <-chan struct{}) {
	s, changed := pb.published.Changed()
	return s.View, changed
}

// buildView builds a view from the catalog and the announcements. Only New calls it, and then
// the goroutine of publishLoop.
func (pb *Publisher) buildView() *Published {
	last := pb.monitor.AllLastKnown()
	announced, expires := announce.Unexpired(last)
	s := &Published{expires: expires, heard: len(pb.monitor.Announcements())}
	v := &proxy.View{ClusterID: pb.cfg.ClusterID, Self: pb.cfg.Self, MetadataVersion: metadataVersion(last)}
	s.View = v
	s.unconfirmed = sync.OnceValue(func() *proxy.View { return withoutOwnLeaders(v) })
	from := topicInputs{held: heldForSpools(announced)}
	var nodes []*fsm.CatalogNode
	var places map[uint32]*fsm.Placement
	var level int
	var changed changedTopics
	pb.node.Catalog().Read(func(g *fsm.Group) {
		from.catalogInputs, changed = pb.catalog.read(g.Catalog)
		nodes = slices.Collect(maps.Values(g.Catalog.Nodes))
		places = g.Catalog.Placements
		v.Adoption = pb.adoption(g.Catalog)
		level = g.Catalog.FeatureLevel
		v.Transactions = g.Catalog.Transactions.On
		v.NoTransactions = g.Catalog.Transactions.WhyOff
		v.SecondProtocol = level >= fsm.SecondProtocolLevel
	})
	anyID := from.seed.ID(0)
	v.Adoption.OwnIDPrefix = [8]byte(anyID[:8])
	v.Adoption.DeletedIDs = pb.catalog.deletedIDs
	v.Adoption.Rewritten = pb.catalog.rewritten
	pb.addNodes(v, &from, nodes, places, announced)
	pb.addGroups(s, &from, places, last, announced)
	pb.addWitness(s, &from, nodes)
	pb.countSilentFailures(s, last, announced)
	from.noteOutOfSync(last)
	v.Controller = controllerNode(v.Nodes, v.Controller)
	v.Coordinator = s.Leaders[fsm.CatalogGroup]
	if level < fsm.MinServingLevel {
		withhold(s, &from)
	}
	pb.lastTopics = from.build(pb.lastTopics, changed, pb.previousSettings)
	v.Adoption.Waiting = withOpening(v.Adoption.Waiting, pb.catalog.adopting)
	s.topics = pb.lastTopics
	v.Topics = pb.lastTopics.topics
	v.Growing = pb.catalog.growing
	pb.addStart(s, nodes, announced)
	return s
}

// catalogMark is the catalog index that this node must apply before it may report a topic as unknown: the applied index in the
// leader's first announcement. Until then the local catalog may be stale.
type catalogMark struct {
	leader  int32
	term    uint64
	applied uint64
}

func (m *catalogMark) reached(leader int32, report *announce.GroupReport, applied uint64) bool {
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
func (pb *Publisher) groupLeader(g *raftnode.Group, p *fsm.Placement, announced map[int32]*announce.Announcement) (int32, *announce.GroupReport) {
	if p != nil && pb.monitor.AwayFrom(g, announced) {
		leader, report := announce.AnnouncedLeader(g.ID, announced)
		g.NoteAnnouncedLeader(max(leader, 0)) // proposals are forwarded there
		return leader, report
	}
	g.NoteAnnouncedLeader(0)
	return pb.localGroupLeader(g, announced)
}

// localGroupLeader returns the leader of a group that this node hosts, with its report: the announced leader with the highest
// term, if the local Raft agrees. If the local Raft knows no leader, a relayed announcement is enough.
func (pb *Publisher) localGroupLeader(g *raftnode.Group, announced map[int32]*announce.Announcement) (int32, *announce.GroupReport) {
	leader, report := announce.AnnouncedLeader(g.ID, announced)
	if g.Stalled() { // the local Raft is stalled, so its leader may be stale
		if leader == pb.cfg.Self {
			return -1, nil
		}
		return leader, report
	}
	if g.Raft() != nil {
		own := g.Leading.Get() != nil
		elsewhere := report != nil && announced[leader].Receipt.Relayed && g.Leader.Get() == 0 && !outdatedTerm(g, report)
		if (leader == pb.cfg.Self) != own || g.Leader.Get() != leader && !elsewhere {
			return -1, nil
		}
	}
	return leader, report
}

// GroupOf returns the group of a partition, nil if the published view does not have the
// partition.
func (pb *Publisher) GroupOf(topic uint64, partition int32) *raftnode.Group {
	groups := pb.published.Get().topics.groupsOf(topic)
	if partition < 0 || int(partition) >= len(groups) {
		return nil
	}
	return pb.node.Group(groups[partition])
}

// unservedIn returns the partitions of a group that its leader cannot serve, and those of them that are being created: as the
// leader announced them or, if this node leads the group, as they are now.
func (pb *Publisher) unservedIn(g *raftnode.Group, leader int32, report *announce.GroupReport) (unserved, creating replicastate.Set) {
	if report == nil {
		return nil, nil
	}
	if l := g.Leading.Get(); l != nil && leader == pb.cfg.Self {
		return pb.monitor.Unserved(g, l, &report.Table)
	}
	return report.Table.Unserved, report.Table.Creating
}

// metadataVersion returns the lowest metadata.version among the brokers, 0 if none reports one.
func metadataVersion(announced map[int32]*announce.Announcement) (lowest int16) {
	for _, a := range announced {
		if v := a.Broker.MetadataVersion; v > 0 && (lowest == 0 || v < lowest) {
			lowest = v
		}
	}
	return lowest
}
