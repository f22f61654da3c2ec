package clientview

import (
	"maps"
	"slices"

	"lockstep/fsm"
	"lockstep/internal/replica/replicastate"
	"lockstep/internal/sys/persistent"
	"lockstep/proxy"
)

// publishedTopics are the topics of a view. They are immutable, and share all that has not changed with those of the view before.
type publishedTopics struct {
	inputs     topicInputs
	topics     proxy.Topics
	degraded   persistent.Map[uint64, *proxy.Topic] // see Published.Degraded
	leaderless int                                  // partitions
}

// groupsOf returns the Raft group of each partition of a topic, nil if clients do not see the topic.
func (ts *publishedTopics) groupsOf(topic uint64) []uint32 {
	t := ts.inputs.catalog.Get(topic)
	if len(t.OpenGroups()) == 0 {
		return nil
	}
	return t.Groups
}

// earlierSettings is Publisher.previousSettings.
type earlierSettings func(*fsm.CatalogTopic) func(partition int32) (map[string]string, bool)

// build builds only the topics whose inputs differ from those of old, which may be nil. If nothing differs, it returns old.
func (in *topicInputs) build(old *publishedTopics, changed changedTopics, before earlierSettings) *publishedTopics {
	if old == nil || changed.all {
		old = new(publishedTopics)
	}
	ids := in.topicsToBuild(&old.inputs, changed)
	if len(ids) == 0 && in.version == old.inputs.version && in.sameForAllTopics(&old.inputs) {
		return old
	}

	out := *old
	out.inputs = *in
	for _, id := range ids { // first, because a new topic may have the name of one that is gone
		if out.groupsOf(id) == nil && old.groupsOf(id) != nil {
			out.remove(old.inputs.catalog.Get(id).Name)
		}
	}
	for _, id := range ids {
		if out.groupsOf(id) != nil {
			t := in.catalog.Get(id)
			topic := in.buildTopic(t)
			topic.Before = before(t)
			out.put(topic)
		}
	}
	return &out
}

func (ts *publishedTopics) put(t *proxy.Topic) {
	ts.uncount(t.Name)
	ts.topics.Put(t)
	ts.leaderless += t.Leaderless()
	if slices.ContainsFunc(t.Partitions, isDegraded) {
		ts.degraded.Set(t.ID, t)
	}
}

func (ts *publishedTopics) remove(name string) {
	ts.uncount(name)
	ts.topics.Delete(name)
}

func (ts *publishedTopics) uncount(name string) {
	if old := ts.topics.Named(name); old != nil {
		ts.leaderless -= old.Leaderless()
		ts.degraded.Delete(old.ID)
	}
}

func isDegraded(p proxy.Partition) bool {
	inSync, all := p.Copies()
	return p.Leader < 0 || inSync < all
}

// topicsToBuild returns the ids of the topics whose inputs differ. Every input that buildTopic reads must be compared here.
func (in *topicInputs) topicsToBuild(old *topicInputs, changed changedTopics) []uint64 {
	ids := slices.Clone(changed.ids)
	if changed.all || !in.sameForAllTopics(old) {
		for id := range in.catalog.All() {
			ids = append(ids, id)
		}
	}

	ids = append(ids, in.held.DifferingTopics(old.held)...)
	for g := range uint32(max(len(in.leaders), len(old.leaders))) {
		ids = append(ids, inGroup(in.unserved, g).DifferingTopics(inGroup(old.unserved, g))...)
		ids = append(ids, inGroup(in.creating, g).DifferingTopics(inGroup(old.creating, g))...)
	}
	for _, replicas := range []map[replicaOf]replicastate.Set{in.outOfSync, old.outOfSync} {
		for replica := range replicas {
			ids = append(ids, in.outOfSync[replica].DifferingTopics(old.outOfSync[replica])...)
		}
	}

	slices.Sort(ids)
	return slices.Compact(ids)
}

// sameForAllTopics compares the inputs that are not about single topics or partitions.
func (in *topicInputs) sameForAllTopics(old *topicInputs) bool {
	sameGroups := slices.Equal(in.leaders, old.leaders) && slices.Equal(in.terms, old.terms) && slices.Equal(in.witnessed, old.witnessed) &&
		slices.EqualFunc(in.groupISR, old.groupISR, slices.Equal) && slices.EqualFunc(in.groupReplicas, old.groupReplicas, slices.Equal) &&
		slices.Equal(in.full, old.full)
	sameNodes := slices.Equal(in.replicas, old.replicas) && slices.Equal(in.isr, old.isr) && slices.Equal(in.members, old.members) &&
		in.witness == old.witness
	return sameGroups && sameNodes && in.seed == old.seed && maps.Equal(in.allOutOfSync, old.allOutOfSync)
}
