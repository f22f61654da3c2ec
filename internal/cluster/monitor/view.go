package monitor

import (
	"errors"
	"maps"
	"net"
	"reflect"
	"slices"
	"strconv"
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

	unconfirmed func() *proxy.View // withoutOwnLeaders of View, built at the first call
}

// same reports whether the new view changes nothing for its readers.
func (pub *Published) same(old *Published) bool {
	if old == nil || pub.heard != old.heard || pub.topics != old.topics || !slices.Equal(pub.Leaders, old.Leaders) {
		return false
	}
	a, b := *pub.View, *old.View
	a.Topics, b.Topics = nil, nil // compared above, and too many to compare here
	return reflect.DeepEqual(a, b)
}

// publishedTopics are the topics of a view. They are immutable. With ten thousand partitions
// they are expensive to build, so they are only built again when their inputs have changed.
type publishedTopics struct {
	inputs topicInputs
	topics map[string]*proxy.Topic
	routes map[uint64][]uint32 // group by partition, by topic id

	growing  []string
	adopting []string // topics imported from the brokers, and not open yet
}

// topicInputs is everything that publishedTopics are built from.
type topicInputs struct {
	version            uint64              // of the catalog
	seed               fsm.TopicSeed       // at that version
	catalog            []*fsm.CatalogTopic // at that version
	leaders            []int32             // by group
	replicas           []int32
	isr                []int32
	groupISR           [][]int32 // by group: its in-sync replicas, in place of isr
	groupReplicas      [][]int32 // by group: its replicas, the preferred leader first
	notReady           []fsm.TP  // sorted
	witness            bool      // the cluster has a witness
	witnessed          []bool    // by group: the witness counts as an in-sync replica
	members            []int32   // the full members that have a broker
	replacing          bool      // a replacement node has not finished joining
	incompleteReplicas []incompleteReplica
	full               []bool   // by group: see disksFull
	held               []fsm.TP // see heldForSpools

	creating []partitionSet // by group: see GroupReport.Creating
}

func (in *topicInputs) same(old *topicInputs) bool {
	return in.version == old.version && slices.Equal(in.leaders, old.leaders) && slices.Equal(in.replicas, old.replicas) &&
		slices.Equal(in.isr, old.isr) && slices.EqualFunc(in.groupISR, old.groupISR, slices.Equal) &&
		slices.EqualFunc(in.groupReplicas, old.groupReplicas, slices.Equal) && slices.Equal(in.notReady, old.notReady) &&
		in.witness == old.witness && slices.Equal(in.witnessed, old.witnessed) && slices.Equal(in.members, old.members) &&
		in.replacing == old.replacing && slices.Equal(in.incompleteReplicas, old.incompleteReplicas) && slices.Equal(in.full, old.full) && slices.Equal(in.held, old.held) &&
		slices.EqualFunc(in.creating, old.creating, partitionSet.equal)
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
	v := &proxy.View{ClusterID: m.cfg.ClusterID, Self: m.cfg.Self, Coordinator: -1, MetadataVersion: metadataVersion(last)}
	s.View, s.unconfirmed = v, sync.OnceValue(func() *proxy.View { return withoutOwnLeaders(v) })
	from := topicInputs{held: heldForSpools(announced)}
	var nodes []*fsm.CatalogNode
	var places map[uint32]*fsm.Placement
	var coordinates bool
	m.node.Catalog().Read(func(g *fsm.Group) {
		from.version, from.seed = g.Catalog.Version, g.Catalog.TopicSeed
		if replacements := m.node.Catalog().StateReplacements(); replacements != m.views.replacements {
			m.views.lastTopics, m.views.replacements = nil, replacements // the same version may have other topics now
		}
		if m.views.lastTopics != nil && m.views.lastTopics.inputs.version == from.version {
			from.catalog = m.views.lastTopics.inputs.catalog
		} else {
			from.catalog = slices.Collect(maps.Values(g.Catalog.Topics))
		}
		nodes = slices.Collect(maps.Values(g.Catalog.Nodes))
		places, v.Adoption = g.Catalog.Placements, m.adoption(g.Catalog)
		coordinates = g.Catalog.FeatureLevel >= fsm.CoordinatorLevel
		v.FeatureLevel = g.Catalog.FeatureLevel
		v.Transactions, v.NoTransactions = g.Catalog.Transactions.On, g.Catalog.Transactions.WhyOff
		if g.Catalog.FeatureLevel < fsm.TransactionLevel {
			v.NoTransactions = outdatedForTransactions(announced)
		}
	})
	v.Nodes, from.isr = m.visibleNodes(nodes, places, announced)
	for i := range v.Nodes {
		from.replicas = append(from.replicas, v.Nodes[i].ID)
	}
	m.views.visibility.hideNodes(v.Nodes, announced)
	m.addGroups(s, &from, places, last, announced)
	m.addWitness(s, &from, nodes)
	m.countSilentFailures(s, last, announced)
	from.noteMembers(nodes)
	from.noteIncompleteReplicas(last)
	v.Controller = controllerNode(v.Nodes, from.leaders[fsm.CatalogGroup])
	if coordinates {
		v.Coordinator = s.Leaders[fsm.CatalogGroup]
	}
	slices.SortFunc(from.notReady, fsm.TP.Compare)
	if m.views.lastTopics == nil || !from.same(&m.views.lastTopics.inputs) {
		m.views.lastTopics = from.build(m.previousSettings)
	}
	v.Adoption.Waiting = withOpening(v.Adoption.Waiting, m.views.lastTopics)
	s.topics, v.Topics, v.Growing = m.views.lastTopics, m.views.lastTopics.topics, m.views.lastTopics.growing
	m.addStart(v, nodes, last, announced)
	return s
}

