// Package streams implements the rules of streams groups (KIP-1071): which topics a topology needs, how tasks are assigned, and what a
// heartbeat response contains. The members and all timers belong to package coordinator.
package streams

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Limits for one topology. They are needed because all other groups wait while the coordinator processes a topology.
const (
	MaxSubtopologies = 1000
	MaxTopologyBytes = 256 << 10
	MaxPartitions    = 50_000 // the sum over the inputs of all subtopologies
)

type (
	subtopology      = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
	copartitionGroup = kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup
)

// Topology is the processing topology of a Kafka Streams application. It is never modified.
type Topology struct {
	Epoch int32
	// Encoded is the form that the catalog stores. Equal topologies have equal bytes.
	Encoded []byte

	subtopologies []subtopology  // sorted by id; tasks refer to them by index
	byID          map[string]int // index by subtopology id
	readers       map[string]int // by topic, the index of the subtopology that reads it
}

// Refusal is the error code and message of a heartbeat's response.
type Refusal struct {
	Code    int16
	Message string
}

func refusalf(err *kerr.Error, format string, args ...any) *Refusal {
	return &Refusal{err.Code, fmt.Sprintf(format, args...)}
}

func invalidTopology(format string, args ...any) *Refusal {
	return refusalf(kerr.StreamsInvalidTopology, format, args...)
}

// newTopology validates and normalizes a member's topology. The result does not alias sent.
func newTopology(sent *kmsg.StreamsGroupHeartbeatRequestTopology) (*Topology, *Refusal) {
	switch {
	case sent.Epoch < 0:
		return nil, invalidTopology("Topology epoch must be non-negative.")
	case len(sent.Subtopologies) > MaxSubtopologies:
		return nil, invalidTopology("A topology may have at most %d subtopologies: split the application.", MaxSubtopologies)
	}
	canonical := &kmsg.StreamsGroupHeartbeatRequestTopology{Epoch: sent.Epoch}
	for i := range sent.Subtopologies {
		canonical.Subtopologies = append(canonical.Subtopologies, normalized(&sent.Subtopologies[i]))
	}
	slices.SortFunc(canonical.Subtopologies, func(a, b subtopology) int { return cmp.Compare(a.SubtopologyID, b.SubtopologyID) })
	encoded := (&kmsg.StreamsGroupHeartbeatRequest{Topology: canonical}).AppendTo(nil)
	if len(encoded) > MaxTopologyBytes {
		return nil, invalidTopology("The topology has %d bytes, but the limit is %d: split the application.",
			len(encoded), MaxTopologyBytes)
	}
	t, err := ReadTopology(encoded)
	if err != nil {
		return nil, invalidTopology("%v", err)
	}
	return t, nil
}

// normalized returns a subtopology without tagged fields, and with its topic configs and copartition indexes sorted.
func normalized(s *subtopology) subtopology {
	topics := func(sent []kmsg.TopicInfo) (all []kmsg.TopicInfo) {
		for _, t := range sent {
			one := kmsg.TopicInfo{Topic: t.Topic, NumPartitions: t.NumPartitions, ReplicationFactor: t.ReplicationFactor}
			for _, c := range t.Configs {
				one.Configs = append(one.Configs, kmsg.TopicInfoConfig{Key: c.Key, Value: c.Value})
			}
			slices.SortStableFunc(one.Configs, func(a, b kmsg.TopicInfoConfig) int { return cmp.Compare(a.Key, b.Key) })
			all = append(all, one)
		}
		return all
	}
	out := subtopology{SubtopologyID: s.SubtopologyID, SourceTopics: s.SourceTopics, RepartitionSinkTopics: s.RepartitionSinkTopics,
		RepartitionSourceTopics: topics(s.RepartitionSourceTopics), StateChangelogTopics: topics(s.StateChangelogTopics)}
	for _, g := range s.CopartitionGroups {
		out.CopartitionGroups = append(out.CopartitionGroups, copartitionGroup{SourceTopics: slices.Sorted(slices.Values(g.SourceTopics)),
			RepartitionSourceTopics: slices.Sorted(slices.Values(g.RepartitionSourceTopics))})
	}
	return out
}

// ReadTopology decodes and validates the bytes of Topology.Encoded.
func ReadTopology(encoded []byte) (*Topology, error) {
	var req kmsg.StreamsGroupHeartbeatRequest
	if err := req.ReadFrom(encoded); err != nil || req.Topology == nil {
		return nil, errors.New("the topology cannot be decoded")
	}
	t := &Topology{Epoch: req.Topology.Epoch, Encoded: encoded, subtopologies: req.Topology.Subtopologies,
		byID: make(map[string]int), readers: make(map[string]int)}
	for i := range t.subtopologies {
		s := &t.subtopologies[i]
		if _, duplicate := t.byID[s.SubtopologyID]; duplicate {
			return nil, fmt.Errorf("two subtopologies have the id %.100q", s.SubtopologyID)
		}
		if err := validateSubtopology(s); err != nil {
			return nil, fmt.Errorf("subtopology %.100q: %w", s.SubtopologyID, err)
		}
		t.byID[s.SubtopologyID] = i
		for _, name := range inputsOf(s) {
			t.readers[name] = i
		}
	}
	return t, nil
}

func validateSubtopology(s *subtopology) error {
	outOfRange := func(indexes []int16, n int) bool {
		return slices.ContainsFunc(indexes, func(i int16) bool { return i < 0 || int(i) >= n })
	}
	for _, g := range s.CopartitionGroups {
		if outOfRange(g.SourceTopics, len(s.SourceTopics)) || outOfRange(g.RepartitionSourceTopics, len(s.RepartitionSourceTopics)) {
			return errors.New("a copartition group refers to a topic that the subtopology does not read")
		}
	}
	if slices.ContainsFunc(s.RepartitionSourceTopics, func(t kmsg.TopicInfo) bool { return t.NumPartitions < 0 }) {
		return errors.New("a repartition topic has a negative number of partitions")
	}
	return nil
}

// inputsOf returns the topics that a subtopology reads.
func inputsOf(s *subtopology) []string {
	return append(slices.Clone(s.SourceTopics), namesOf(s.RepartitionSourceTopics)...)
}

func namesOf(topics []kmsg.TopicInfo) []string {
	names := make([]string, len(topics))
	for i := range topics {
		names[i] = topics[i].Topic
	}
	return names
}

// Inputs returns the topics whose offsets members commit.
func (t *Topology) Inputs() []string { return slices.Collect(maps.Keys(t.readers)) }

// Topics returns the input and changelog topics.
func (t *Topology) Topics() (names []string) {
	for i := range t.subtopologies {
		s := &t.subtopologies[i]
		names = append(append(names, inputsOf(s)...), namesOf(s.StateChangelogTopics)...)
	}
	return names
}
