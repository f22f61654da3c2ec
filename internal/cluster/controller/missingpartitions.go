package controller

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
	"lockstep/fsm/changes"
	"lockstep/internal/raft/raftnode"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/watch"
)

// A state that was stored below feature level 12 may lack the partitions of a topic, because a leader whose catalog had diverged
// could close them. All nodes then agree on a state that serves no client, so comparing the nodes does not reveal the problem.
// Instead, each Raft group's leader checks its partitions against the catalog.

const missingPartitionsEvery = 2 * time.Second

// MissingPartitionFindings reports the topics whose partitions are missing from a Raft group that this node leads. Any goroutine
// may call it.
func (c *Controller) MissingPartitionFindings() []finding.Finding { return c.missingPartitions.Get() }

func (c *Controller) missingPartitionsLoop(ctx context.Context) {
	checks := make(map[uint32]*partitionCheck)
	for watch.Pause(ctx, missingPartitionsEvery) {
		var found []finding.Finding
		for _, g := range c.node.Groups() {
			if checks[g.ID] == nil {
				checks[g.ID] = new(partitionCheck)
			}
			if names := c.topicsWithMissingPartitions(ctx, g, checks[g.ID]); len(names) > 0 {
				found = append(found, missingPartitionsFinding(g.ID, names))
			}
		}
		c.missingPartitions.Set(found)
	}
}

func missingPartitionsFinding(group uint32, names []string) finding.Finding {
	topics := "topic " + slices.Min(names)
	if len(names) > 1 {
		topics += fmt.Sprintf(" and of %d more", len(names)-1)
	}
	return finding.New(finding.Diverged, "Raft group %d is missing partitions of %s, which the catalog still lists, so clients cannot use them", group, topics).
		WithNext("copy what you need from the topic's other partitions, delete the topic with any Kafka client, and then restore it from the backup or create it again")
}

// topicsWithMissingPartitions returns the names of the topics that have an opened partition which is certainly missing from a
// group.
//
// The order of the reads rules out a false alarm from replication lag. The catalog lists a partition as opened only after the
// group has opened it, so a leader that verifies its leadership after the first read has applied the opening. The catalog marks a
// topic as deleted before the group closes it, so a catalog that is brought up to date after the group was read shows the
// deletion.
func (c *Controller) topicsWithMissingPartitions(ctx context.Context, g *raftnode.Group, check *partitionCheck) (names []string) {
	if g.Leading.Get() == nil {
		return nil
	}
	ctx, cancel := c.withTimeout(ctx, submitTimeout)
	defer cancel()

	topics := topicsMissingFrom(g, check.topicsToCheck(g, c.node.Catalog()))
	check.suspects = topics
	if len(topics) == 0 || g.VerifyLeader(ctx) != nil {
		return nil
	}
	topics = topicsMissingFrom(g, topics)
	if len(topics) == 0 || c.requests.CatalogCurrent(ctx) != nil {
		return nil
	}

	c.node.Catalog().Read(func(s *fsm.Group) {
		for _, t := range topics {
			if now := s.Catalog.Topics[t.ID]; now != nil && now.State != fsm.TopicDeleting {
				names = append(names, t.Name)
			}
		}
	})
	return names
}

// partitionCheck is what the checks of one Raft group have seen. A topic that had all its partitions can lose one only if the group
// closes it, or if the catalog changes the topic.
type partitionCheck struct {
	partitions, topics changes.Cursor
	suspects           []*fsm.CatalogTopic // lacked a partition at the last check
}

// topicsToCheck returns the topics that may lack a partition in g, without those that are being deleted.
func (c *partitionCheck) topicsToCheck(g, catalog *raftnode.Group) (topics []*fsm.CatalogTopic) {
	var ids []uint64
	for _, t := range c.suspects {
		ids = append(ids, t.ID)
	}
	g.Read(func(s *fsm.Group) {
		partitions, complete := s.ChangedPartitions(&c.partitions)
		if !complete {
			c.topics = changes.Cursor{}
		}
		for _, tp := range partitions {
			if s.Partitions[tp] == nil {
				ids = append(ids, tp.Topic)
			}
		}
	})

	catalog.Read(func(s *fsm.Group) {
		changed, complete := s.Catalog.ChangedTopics(&c.topics)
		if !complete {
			changed = slices.Collect(maps.Keys(s.Catalog.Topics))
		}
		ids = append(ids, changed...)
		slices.Sort(ids)
		for _, id := range slices.Compact(ids) {
			if t := s.Catalog.Topics[id]; t != nil && t.State != fsm.TopicDeleting {
				topics = append(topics, t)
			}
		}
	})
	return topics
}

// topicsMissingFrom returns the topics for which the catalog lists an opened partition in g that g's state does not contain.
func topicsMissingFrom(g *raftnode.Group, topics []*fsm.CatalogTopic) (missing []*fsm.CatalogTopic) {
	g.Read(func(s *fsm.Group) {
		for _, t := range topics {
			for n, group := range t.Groups[:t.Opened] {
				if group == g.ID && s.Partitions[fsm.TP{Topic: t.ID, Partition: int32(n)}] == nil {
					missing = append(missing, t)
					break
				}
			}
		}
	})
	return missing
}
