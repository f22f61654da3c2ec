// Package streams has the rules of streams groups (KIP-1071): what a topology needs of the topics, who gets which
// task, and what members are told. It keeps no members and has no clock; package coordinator does.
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

// The limits of one topology. The coordinator works on it while all other groups wait.
const (
	MaxSubtopologies = 1000
	MaxTopologyBytes = 256 << 10
	MaxPartitions    = 50_000 // that its subtopologies read together
)

type (
	subtopology      = kmsg.StreamsGroupHeartbeatRequestTopologySubtopology
	copartitionGroup = kmsg.StreamsGroupHeartbeatRequestTopologySubtopologyCopartitionGroup
)

// Topology is what an application's members run. It is never modified.
type Topology struct {
	Epoch int32
	// Encoded is how the catalog has it. Equal topologies have equal bytes.
	Encoded []byte

	subtopologies []subtopology  // sorted by id; tasks refer to them by index
	byID          map[string]int // index by subtopology id
	readers       map[string]int // by topic, the index of the subtopology that reads it
}

// Rejection is the error code and message of a heartbeat's response.
type Rejection struct {
	Code    int16
	Message string
}

func reject(err *kerr.Error, format string, args ...any) *Rejection {
	return &Rejection{err.Code, fmt.Sprintf(format, args...)}
}

func invalidTopology(format string, args ...any) *Rejection {
	return reject(kerr.StreamsInvalidTopology, format, args...)
}

// newTopology validates and normalizes a member's topology. The result does not alias sent.
func newTopology(sent *kmsg.StreamsGroupHeartbeatRequestTopology) (*Topology, *Rejection) {
	switch {
	case sent.Epoch < 0:
		return nil, invalidTopology("Topology epoch must be non-negative.")
	case len(sent.Subtopologies) > MaxSubtopologies:
		return nil, invalidTopology("A topology may have %d subtopologies: split the application.", MaxSubtopologies)
	}
	plain := &kmsg.StreamsGroupHeartbeatRequestTopology{Epoch: sent.Epoch}
	for i := range sent.Subtopologies {
		plain.Subtopologies = append(plain.Subtopologies, normalized(&sent.Subtopologies[i]))
	}
	slices.SortFunc(plain.Subtopologies, func(a, b subtopology) int { return cmp.Compare(a.SubtopologyID, b.SubtopologyID) })
	encoded := (&kmsg.StreamsGroupHeartbeatRequest{Topology: plain}).AppendTo(nil)
	if len(encoded) > MaxTopologyBytes {
		return nil, invalidTopology("A topology may have %d bytes, and this one has %d: split the application.", MaxTopologyBytes, len(encoded))
	}
	t, err := ReadTopology(encoded)
	if err != nil {
		return nil, invalidTopology("%v", err)
	}
	return t, nil
}

// normalized returns a subtopology without tagged fields, and with its sets in order.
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

// ReadTopology is the inverse of Encoded.
func ReadTopology(encoded []byte) (*Topology, error) {
	var req kmsg.StreamsGroupHeartbeatRequest
	if err := req.ReadFrom(encoded); err != nil || req.Topology == nil {
		return nil, errors.New("the topology cannot be read")
	}
	t := &Topology{Epoch: req.Topology.Epoch, Encoded: encoded, subtopologies: req.Topology.Subtopologies,
		byID: make(map[string]int), readers: make(map[string]int)}
	for i := range t.subtopologies {
		s := &t.subtopologies[i]
		if _, twice := t.byID[s.SubtopologyID]; twice {
			return nil, fmt.Errorf("two subtopologies have the id %.100q", s.SubtopologyID)
		}
		if err := checkNumbers(s); err != nil {
			return nil, fmt.Errorf("subtopology %.100q: %w", s.SubtopologyID, err)
		}
		t.byID[s.SubtopologyID] = i
		for _, name := range inputsOf(s) {
			t.readers[name] = i
		}
	}
	return t, nil
}

func checkNumbers(s *subtopology) error {
	outside := func(places []int16, n int) bool {
		return slices.ContainsFunc(places, func(i int16) bool { return i < 0 || int(i) >= n })
	}
	for _, g := range s.CopartitionGroups {
		if outside(g.SourceTopics, len(s.SourceTopics)) || outside(g.RepartitionSourceTopics, len(s.RepartitionSourceTopics)) {
			return errors.New("a copartition group names a topic that it does not read")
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
