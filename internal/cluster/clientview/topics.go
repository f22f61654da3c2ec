package clientview

import (
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/replicastate"
	"lockstep/proxy"
)

// topicInputs is everything that publishedTopics are built from.
type topicInputs struct {
	catalogInputs
	leaders       []int32  // by group
	terms         []uint64 // by group: see shownTerm
	replicas      []int32
	replacing     []int32 // those of replicas that are being replaced
	isr           []int32
	groupISR      [][]int32 // by group: its in-sync replicas, in place of isr
	groupReplicas [][]int32 // by group: its replicas, the preferred leader first
	witness       bool      // the cluster has a witness
	witnessed     []bool    // by group: the witness counts as an in-sync replica
	members       []int32   // the full members that have a broker
	full          []bool    // by group: see announce.RefusesRecords
	allOutOfSync  map[replicaOf]bool

	// These concern single partitions.
	unserved, creating []replicastate.Set // by group; as in replicastate.Table
	held               replicastate.Set   // see heldForSpools
	outOfSync          map[replicaOf]replicastate.Set
}

// previousSettings returns a lookup of the old topic config that a partition uses until its Raft group has applied the new
// one. It returns nil if all groups are up to date.
func (pb *Publisher) previousSettings(t *fsm.CatalogTopic) func(int32) (map[string]string, bool) {
	if t.Configured >= t.Revision {
		return nil
	}
	return func(partition int32) (config map[string]string, before bool) {
		pb.node.Group(t.Groups[partition]).Read(func(g *fsm.Group) {
			if o := g.Topics[t.ID]; o != nil && o.Revision < t.Revision {
				config = o.Config
				before = true
			}
		})
		return config, before
	}
}

func (in *topicInputs) buildTopic(t *fsm.CatalogTopic) *proxy.Topic {
	out := &proxy.Topic{ID: t.ID, KafkaID: t.KafkaID(in.seed), Name: t.Name, Config: t.Config, Partitions: make([]proxy.Partition, t.Opened)}
	out.EpochOffset = t.EpochOffset
	out.Imported = t.Adopted != nil
	out.Recreated = t.Recreated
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
		if inGroup(in.unserved, g).Has(tp) {
			if inGroup(in.creating, g).Has(tp) {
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
		p.AwaitsCopy = in.held.Has(tp)
		out.Partitions[n] = p
	}
	return out
}

func inGroup(byGroup []replicastate.Set, group uint32) replicastate.Set {
	if int(group) >= len(byGroup) {
		return nil
	}
	return byGroup[group]
}

func intersect(ids, replicas []int32) []int32 {
	return slices.DeleteFunc(slices.Clone(ids), func(id int32) bool { return !slices.Contains(replicas, id) })
}

// limitReplicas cuts the replica list to the topic's replication factor (0: all), because Kafka's tools compare the two. It
// keeps the first replicas, starting with the preferred leader, and always includes the current leader.
func limitReplicas(replicas []int32, number int, leader int32) []int32 {
	if number <= 0 || number >= len(replicas) {
		return replicas
	}
	out := slices.Clone(replicas[:number])
	if leader >= 0 && !slices.Contains(out, leader) {
		out[number-1] = leader
	}
	return out
}
