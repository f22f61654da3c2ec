package clientview

import (
	"errors"
	"iter"
	"reflect"
	"slices"
	"time"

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
	a := *pub.View
	b := *old.View
	a.Topics = proxy.Topics{}
	b.Topics = proxy.Topics{} // compared above, and too many to compare here
	return reflect.DeepEqual(a, b)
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
// none serves a partition. If only some brokers reject the topic, leadership moves to the others (see replicastate.StuckOpening).
func (pub *Published) MayHaveRecords(id uint64, name string) error {
	t := pub.Topic(id, name)
	switch {
	case t != nil && slices.ContainsFunc(t.Partitions, func(p proxy.Partition) bool { return p.Leader >= 0 }):
		return errors.New("other brokers have it")
	case t == nil, slices.ContainsFunc(pub.topics.groupsOf(id), func(g uint32) bool { return pub.Leaders[g] < 0 }):
		return errors.New("its leaders are not known")
	}
	return nil
}

// Degraded yields the topics in which a partition has no leader, or fewer replicas in sync than it should have.
func (pub *Published) Degraded() iter.Seq2[uint64, *proxy.Topic] { return pub.topics.degraded.All() }

// Unserved counts the partitions without a known leader, even if Metadata still names the last known one.
func (pub *Published) Unserved() (n int) {
	if slices.Equal(pub.Leaders, pub.topics.inputs.leaders) {
		return pub.Leaderless()
	}

	for _, t := range pub.View.Topics.All() {
		for i, p := range t.Partitions {
			if g := pub.topics.groupsOf(t.ID)[i]; p.Leader < 0 || pub.Leaders[g] < 0 {
				n++
			}
		}
	}
	return n
}

// BeingCreated counts the unserved partitions that only wait for their leader's broker to create them, which is not a failure.
func (pub *Published) BeingCreated() (n int) {
	for id, t := range pub.Degraded() {
		for i, p := range t.Partitions {
			if p.NextLeader > 0 && p.NextLeader == pub.Leaders[pub.topics.groupsOf(id)[i]] {
				n++
			}
		}
	}
	return n
}
