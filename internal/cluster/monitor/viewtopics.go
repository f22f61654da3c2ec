package monitor

import (
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/proxy"
)

// publishedTopics are the topics of a view. They are immutable. With ten thousand partitions
// they are expensive to build, so a topic is only built again when its inputs have changed.
type publishedTopics struct {
	inputs topicInputs
	topics proxy.Topics
	routes map[uint64][]uint32 // group by partition, by topic id

	leaderless int // partitions

	growing  []string
	adopting []string // topics imported from the brokers, and not open yet
}

// topicInputs is everything that publishedTopics are built from.
type topicInputs struct {
	catalogInputs
	leaders            []int32  // by group
	terms              []uint64 // by group: see shownTerm
	replicas           []int32
	replacing          []int32 // those of replicas that are being replaced
	isr                []int32
	groupISR           [][]int32 // by group: its in-sync replicas, in place of isr
	groupReplicas      [][]int32 // by group: its replicas, the preferred leader first
	notReady           []fsm.TP  // sorted
	witness            bool      // the cluster has a witness
	witnessed          []bool    // by group: the witness counts as an in-sync replica
	members            []int32   // the full members that have a broker
	incompleteReplicas []incompleteReplica
	full               []bool   // by group: see disksFull
	held               []fsm.TP // see heldForSpools

	creating []partitionSet // by group: see GroupReport.Creating
}

// catalogInputs are the topicInputs that change only with the catalog's version.
type catalogInputs struct {
	version    uint64
	seed       fsm.TopicSeed
	catalog    map[uint64]*fsm.CatalogTopic
	deletedIDs map[[16]byte]bool
}

func catalogInputsOf(c *fsm.Catalog) catalogInputs {
	return catalogInputs{version: c.Version, seed: c.TopicSeed, catalog: maps.Clone(c.Topics), deletedIDs: c.DeletedIDs()}
}

func (in *topicInputs) creatingIn(group uint32) partitionSet {
	if int(group) >= len(in.creating) {
		return nil
	}
	return in.creating[group]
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

// build builds the topics that clients see, and takes the unchanged ones from old, which may be nil.
func (in *topicInputs) build(old *publishedTopics, before func(*fsm.CatalogTopic) func(int32) (map[string]string, bool)) *publishedTopics {
	out := &publishedTopics{inputs: *in, routes: make(map[uint64][]uint32, len(in.catalog))}
	out.growing = growingTopics(in.catalog)
	unchanged := in.unchangedIn(old)
	for _, t := range in.catalog {
		if t.Adopted != nil && t.Opened == 0 && t.State != fsm.TopicDeleting {
			out.adopting = append(out.adopting, t.Name)
		}
		if t.State == fsm.TopicDeleting || t.Opened == 0 {
			continue
		}
		topic := unchanged(t)
		if topic == nil {
			topic = in.buildTopic(t)
			topic.Before = before(t)
		}
		out.routes[t.ID] = t.Groups
		out.topics.Put(topic)
		out.leaderless += topic.Leaderless()
	}
	return out
}

func (in *topicInputs) buildTopic(t *fsm.CatalogTopic) *proxy.Topic {
	out := &proxy.Topic{ID: t.ID, KafkaID: t.KafkaID(in.seed), Name: t.Name, Config: t.Config, Partitions: make([]proxy.Partition, t.Opened)}
	out.EpochOffset, out.Imported = t.EpochOffset, t.Adopted != nil
	if t.KnownAs != nil {
		out.Epochs = t.KnownAs.Epochs
	}
	for n := range out.Partitions {
		g := t.Groups[n]
		p := proxy.Partition{Leader: -1, Replicas: in.replicas, ISR: in.isr, EpochRise: in.epochRise(g)}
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
			if in.creatingIn(g).has(tp) {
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
		p.Full = int(g) < len(in.full) && in.full[g]
		_, p.AwaitsCopy = slices.BinarySearchFunc(in.held, tp, fsm.TP.Compare)
		out.Partitions[n] = p
	}
	return out
}

func intersect(ids, replicas []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return !slices.Contains(replicas, id) })
}
