package monitor

import (
	"slices"

	"lockstep/fsm"
	"lockstep/proxy"
)

// These functions find the topics that a new view must build again. Every input that buildTopic reads must be compared here.

func (in *topicInputs) same(old *topicInputs) bool {
	return in.version == old.version && in.sameForAllTopics(old) && len(in.changedPartitions(old)) == 0
}

// sameForAllTopics compares the inputs that are not about single topics or partitions.
func (in *topicInputs) sameForAllTopics(old *topicInputs) bool {
	sameGroups := slices.Equal(in.leaders, old.leaders) && slices.Equal(in.terms, old.terms) && slices.Equal(in.witnessed, old.witnessed) &&
		slices.EqualFunc(in.groupISR, old.groupISR, slices.Equal) && slices.EqualFunc(in.groupReplicas, old.groupReplicas, slices.Equal) &&
		slices.Equal(in.full, old.full)
	sameNodes := slices.Equal(in.replicas, old.replicas) && slices.Equal(in.isr, old.isr) && slices.Equal(in.members, old.members) &&
		in.witness == old.witness
	return sameGroups && sameNodes && in.seed == old.seed && slices.Equal(in.incompleteReplicas, old.incompleteReplicas)
}

// changedPartitions returns the ids of the topics in which the inputs of a partition differ.
func (in *topicInputs) changedPartitions(old *topicInputs) map[uint64]bool {
	changed := make(map[uint64]bool)
	noteDifferences(changed, in.notReady, old.notReady)
	noteDifferences(changed, in.held, old.held)
	for g := range uint32(max(len(in.creating), len(old.creating))) {
		now, before := in.creatingIn(g), old.creatingIn(g)
		for _, set := range []partitionSet{now, before} {
			for topic := range set {
				if !slices.Equal(now[topic], before[topic]) {
					changed[topic] = true
				}
			}
		}
	}
	return changed
}

// noteDifferences adds the topics of the partitions that are in only one of two sorted lists.
func noteDifferences(topics map[uint64]bool, a, b []fsm.TP) {
	for len(a) > 0 || len(b) > 0 {
		switch {
		case len(b) == 0 || len(a) > 0 && a[0].Compare(b[0]) < 0:
			topics[a[0].Topic] = true
			a = a[1:]
		case len(a) == 0 || a[0] != b[0]:
			topics[b[0].Topic] = true
			b = b[1:]
		default:
			a, b = a[1:], b[1:]
		}
	}
}

// unchangedIn returns a lookup of the topics of an earlier view that these inputs would build again. It returns nil for others.
func (in *topicInputs) unchangedIn(old *publishedTopics) func(*fsm.CatalogTopic) *proxy.Topic {
	if old == nil || !in.sameForAllTopics(&old.inputs) {
		return func(*fsm.CatalogTopic) *proxy.Topic { return nil }
	}
	changed := in.changedPartitions(&old.inputs)
	return func(t *fsm.CatalogTopic) *proxy.Topic {
		if old.inputs.catalog[t.ID] != t || changed[t.ID] { // the catalog replaces a topic to change it
			return nil
		}
		return old.topics.Named(t.Name)
	}
}
