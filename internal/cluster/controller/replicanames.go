package controller

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"lockstep/fsm"
	"lockstep/internal/cluster/announce"
	"lockstep/internal/replica/apply"
	"lockstep/internal/replica/replicastate"
)

// A table of replica states has only ids. This file finds the words for messages about it.

// topicName returns the name of a topic that a report lists.
func (l *links) topicName(rep *announce.GroupReport, topic uint64) (name string) {
	if i := slices.IndexFunc(rep.Reasons, func(p apply.PartitionStatus) bool { return p.TopicID == topic }); i >= 0 {
		return rep.Reasons[i].Topic
	}

	name = fmt.Sprintf("the topic with id %d", topic)
	l.node.Catalog().Read(func(g *fsm.Group) {
		if t := g.Catalog.Topics[topic]; t != nil {
			name = t.Name
		}
	})
	return name
}

// checkOnline fails if a node knows of a partition that is offline for another reason than that its topic is new.
func checkOnline(node int32, rep *announce.GroupReport) error {
	offline := rep.Table.Select(func(s replicastate.State) bool {
		return !s.IsServed() && s != replicastate.New && s != replicastate.Opening
	})
	if len(offline) == 0 {
		return nil
	}

	for _, p := range rep.Reasons {
		if offline.Has(p.TP()) {
			return errors.New(strings.TrimSuffix(partitionIs(p.Topic, p.Partition, p.State, node)+": "+p.Reason, ": "))
		}
	}
	return fmt.Errorf("%d partitions of Raft group %d are offline on node %d", offline.Len(), rep.Group, node)
}

func partitionIs(topic string, partition int32, state replicastate.State, node int32) string {
	return fmt.Sprintf("partition %s/%d is %s on node %d", topic, partition, state, node)
}