// visibleNodes returns the nodes that clients may see, by ascending id, and the ids of those whose broker is up.
func (m *Monitor) visibleNodes(nodes []*fsm.CatalogNode, places map[uint32]*fsm.Placement, announced map[int32]*Announcement) (out []proxy.Node, up []int32) {
	slices.SortFunc(nodes, func(a, b *fsm.CatalogNode) int { return int(a.ID) - int(b.ID) })
	for _, n := range nodes {
		if n.Witness {
			continue
		}
		if n.State != fsm.NodeMember && n.State != fsm.NodeLeaving && !(n.State == fsm.NodeJoining && m.leadsAny(n.ID, places, announced)) {
			continue // not serving clients yet, or already removed
		}
		a := announced[n.ID]
		if a != nil && n.ID != m.cfg.Self && (m.Gone(n.ID) || replaced(a, announced)) {
			a = nil
		}
		alive := a != nil && !a.Stopping || n.ID == m.cfg.Self
		out = append(out, proxy.Node{ID: n.ID, Rack: n.Rack, Alive: alive, Listeners: endpoints(n.Listeners)})
		if a != nil && a.Broker.Up {
			up = append(up, n.ID)
		}
	}
	return out, up
}

// controllerNode returns the catalog's leader. If clients do not see that node it returns another one: every
// node serves admin requests.
func controllerNode(nodes []proxy.Node, leader int32) int32 {
	first := int32(-1)
	for _, n := range nodes {
		if n.Alive && (first < 0 || n.ID == leader) {
			first = n.ID
		}
	}
	return first
}

// leadsAny reports whether a node leads a group. A joining node can, if it was leaving and its removal was cancelled.
func (m *Monitor) leadsAny(id int32, places map[uint32]*fsm.Placement, announced map[int32]*Announcement) bool {
	return slices.ContainsFunc(m.node.Groups(), func(g *raftnode.Group) bool {
		leader, _ := m.groupLeader(g, places[g.ID], announced)
		return leader == id
	})
}

// previousSettings returns a lookup of the old topic config that a partition uses until its Raft group has applied the new
// one. It returns nil if all groups are up to date.
func (m *Monitor) previousSettings(t *fsm.CatalogTopic) func(int32) (map[string]string, bool) {
	if t.Configured >= t.Revision {
		return nil
	}
	return func(partition int32) (config map[string]string, before bool) {
		m.node.Group(t.Groups[partition]).Read(func(g *fsm.Group) {
			if o := g.Topics[t.ID]; o != nil && o.Revision < t.Revision {
				config, before = o.Config, true
			}
		})
		return config, before
	}
}

