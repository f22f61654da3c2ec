package coordinator

import (
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
)

// Delete deletes an empty group and its offsets.
func (c *Coordinator) Delete(name string, done func(code int16)) {
	c.withGroup(name, func(g *group) {
		if g != nil && g.hasMembers() {
			done(kerr.NonEmptyGroup.Code)
			return
		}
		if g == nil && c.isUnknown(name) {
			c.respondUnknown(done)
			return
		}
		cmd := fsm.Control(fsm.KindDeleteGroup, consumers.DeleteGroup{Group: []byte(name), Epoch: int64(c.term)})
		if g.isShare() { // unload a share group only after the commit, or lookUpGroup would load it again
			c.proposeWithResult(g, cmd, func(fsm.Result) {
				c.unload(g)
				done(codeNone)
			}, func() { done(kerr.NotCoordinator.Code) })
			return
		}
		respond := done
		if g != nil { // unloading first is safe, because the Raft log orders any later join after the deletion
			c.unload(g)
			respond = func(code int16) {
				if code == kerr.GroupIDNotFound.Code { // the group existed only in memory
					code = codeNone
				}
				done(code)
			}
		}
		c.commitDeletion(cmd, respond)
	}, func() { done(kerr.NotCoordinator.Code) })
}

func (c *Coordinator) commitDeletion(cmd fsm.Command, done func(code int16)) {
	c.log.Propose(cmd, func(r fsm.Result, err error) {
		if err != nil {
			r.Code = kerr.NotCoordinator.Code
		}
		done(r.Code)
	})
}

// TopicPartitions names partitions of one topic.
type TopicPartitions struct {
	Topic      string
	Partitions []fsm.TP
}

// byTopicName merges the entries of each topic, and deduplicates partitions. It needs no lock.
func byTopicName(offsets []TopicPartitions) map[string][]fsm.TP {
	merged := make(map[string][]fsm.TP)
	for _, o := range offsets {
		merged[o.Topic] = append(merged[o.Topic], o.Partitions...)
	}
	for topic, partitions := range merged {
		merged[topic] = union(partitions, nil)
	}
	return merged
}

// DeleteOffsets deletes a group's offsets, except those of topics that a member subscribes to. done gets the subscribed topics.
func (c *Coordinator) DeleteOffsets(name string, offsets []TopicPartitions, done func(code int16, subscribed map[string]bool)) {
	if name == "" {
		done(kerr.InvalidGroupID.Code, nil)
		return
	}
	topics := byTopicName(offsets)
	c.withGroup(name, func(g *group) {
		if g != nil && g.state != empty && g.protocolType != consumerProtocol {
			done(kerr.NonEmptyGroup.Code, nil)
			return
		}
		deletion, subscribed := c.offsetDeletion(g, name, topics)
		cmd := fsm.Control(fsm.KindDeleteOffsets, deletion)
		if !c.fitsInEntry(cmd) {
			done(kerr.InvalidRequest.Code, nil)
			return
		}
		c.commitDeletion(cmd, func(code int16) { done(code, subscribed) })
	}, func() { done(kerr.NotCoordinator.Code, nil) })
}

// Expire deletes the offsets of topics that the group no longer subscribes to, if they were committed before cutoffMs on the replicated
// clock. As in Kafka, the group must be stable, because its subscriptions are unknown during a rebalance. Offsets that do not fit into one
// Raft entry are left for the next call.
func (c *Coordinator) Expire(name string, offsets []TopicPartitions, cutoffMs int64) {
	topics := byTopicName(offsets)
	c.withGroup(name, func(g *group) {
		if g == nil || !g.isStable(c.latestTopics()) || !g.hasKnownSubscriptions() {
			return
		}
		deletion, _ := c.offsetDeletion(g, name, topics)
		deletion.Before = cutoffMs
		for ; len(deletion.Partitions) > 0; deletion.Partitions = deletion.Partitions[:len(deletion.Partitions)/2] {
			if cmd := fsm.Control(fsm.KindDeleteOffsets, deletion); c.fitsInEntry(cmd) {
				c.commitDeletion(cmd, func(int16) {})
				return
			}
		}
	}, func() {})
}

// offsetDeletion builds the command for the topics that no member subscribes to. It also returns the subscribed topics.
func (c *Coordinator) offsetDeletion(g *group, name string, topics map[string][]fsm.TP) (consumers.DeleteOffsets, map[string]bool) {
	deletion := consumers.DeleteOffsets{Group: []byte(name), Epoch: int64(c.term)}
	subscribed := g.subscribedTopics(topics)
	for topic, partitions := range topics {
		if !subscribed[topic] {
			deletion.Partitions = append(deletion.Partitions, partitions...)
		}
	}
	return deletion, subscribed
}

// hasKnownSubscriptions reports whether the subscriptions of a group's members are known.
func (g *group) hasKnownSubscriptions() bool {
	return g.protocolType == consumerProtocol || g.typeName() == streamsProtocol
}

// subscribedTopics returns the topics that have a subscriber, or all of them if a member's metadata cannot be parsed. g may be nil.
func (g *group) subscribedTopics(topics map[string][]fsm.TP) map[string]bool {
	subscribed := make(map[string]bool)
	if g == nil || !g.hasKnownSubscriptions() {
		return subscribed
	}
	visit := func(names []string) {
		for _, name := range names {
			if _, asked := topics[name]; asked {
				subscribed[name] = true
			}
		}
	}
	if g.modern != nil {
		g.modern.kind.forEachSubscription(g.modern, visit)
	}
	for _, m := range g.memberList {
		var s kmsg.ConsumerMemberMetadata
		if err := s.ReadFrom(m.metadata(g.protocol)); err != nil {
			visit(slices.Collect(maps.Keys(topics)))
			break
		}
		visit(s.Topics)
	}
	return subscribed
}

// A DeleteGroups request may name any number of groups that do not exist. The functions below respond without writing to the Raft log.

// isUnknown reports whether a group that is not in memory is also absent from the catalog, with no commit in flight to create it.
func (c *Coordinator) isUnknown(name string) bool {
	return c.nonMemberCommits.Load() == 0 && !c.log.HasGroup(name)
}

// respondUnknown responds with GROUP_ID_NOT_FOUND after a quorum check, because a deposed coordinator may not know a new group.
func (c *Coordinator) respondUnknown(done func(code int16)) {
	c.unknownGroupDeletions = append(c.unknownGroupDeletions, done)
	if len(c.unknownGroupDeletions) == 1 {
		c.confirmUnknown()
	}
}

// confirmUnknown makes one quorum check for all waiting requests. Later requests wait for the next check.
func (c *Coordinator) confirmUnknown() {
	n := len(c.unknownGroupDeletions)
	c.log.ConfirmLeadership(func(err error) {
		c.mu.Lock()
		defer c.mu.Unlock()
		code := kerr.GroupIDNotFound.Code
		if err != nil {
			code = kerr.NotCoordinator.Code
		}
		for _, done := range c.unknownGroupDeletions[:n] {
			done(code)
		}
		c.unknownGroupDeletions = slices.Clone(c.unknownGroupDeletions[n:])
		if len(c.unknownGroupDeletions) > 0 {
			c.confirmUnknown()
		}
	})
}
