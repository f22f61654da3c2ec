package standalone

import (
	"cmp"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/broker"
	"lockstep/proxy"
)

// groupCopy is what the Keeper knows about a group on the broker. It has digests, so that the offsets are not in memory twice.
type groupCopy struct {
	protocol string
	isShare  bool // in the catalog, at its last turn
	// aliases are the catalog's names for the group that are not UTF-8. Releases up to 1.5.0 stored such names.
	aliases []string

	// digests are those of the last commit, which was at the time written. That is zero if there was none, or if it has failed.
	digests digests
	written time.Time
	// checked is when the broker's offsets were read back and found right. It is zero again after a failure.
	checked time.Time
	// topicChanged says that one of the group's topics may have changed since then.
	topicChanged bool
	// hasOthers says that the broker then had offsets for partitions that this node did not serve.
	hasOthers bool

	err          error
	failingSince time.Time
	failedAt     time.Time
	timedOut     bool // the last requests that were sent for this group did
}

// isEmpty reports whether nothing needs to be remembered about a group that the cluster does not have.
func (c *groupCopy) isEmpty() bool { return c.err == nil && !c.hasOthers && c.protocol == "" }

// isPaused reports whether the broker has lately refused a request for good.
func (c *groupCopy) isPaused() bool {
	return broker.IsPermanent(c.err) && time.Since(c.failedAt) < retryAfter
}

// mayHaveChanged reports whether the group is to be read back when there is time. A broker deletes offsets with their topic, as in a
// rebuild, and when they expire. An operator may change them too.
func (c *groupCopy) mayHaveChanged() bool {
	return c.topicChanged || time.Since(c.checked) >= checkEvery
}

// nextLook returns when a group that does not change is to be read back or committed again.
func (c *groupCopy) nextLook(refreshAfter time.Duration) time.Time {
	check := c.checked.Add(checkEvery)
	if refresh := c.written.Add(refreshAfter); refresh.Before(check) {
		return refresh
	}
	return check
}

type digests struct{ partitions, offsets uint64 }

// group is one group during its turn.
type group struct {
	name      string // on the broker
	copy      *groupCopy
	inCatalog bool
	isShare   bool
	isStreams bool
	// committed is what the cluster has, and finished counts the records above those offsets that a share group has finished.
	committed []committed
	shareName string            // in the catalog
	topicIDs  map[string]uint64 // of a share group
	finished  int64

	// offsets is what the broker is to have, sorted by topic and partition.
	offsets   []broker.TopicOffset
	digests   digests
	isLowered bool

	commits bool // the turn begins with a commit
	checks  bool // the turn reads the broker's offsets back
	changed bool // the broker was changed in this turn
}

type committed struct {
	broker.TopicOffset
	topicID uint64
}

func readGroup(c *fsm.Catalog, name string, onBroker *groupCopy) *group {
	g := &group{name: name, copy: onBroker}
	var offsets map[fsm.TP]consumers.CommittedOffset
	for _, known := range append([]string{name}, onBroker.aliases...) {
		from := c.Consumers.Groups[known]
		if from == nil {
			continue
		}
		g.inCatalog = true
		offsets = newest(offsets, from.Offsets)
		g.isStreams = from.UpdateType() == consumers.StreamsGroupUpdate
		g.isShare = from.Shared != nil
		if g.isShare {
			g.shareName = known
			g.topicIDs = make(map[string]uint64)
			for id := range from.Shared {
				g.topicIDs[c.Topics[id].Name] = id
			}
		}
	}
	if g.isShare {
		return g
	}

	for tp, o := range offsets {
		if t := c.Topics[tp.Topic]; t != nil && t.State != fsm.TopicDeleting {
			g.committed = append(g.committed, committed{broker.TopicOffset{Topic: t.Name, Partition: tp.Partition, Offset: o.Offset, Metadata: o.Metadata}, t.ID})
		}
	}
	return g
}