// build builds the topics that clients see.
func (in *topicInputs) build(before func(*fsm.CatalogTopic) func(int32) (map[string]string, bool)) *publishedTopics {
	out := &publishedTopics{inputs: *in, topics: make(map[string]*proxy.Topic, len(in.catalog)), routes: make(map[uint64][]uint32, len(in.catalog))}
	out.growing = growingTopics(in.catalog)
	for _, t := range in.catalog {
		if t.Adopted != nil && t.Opened == 0 && t.State != fsm.TopicDeleting {
			out.adopting = append(out.adopting, t.Name)
		}
		if t.State == fsm.TopicDeleting || t.Opened == 0 {
			continue
		}
		out.routes[t.ID] = t.Groups
		out.topics[t.Name] = in.buildTopic(t)
		out.topics[t.Name].Before = before(t)
	}
	return out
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

func (in *topicInputs) buildTopic(t *fsm.CatalogTopic) *proxy.Topic {
	out := &proxy.Topic{ID: t.ID, KafkaID: t.KafkaID(in.seed), Name: t.Name, Config: t.Config, Partitions: make([]proxy.Partition, t.Opened)}
	if t.KnownAs != nil {
		out.Epochs = t.KnownAs.Epochs
	}
	for n := range out.Partitions {
		p := proxy.Partition{Leader: -1, Replicas: in.replicas, ISR: in.isr}
		g := t.Groups[n]
		if int(g) < len(in.leaders) {
			p.Leader = in.leaders[g]
		}
		if int(g) < len(in.groupReplicas) && in.groupReplicas[g] != nil {
			p.Replicas = in.groupReplicas[g]
		}
		if int(g) < len(in.groupISR) {
			p.ISR = in.groupISR[g]
		}
		if len(p.Replicas) < len(in.replicas) {
			p.ISR = intersect(p.ISR, p.Replicas)
		}
		tp := fsm.TP{Topic: t.ID, Partition: int32(n)}
		if _, bad := slices.BinarySearchFunc(in.notReady, tp, fsm.TP.Compare); bad {
			if int(g) < len(in.creating) && in.creating[g].has(tp) {
				p.NextLeader = p.Leader
			}
			p.Leader = -1
		}
		p.ISR = in.receivingNodes(p.ISR, g, tp, p.ShownLeader())
		if few := limitReplicas(p.Replicas, int(t.ShownFactor()), p.ShownLeader()); len(few) < len(p.Replicas) {
			p.Shown = &proxy.ShownReplicas{Replicas: few, ISR: intersect(p.ISR, few)}
		}
		p.MostRequired = int(t.Replicas)
		p.WitnessIsReplica = in.witness && (t.Replicas == 0 || int(t.Replicas) > len(p.Replicas))
		p.WitnessInSync = int(g) < len(in.witnessed) && in.witnessed[g] && len(in.receivingNodes(in.members, g, tp, p.Leader)) >= 2
		p.Replacing, p.Full = in.replacing && t.Replicas != 1, int(g) < len(in.full) && in.full[g]
		_, p.AwaitsCopy = slices.BinarySearchFunc(in.held, tp, fsm.TP.Compare)
		out.Partitions[n] = p
	}
	return out
}

func intersect(ids, replicas []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return !slices.Contains(replicas, id) })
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

func endpoints(listeners map[string]string) map[string]proxy.Endpoint {
	out := make(map[string]proxy.Endpoint, len(listeners))
	for name, address := range listeners {
		host, port, err := net.SplitHostPort(address)
		if err != nil {
			continue
		}
		n, err := strconv.ParseInt(port, 10, 32)
		if err != nil {
			continue
		}
		out[name] = proxy.Endpoint{Host: host, Port: int32(n)}
	}
	return out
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

// CatalogVersion is the version of the catalog that the view was built from.
func (pub *Published) CatalogVersion() uint64 { return pub.topics.inputs.version }

// Topic returns the topic with that id, nil if the view has none.
func (pub *Published) Topic(id uint64, name string) *proxy.Topic {
	if t := pub.View.Topics[name]; t != nil && t.ID == id {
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
