package standalone

import (
	"cmp"
	"context"
	"errors"
	"hash/maphash"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/internal/broker"
	"lockstep/internal/sys/watch"
	"lockstep/proxy"
)

// groupCopy is what the Keeper knows about a group on the broker. It has digests, so that the offsets are not in memory twice.
type groupCopy struct {
	protocol string
	digests  digests
	// written is zero until the broker's offsets have been compared with the cluster's, and again after a failure.
	written time.Time
	// hasOthers says that the broker has offsets for partitions that this node did not serve at the version topics.
	hasOthers bool
	topics    uint64

	err      error
	failedAt time.Time
	timedOut bool // the last requests that were sent for this group did
}

// isEmpty reports whether nothing needs to be remembered about a group that the cluster does not have.
func (c *groupCopy) isEmpty() bool { return c.err == nil && !c.hasOthers && c.protocol == "" }

type digests struct{ partitions, offsets uint64 }

// group is one group during its turn.
type group struct {
	name    string
	copy    *groupCopy
	isShare bool
	// committed is what the cluster has, and finished counts the records above those offsets that a share group has finished.
	committed []committed
	topicIDs  map[string]uint64 // of a share group
	finished  int64

	// offsets is what the broker is to have, sorted by topic and partition.
	offsets   []broker.TopicOffset
	digests   digests
	topics    uint64 // Node.TopicsVersion when they were fitted to the replicas
	isLowered bool
	changed   bool // the broker was changed in this turn
}

type committed struct {
	broker.TopicOffset
	topicID uint64
}

func readGroup(c *fsm.Catalog, name string, onBroker *groupCopy) *group {
	g := &group{name: name, copy: onBroker}
	from := c.Consumers.Groups[name]
	if from == nil {
		return g
	}

	for tp, o := range from.Offsets {
		if t := c.Topics[tp.Topic]; t != nil && t.State != fsm.TopicDeleting {
			g.committed = append(g.committed, committed{broker.TopicOffset{Topic: t.Name, Partition: tp.Partition, Offset: o.Offset, Metadata: o.Metadata}, t.ID})
		}
	}
	if g.isShare = from.Shared != nil; g.isShare {
		g.topicIDs = make(map[string]uint64)
		for id := range from.Shared {
			g.topicIDs[c.Topics[id].Name] = id
		}
	}
	return g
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

		// A rebuild replaces the broker's topic, and the broker deletes that topic's offsets.
		maphash.WriteComparable(&partitions, r.uuid(c.topicID))
		maphash.WriteComparable(&partitions, fsm.TP{Topic: c.topicID, Partition: c.Partition})
		maphash.WriteComparable(&offsets, c.TopicOffset)
	}
	maphash.WriteComparable(&partitions, g.isShare)
	g.digests = digests{partitions.Sum64(), offsets.Sum64()}
	g.topics = r.version
}

func compareOffsets(a, b broker.TopicOffset) int {
	return cmp.Or(cmp.Compare(a.Topic, b.Topic), cmp.Compare(a.Partition, b.Partition))
}

func (g *group) isOutdated(refreshAfter time.Duration) bool {
	if broker.IsPermanent(g.copy.err) {
		return time.Since(g.copy.failedAt) >= retryAfter
	}
	if g.needsComparison() || g.copy.digests != g.digests {
		return true
	}
	return len(g.offsets) > 0 && time.Since(g.copy.written) >= refreshAfter
}

// needsComparison reports whether the broker may have an offset that it must not have.
func (g *group) needsComparison() bool {
	c := g.copy
	if c.written.IsZero() || c.digests.partitions != g.digests.partitions {
		return true
	}
	return c.hasOthers && c.topics != g.topics
}