// newest returns the later commit for each partition. It changes neither map.
func newest(a, b map[fsm.TP]consumers.CommittedOffset) map[fsm.TP]consumers.CommittedOffset {
	if len(a) == 0 {
		return b
	}
	both := maps.Clone(a)
	for tp, o := range b {
		if o.CommitMs >= both[tp].CommitMs {
			both[tp] = o
		}
	}
	return both
}

// addPositions takes the start offsets alone, because no Kafka request sets which records above them are acknowledged.
func (g *group) addPositions(positions []proxy.SharePosition) {
	for _, p := range positions {
		if id, known := g.topicIDs[p.Topic]; known && p.Start >= 0 {
			g.committed = append(g.committed, committed{broker.TopicOffset{Topic: p.Topic, Partition: p.Partition, Offset: p.Start}, id})
			g.finished += p.Done
		}
	}
}

// fitTo sets the offsets that the broker is to have.
func (g *group) fitTo(r *replicas) {
	slices.SortFunc(g.committed, func(a, b committed) int { return compareOffsets(a.TopicOffset, b.TopicOffset) })

	var partitions, offsets maphash.Hash
	partitions.SetSeed(seed)
	offsets.SetSeed(seed)
	for _, c := range g.committed {
		end, serves := r.node.Served(fsm.TP{Topic: c.topicID, Partition: c.Partition})
		if !serves {
			continue
		}
		if c.Offset > end {
			c.Offset = end
			g.isLowered = true
		}
		g.offsets = append(g.offsets, c.TopicOffset)

		maphash.WriteComparable(&partitions, fsm.TP{Topic: c.topicID, Partition: c.Partition})
		maphash.WriteComparable(&offsets, c.TopicOffset)
	}
	maphash.WriteComparable(&partitions, g.isShare)
	g.digests = digests{partitions.Sum64(), offsets.Sum64()}
}

func compareOffsets(a, b broker.TopicOffset) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

// isUnserved reports whether the group has an offset in a partition that this node does not serve.
func (g *group) isUnserved() bool { return len(g.offsets) < len(g.committed) }

// plan decides what the turn must do at once.
func (g *group) plan(refreshAfter time.Duration) {
	c := g.copy
	if c.isPaused() && c.written.IsZero() {
		return
	}
	g.commits = c.digests != g.digests || time.Since(c.written) >= refreshAfter
	g.checks = !c.isPaused() && (c.checked.IsZero() || c.digests.partitions != g.digests.partitions)
}

// difference is what is wrong with the broker's offsets of a group.
type difference struct {
	lacking   int                  // partitions in which the broker has no offset, or another one
	outdated  []broker.TopicOffset // offsets that the cluster does not have, in partitions that this node serves
	hasOthers bool                 // the broker has offsets in other partitions
}

func (g *group) compare(has map[string][]broker.GroupOffset, r *replicas) (d difference) {
	found := slices.Repeat([]int64{-1}, len(g.offsets))
	for topic, offsets := range has {
		for _, o := range offsets {
			at := broker.TopicOffset{Topic: topic, Partition: o.Partition}
			switch i, wanted := slices.BinarySearchFunc(g.offsets, at, compareOffsets); {
			case wanted:
				found[i] = o.Offset
			case r.serves(topic, o.Partition) && !g.hasCommitted(at):
				d.outdated = append(d.outdated, at)
			default:
				d.hasOthers = true
			}
		}
	}

	for i, o := range g.offsets {
		if found[i] != max(o.Offset, -1) { // a negative offset is read as none
			d.lacking++
		}
	}
	return d
}

// hasCommitted is for a partition whose replica was not served a moment ago.
func (g *group) hasCommitted(at broker.TopicOffset) bool {
	_, found := slices.BinarySearchFunc(g.committed, at, func(c committed, at broker.TopicOffset) int { return compareOffsets(c.TopicOffset, at) })
	return found
}
