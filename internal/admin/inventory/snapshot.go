package inventory

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"lockstep/fsm"
)

// ErrNotFound is returned for a topic or a group that is known not to exist.
var ErrNotFound = errors.New("does not exist")

// Snapshot is the cluster's topics and groups at one time. Its readers share it, and must not modify what it returns.
type Snapshot struct {
	*facts
	byID   map[uint64]*fsm.CatalogTopic
	states map[string]groupState // nil if the coordinator has not responded

	topicList []Topic
	groupList []Group
}

func newSnapshot(f *facts) *Snapshot {
	s := &Snapshot{facts: f, byID: make(map[uint64]*fsm.CatalogTopic, len(f.topics))}

	s.topicList = make([]Topic, 0, len(f.topics))
	for _, name := range slices.Sorted(maps.Keys(f.topics)) {
		t := f.topics[name]
		s.byID[t.ID] = t
		s.topicList = append(s.topicList, sumUpTopic(name, s.partitionsOf(t)))
	}

	s.addStates()
	s.groupList = make([]Group, 0, len(f.groups))
	for _, name := range slices.Sorted(maps.Keys(f.groups)) {
		s.groupList = append(s.groupList, s.sumUpGroup(name))
	}

	s.origin.Warnings = s.warnings()
	return s
}

// TakenBefore reports whether the snapshot may lack what existed at t.
func (s *Snapshot) TakenBefore(t time.Time) bool { return s.origin.Taken.Before(t) }

// Topics lists the topics.
func (s *Snapshot) Topics() TopicList { return TopicList{s.origin, s.topicList} }

// Groups lists the groups.
func (s *Snapshot) Groups() GroupList { return GroupList{s.origin, s.groupList} }

// missing returns the error for a name that the snapshot lacks. A stale catalog cannot tell that it does not exist.
func (s *Snapshot) missing(what, name string) error {
	if s.origin.Stale {
		return fmt.Errorf("node %d knows no %s %.255q, but its metadata may be out of date: run lockstep status", s.origin.NodeID, what, name)
	}
	return fmt.Errorf("%s %.255q %w: lockstep %ss lists all", what, name, ErrNotFound, what)
}

func (s *Snapshot) warnings() (all []string) {
	if s.origin.Stale {
		all = append(all, fmt.Sprintf("no majority confirms the metadata of node %d, so topics, groups and committed offsets may be out of date: "+
			"run lockstep status", s.origin.NodeID))
	}

	if n := s.partitionsWithoutEnd(); n > 0 {
		all = append(all, fmt.Sprintf("offsets and lag are unknown in %d of the partitions, because no leader responds", n))
	}

	for _, g := range s.groups {
		if g.lacksPositions {
			all = append(all, "the lag of some share groups is unknown, because a leader has not responded in time")
			break
		}
	}

	for _, id := range slices.Sorted(maps.Keys(s.reports)) {
		r := s.reports[id]
		switch {
		case r.err != nil:
			all = append(all, fmt.Sprintf("node %d reports no sizes, rates or group states: %v", id, r.err))
		case r.Broker.Error != "":
			all = append(all, fmt.Sprintf("the broker of node %d reports no sizes: %s", id, r.Broker.Error))
		}
	}
	return all
}

func (s *Snapshot) partitionsWithoutEnd() (n int) {
	for _, t := range s.topics {
		for number := range t.Opened {
			if _, known := s.logs[fsm.TP{Topic: t.ID, Partition: number}]; !known {
				n++
			}
		}
	}
	return n
}

// bounds returns a partition's log start and log end offsets.
func (s *Snapshot) bounds(tp fsm.TP) (start, end *int64) {
	log, known := s.logs[tp]
	if !known {
		return nil, nil
	}
	return new(log.Start), new(log.End)
}

// nodeID turns Kafka's -1 for "no node" into nil.
func nodeID(id int32) *int32 {
	if id <= 0 {
		return nil
	}
	return &id
}
