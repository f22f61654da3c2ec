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
	"lockstep/internal/sys/mutant"
	"lockstep/proxy"
)

// Published is one view (the cluster as Metadata shows it), with what the node needs to route requests.
type Published struct {
	View    *proxy.View
	topics  *publishedTopics
	Leaders []int32   // by group: the leader that clients can trust, -1 if none
	expires time.Time // when the first announcement that it was built from expires
	heard   int       // number of unexpired announcements (heartbeats); a change must wake the view's waiters

	unconfirmed func() *proxy.View // withoutOwnLeaders of View, built at the first call
}

// same reports whether the new view changes nothing for its readers.
func (s *Published) same(old *Published) bool {
	if old == nil || s.heard != old.heard || s.topics != old.topics || !slices.Equal(s.Leaders, old.Leaders) {
		return false
	}
	a, b := *s.View, *old.View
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
	version       uint64              // of the catalog
	seed          fsm.TopicSeed       // at that version
	catalog       []*fsm.CatalogTopic // at that version
	leaders       []int32             // by group
	replicas      []int32
	isr           []int32
	groupISR      [][]int32 // by group: its in-sync replicas, in place of isr
	groupReplicas [][]int32 // by group: its replicas, the preferred leader first
	notReady      []fsm.TP  // sorted
	witness       bool      // the cluster has a witness (a voter without a broker)
	witnessed     []bool    // by group: the witness counts as an in-sync replica
	members       []int32   // the full members that have a broker
	replacing     bool      // a replacement node has not finished joining
	lacks         []incompleteReplica
	full          []bool   // by group: see disksFull
	held          []fsm.TP // see heldForSpools

	creating []partitionSet // by group: see GroupReport.Creating
}

func (f *topicInputs) same(old *topicInputs) bool {
	return f.version == old.version && slices.Equal(f.leaders, old.leaders) && slices.Equal(f.replicas, old.replicas) &&
		slices.Equal(f.isr, old.isr) && slices.EqualFunc(f.groupISR, old.groupISR, slices.Equal) &&
		slices.EqualFunc(f.groupReplicas, old.groupReplicas, slices.Equal) && slices.Equal(f.notReady, old.notReady) &&
		f.witness == old.witness && slices.Equal(f.witnessed, old.witnessed) && slices.Equal(f.members, old.members) &&
		f.replacing == old.replacing && slices.Equal(f.lacks, old.lacks) && slices.Equal(f.full, old.full) && slices.Equal(f.held, old.held) &&
		slices.EqualFunc(f.creating, old.creating, partitionSet.equal)
}

// View implements proxy.Cluster. After this process was suspended the view shows no partition
// as led by this node until a majority has confirmed its leaderships.
func (c *Monitor) View() *proxy.View {
	s := c.views.published.Get()
	if !c.suspension.leadershipConfirmed() {
		return s.unconfirmed()
	}
	return s.View
}

// Changed implements proxy.Cluster.
func (c *Monitor) Changed() (*proxy.View, <-chan struct{}) {
	s, changed := c.views.published.Changed()
	return s.View, changed
}

// buildView builds a view from the catalog and the announcements. Only New calls it, and then
// the goroutine of publishLoop.
func (c *Monitor) buildView() *Published {
	last := c.store.lastKnown()
	announced, expires := unexpired(last)
	s := &Published{expires: expires, heard: len(c.Announcements())}
	v := &proxy.View{ClusterID: c.cfg.ClusterID, Self: c.cfg.Self, Coordinator: -1, MetadataVersion: metadataVersion(last)}
	s.View, s.unconfirmed = v, sync.OnceValue(func() *proxy.View { return withoutOwnLeaders(v) })
	from := topicInputs{held: heldForSpools(announced)}
	var nodes []*fsm.CatalogNode
	var places map[uint32]*fsm.Placement
	var coordinates bool
	c.node.Catalog().Read(func(g *fsm.Group) {
		from.version, from.seed = g.Catalog.Version, g.Catalog.TopicSeed
		if c.views.lastTopics != nil && c.views.lastTopics.inputs.version == from.version {
			from.catalog = c.views.lastTopics.inputs.catalog
		} else {
			from.catalog = slices.Collect(maps.Values(g.Catalog.Topics))
		}
		nodes = slices.Collect(maps.Values(g.Catalog.Nodes))
		places, v.Adoption = g.Catalog.Placements, c.adoption(g.Catalog)
		coordinates = g.Catalog.FeatureLevel >= fsm.CoordinatorLevel
		v.FeatureLevel = g.Catalog.FeatureLevel
		v.Transactions, v.NoTransactions = g.Catalog.Transactions.On, g.Catalog.Transactions.WhyOff
		if g.Catalog.FeatureLevel < fsm.TransactionLevel {
			v.NoTransactions = outdatedForTransactions(announced)
		}
	})
	v.Nodes, from.isr = c.visibleNodes(nodes, places, announced)
	for i := range v.Nodes {
		from.replicas = append(from.replicas, v.Nodes[i].ID)
	}
	c.views.visibility.hideNodes(v.Nodes, announced)
	c.addGroups(s, &from, places, last, announced)
	c.addWitness(s, &from, nodes)
	from.noteMembers(nodes)
	from.noteIncompleteReplicas(last)
	v.Controller = controllerNode(v.Nodes, from.leaders[fsm.CatalogGroup])
	if coordinates {
		v.Coordinator = s.Leaders[fsm.CatalogGroup]
	}
	slices.SortFunc(from.notReady, fsm.TP.Compare)
	if c.views.lastTopics == nil || !from.same(&c.views.lastTopics.inputs) {
		c.views.lastTopics = from.build(c.previousSettings)
	}
	v.Adoption.Waiting = withOpening(v.Adoption.Waiting, c.views.lastTopics)
	s.topics, v.Topics, v.Growing = c.views.lastTopics, c.views.lastTopics.topics, c.views.lastTopics.growing
	return s
}