// write brings the broker's group up to date. A node that stops finishes a group that it has begun, which may be deleted by then.
func (g *group) write(ctx context.Context, b *broker.Admin, r *replicas) {
	c := g.copy
	if c.err = context.Cause(ctx); c.err == nil {
		ctx, cancel := watch.WithGrace(ctx, time.Second)
		defer cancel()
		c.err = g.writeWithoutMembers(ctx, b, r)
		c.timedOut = errors.Is(c.err, context.DeadlineExceeded)
	}

	if c.err != nil {
		c.written = time.Time{}
		c.failedAt = time.Now()
		return
	}
	c.written = time.Now()
	c.digests = g.digests
}

func (g *group) writeWithoutMembers(ctx context.Context, b *broker.Admin, r *replicas) error {
	ctx, cancel := context.WithTimeout(ctx, requestsWithin)
	defer cancel()

	err := g.writeOffsets(ctx, b, r)
	if !errors.Is(err, broker.ErrGroupOccupied) {
		return err
	}
	if err := b.RemoveMembers(ctx, g.name); err != nil {
		return err
	}
	return g.writeOffsets(ctx, b, r)
}

func (g *group) writeOffsets(ctx context.Context, b *broker.Admin, r *replicas) (err error) {
	if g.needsComparison() {
		if err := g.deleteOutdated(ctx, b, r); err != nil {
			return err
		}
	}
	if len(g.offsets) == 0 {
		return nil
	}

	var missing int
	if g.isShare {
		missing, err = b.AlterShareOffsets(ctx, g.name, g.offsets)
	} else {
		missing, err = b.CommitOffsets(ctx, g.name, g.offsets)
	}
	if err != nil {
		return err
	}
	g.changed = true
	if g.isShare {
		g.copy.protocol = broker.ShareProtocol
	}
	if missing > 0 { // a rebuild has just deleted the topic
		return broker.ErrNoTopic
	}
	return nil
}

// deleteOutdated deletes the offsets that the cluster does not have, in the partitions that this node serves. It deletes the whole
// group if nothing is left of it, or if the broker would treat it as another kind of group; see the package's comment on expiry.
func (g *group) deleteOutdated(ctx context.Context, b *broker.Admin, r *replicas) error {
	c := g.copy
	has, err := b.GroupOffsets(ctx, g.name, c.protocol)
	if err != nil {
		return err
	}
	outdated, hasOthers := g.compare(has, r)
	c.hasOthers = hasOthers
	c.topics = g.topics

	if !hasOthers && g.mustBeDeleted(len(outdated) > 0) {
		err = b.DeleteGroup(ctx, g.name)
		if err == nil {
			c.protocol = ""
			g.changed = true
		}
	} else if len(outdated) > 0 && c.protocol != broker.ShareProtocol {
		err = b.DeleteOffsets(ctx, g.name, outdated)
		g.changed = true
	}
	if errors.Is(err, broker.ErrUnsupported) { // the current offsets matter more
		return nil
	}
	return err
}

func (g *group) mustBeDeleted(hasOutdated bool) bool {
	switch {
	case len(g.offsets) == 0:
		return hasOutdated
	case g.copy.protocol == broker.ShareProtocol:
		return hasOutdated || !g.isShare
	case g.isShare:
		return true
	}
	return g.copy.protocol != ""
}

func (g *group) compare(has map[string][]broker.GroupOffset, r *replicas) (outdated []broker.TopicOffset, hasOthers bool) {
	for topic, offsets := range has {
		for _, o := range offsets {
			at := broker.TopicOffset{Topic: topic, Partition: o.Partition}
			if _, wanted := slices.BinarySearchFunc(g.offsets, at, compareOffsets); wanted {
				continue
			}
			if r.serves(topic, o.Partition) && !g.hasCommitted(at) {
				outdated = append(outdated, at)
			} else {
				hasOthers = true
			}
		}
	}
	return outdated, hasOthers
}

// hasCommitted is for a partition whose replica was not served a moment ago.
func (g *group) hasCommitted(at broker.TopicOffset) bool {
	_, found := slices.BinarySearchFunc(g.committed, at, func(c committed, at broker.TopicOffset) int { return compareOffsets(c.TopicOffset, at) })
	return found
}
