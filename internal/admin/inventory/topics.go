package inventory

import (
	"cmp"
	"slices"

	"lockstep/fsm"
)

// Topic describes one topic.
func (s *Snapshot) Topic(name string) (TopicDetail, error) {
	t := s.topics[name]
	if t == nil {
		return TopicDetail{}, s.missing("topic", name)
	}

	partitions := s.partitionsOf(t)
	return TopicDetail{s.origin, sumUpTopic(name, partitions), partitions}, nil
}

func (s *Snapshot) partitionsOf(t *fsm.CatalogTopic) []Partition {
	shown := s.view.Topics.Named(t.Name)
	all := make([]Partition, t.Opened)
	for number := range t.Opened {
		tp := fsm.TP{Topic: t.ID, Partition: number}
		p := Partition{Partition: number, RaftGroup: t.Groups[number]}
		p.Replicas, p.Complete = s.replicas(p.RaftGroup, tp)
		p.StartOffset, p.EndOffset = s.bounds(tp)
		p.SizeBytes = s.sizeOf(t.Name, &p)

		// A node that is cut off names former leaders in Metadata, so the view alone does not tell.
		leader := s.leaders[p.RaftGroup]
		if leader > 0 && shown != nil && shown.ID == t.ID && int(number) < len(shown.Partitions) {
			p.Leader = nodeID(shown.Partitions[number].Leader)
			p.disksFull = shown.Partitions[number].Full
		}
		if rate, known := s.reports[leader].Rates[t.ID][number]; known {
			p.RecordsPerSecond = &rate
		}
		all[number] = p
	}
	return all
}

// sizeOf ignores incomplete replicas: one that is being copied would make the partition look small.
func (s *Snapshot) sizeOf(topic string, p *Partition) (size *int64) {
	for _, id := range p.Complete {
		bytes, known := s.reports[id].Broker.Sizes[topic][p.Partition]
		if known && (size == nil || id == s.leaders[p.RaftGroup]) {
			size = new(bytes)
		}
	}
	return size
}

func (p *Partition) incomplete() int { return len(p.Replicas) - len(p.Complete) }

func sumUpTopic(name string, partitions []Partition) Topic {
	t := Topic{Name: name, PartitionCount: len(partitions), SizeBytes: new(int64), RecordsPerSecond: new(float64), Leaders: []int32{}}
	worst := &partitions[0]
	for i := range partitions {
		p := &partitions[i]
		t.SizeBytes = add(t.SizeBytes, p.SizeBytes)
		t.RecordsPerSecond = add(t.RecordsPerSecond, p.RecordsPerSecond)
		t.RaftGroups = insertOnce(t.RaftGroups, p.RaftGroup)
		t.DisksFull = t.DisksFull || p.disksFull

		if p.Leader == nil {
			t.Leaderless++
		} else {
			t.Leaders = insertOnce(t.Leaders, *p.Leader)
		}

		if p.incomplete() > 0 {
			t.UnderReplicated++
		}
		if p.incomplete() > worst.incomplete() {
			worst = p
		}
	}

	t.ReplicaCount = len(worst.Replicas)
	t.CompleteCount = len(worst.Complete)
	if t.RecordsPerSecond != nil {
		*t.RecordsPerSecond = rounded(*t.RecordsPerSecond)
	}
	return t
}

// add adds a term to sum, in place. It returns nil if either is unknown.
func add[T int64 | float64](sum, term *T) *T {
	if sum == nil || term == nil {
		return nil
	}

	*sum += *term
	return sum
}

func insertOnce[T cmp.Ordered](sorted []T, v T) []T {
	i, found := slices.BinarySearch(sorted, v)
	if found {
		return sorted
	}
	return slices.Insert(sorted, i, v)
}
