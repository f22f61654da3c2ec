package topicdefaults

import (
	"maps"
	"slices"

	"lockstep/internal/kafkaconfig/synonyms"
)

// Difference is a setting that differs between the nodes' brokers.
type Difference struct {
	Setting        string           `json:"setting"` // the topic config name
	Broker         string           `json:"broker"`  // the broker config that it defaults to
	Nodes          map[int32]string `json:"nodes"`
	EffectiveValue string           `json:"counts"`
}

// Differences compares the brokers' settings, given by node, without a catalog (the cluster's stored defaults).
func Differences(nodes map[int32]map[string]string) []Difference {
	k := knowledge{nodes: maps.Clone(nodes)}
	k.inherit()
	return (&State{Nodes: k.nodes, Merged: merge(k.nodes)}).Differences()
}

// Differences returns the differing settings, sorted by name.
func (s *State) Differences() []Difference {
	out := []Difference{}
	for _, name := range slices.Sorted(maps.Keys(s.Merged)) {
		d := Difference{Setting: name, Broker: synonyms.BrokerSettingOf(name), Nodes: make(map[int32]string), EffectiveValue: s.Merged[name]}
		same := true
		for id, settings := range s.Nodes {
			value, ok := settings[name]
			if !ok {
				continue // a broker of another version may not have this setting
			}
			d.Nodes[id] = value
			same = same && value == d.EffectiveValue
		}
		if !same {
			out = append(out, d)
		}
	}
	return out
}