// visibleNodes returns the nodes that clients may see, by ascending id, and the ids of those whose broker is up.
func (c *Monitor) visibleNodes(nodes []*fsm.CatalogNode, places map[uint32]*fsm.Placement, announced map[int32]*Announcement) (out []proxy.Node, up []int32) {
	slices.SortFunc(nodes, func(a, b *fsm.CatalogNode) int { return int(a.ID) - int(b.ID) })
	for _, n := range nodes {
		if n.Witness {
			continue
		}
		if n.State != fsm.NodeMember && n.State != fsm.NodeLeaving && !(n.State == fsm.NodeJoining && c.leadsAny(n.ID, places, announced)) {
			continue // not serving clients yet, or already removed
		}
		a := announced[n.ID]
		if a != nil && n.ID != c.cfg.Self && (c.Gone(n.ID) || replaced(a, announced)) {
			a = nil
		}
		alive := a != nil && !a.Stopping || n.ID == c.cfg.Self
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
func (c *Monitor) leadsAny(id int32, places map[uint32]*fsm.Placement, announced map[int32]*Announcement) bool {
	return slices.ContainsFunc(c.node.Groups(), func(g *raftnode.Group) bool {
		leader, _ := c.groupLeader(g, places[g.ID], announced)
		return leader == id
	})
}

// previousSettings returns a lookup of the old topic config that a partition uses until its Raft group has applied the new
// one. It returns nil if all groups are up to date.
func (c *Monitor) previousSettings(t *fsm.CatalogTopic) func(int32) (map[string]string, bool) {
	if t.Configured >= t.Revision {
		return nil
	}
	return func(partition int32) (config map[string]string, before bool) {
		c.node.Group(t.Groups[partition]).Read(func(g *fsm.Group) {
			if o := g.Topics[t.ID]; o != nil && o.Revision < t.Revision {
				config, before = o.Config, true
			}
		})
		return config, before
	}
}

// build builds the topics that clients see.
func (f *topicInputs) build(before func(*fsm.CatalogTopic) func(int32) (map[string]string, bool)) *publishedTopics {
	out := &publishedTopics{inputs: *f, topics: make(map[string]*proxy.Topic, len(f.catalog)), routes: make(map[uint64][]uint32, len(f.catalog))}
	out.growing = growingTopics(f.catalog)
	for _, t := range f.catalog {
		if t.Adopted != nil && t.Opened == 0 && t.State != fsm.TopicDeleting {
			out.adopting = append(out.adopting, t.Name)
		}
		if t.State == fsm.TopicDeleting || t.Opened == 0 {
			continue
		}
		out.routes[t.ID] = t.Groups
		out.topics[t.Name] = f.buildTopic(t)
		out.topics[t.Name].Before = before(t)
	}
	return out
}

// notReadyIn lists the partitions of a group that its leader cannot serve, and those of them that are being created: as the
// leader announced them or, if this node leads the group, as they are now.
func (c *Monitor) notReadyIn(g *raftnode.Group, leader int32, report *GroupReport) ([]fsm.TP, partitionSet) {
	switch {
	case report == nil:
		return nil, nil
	case leader == c.cfg.Self:
		if l := g.Leading.Get(); l != nil {
			notReady := c.ownNotReady(g, l)
			return notReady, c.ownCreating(g, notReady, report)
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

func (f *topicInputs) buildTopic(t *fsm.CatalogTopic) *proxy.Topic {
	out := &proxy.Topic{ID: t.ID, KafkaID: t.KafkaID(f.seed), Name: t.Name, Config: t.Config, Partitions: make([]proxy.Partition, t.Opened)}
	if t.KnownAs != nil {
		out.Epochs = t.KnownAs.Epochs
	}
	for n := range out.Partitions {
		p := proxy.Partition{Leader: -1, Replicas: f.replicas, ISR: f.isr}
		g := t.Groups[n]
		if int(g) < len(f.leaders) {
			p.Leader = f.leaders[g]
		}
		if int(g) < len(f.groupReplicas) && f.groupReplicas[g] != nil {
			p.Replicas = f.groupReplicas[g]
		}
		if int(g) < len(f.groupISR) {
			p.ISR = f.groupISR[g]
		}
		if len(p.Replicas) < len(f.replicas) {
			p.ISR = intersect(p.ISR, p.Replicas)
		}
		tp := fsm.TP{Topic: t.ID, Partition: int32(n)}
		if _, bad := slices.BinarySearchFunc(f.notReady, tp, fsm.TP.Compare); bad {
			if int(g) < len(f.creating) && f.creating[g].has(tp) {
				p.NextLeader = p.Leader
			}
			p.Leader = -1
		}
		p.ISR = f.receivingNodes(p.ISR, g, tp, p.ShownLeader())
		if few := limitReplicas(p.Replicas, int(t.ShownFactor()), p.ShownLeader()); len(few) < len(p.Replicas) {
			p.Shown = &proxy.ShownReplicas{Replicas: few, ISR: intersect(p.ISR, few)}
		}
		p.MostRequired = int(t.Replicas)
		p.WitnessIsReplica = f.witness && (t.Replicas == 0 || int(t.Replicas) > len(p.Replicas))
		p.WitnessInSync = int(g) < len(f.witnessed) && f.witnessed[g] && len(f.receivingNodes(f.members, g, tp, p.Leader)) >= 2
		p.Replacing, p.Full = f.replacing && t.Replicas != 1, int(g) < len(f.full) && f.full[g]
		_, p.AwaitsCopy = slices.BinarySearchFunc(f.held, tp, fsm.TP.Compare)
		out.Partitions[n] = p
	}
	return out
}

func intersect(ids, replicas []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return !slices.Contains(replicas, id) })
}

// groupLeader returns the leader that Metadata names for a group, with its report. On a node that does not host the group, it
// also passes that leader to the idle Raft group, which has no other way to learn it.
func (c *Monitor) groupLeader(g *raftnode.Group, p *fsm.Placement, announced map[int32]*Announcement) (int32, *GroupReport) {
	if p != nil && c.awayFrom(g, announced) {
		leader, report := AnnouncedLeader(g.ID, announced)
		g.NoteAnnouncedLeader(max(leader, 0)) // proposals are forwarded there
		return leader, report
	}
	g.NoteAnnouncedLeader(0)
	return c.localGroupLeader(g, announced)
}

// localGroupLeader returns the leader of a group that this node hosts, with its report: the announced leader with the highest
// term, if the local Raft agrees. If the local Raft knows no leader, a relayed announcement is enough.
func (c *Monitor) localGroupLeader(g *raftnode.Group, announced map[int32]*Announcement) (int32, *GroupReport) {
	leader, report := AnnouncedLeader(g.ID, announced)
	if g.StandsStill() { // the local Raft is stalled, so its leader may be stale
		if leader == c.cfg.Self {
			return -1, nil
		}
		return leader, report
	}
	if r := g.Raft(); r != nil && !mutant.On(mutant.ServeWhenDeposed) {
		own := g.Leading.Get() != nil
		elsewhere := report != nil && announced[leader].noted.relayed && g.Leader.Get() == 0 && !outdatedTerm(g, report)
		if (leader == c.cfg.Self) != own || g.Leader.Get() != leader && !elsewhere {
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
func (c *Monitor) GroupOf(topic uint64, partition int32) *raftnode.Group {
	groups := c.views.published.Get().topics.routes[topic]
	if partition < 0 || int(partition) >= len(groups) {
		return nil
	}
	return c.node.Group(groups[partition])
}

// CatalogVersion is the version of the catalog that the view was built from.
func (s *Published) CatalogVersion() uint64 { return s.topics.inputs.version }

// Topic returns the topic with that id, nil if the view has none.
func (s *Published) Topic(id uint64, name string) *proxy.Topic {
	if t := s.View.Topics[name]; t != nil && t.ID == id {
		return t
	}
	return nil
}

// MayHaveRecords returns an error if clients may have written to a new topic; nil if all leaders of its groups are known and
// none serves a partition. If only some brokers reject the topic, leadership moves to the others (see stuck).
func (s *Published) MayHaveRecords(id uint64, name string) error {
	t := s.Topic(id, name)
	switch {
	case t != nil && slices.ContainsFunc(t.Partitions, func(p proxy.Partition) bool { return p.Leader >= 0 }):
		return errors.New("other brokers have it")
	case t == nil, slices.ContainsFunc(s.topics.routes[id], func(g uint32) bool { return s.Leaders[g] < 0 }):
		return errors.New("its leaders are not known")
	}
	return nil
}
