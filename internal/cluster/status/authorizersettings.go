package status

import (
	"maps"
	"slices"
	"strings"

	"lockstep/internal/cluster/announce"
	"lockstep/internal/sys/finding"
	"lockstep/internal/sys/words"
)

// addAuthorizerSettings compares the running brokers that have an authorizer. The most lenient of them decides for all, because
// its node commits what it allows. A node that announces no settings is not compared.
//
// A difference is only a warning, because Kafka hides the values, and the brokers must differ during a rolling change.
func (s *Cluster) addAuthorizerSettings(announced map[int32]*announce.Announcement) {
	with := make(map[string][]int32)
	without := make(map[string][]int32)
	for _, id := range slices.Sorted(maps.Keys(announced)) {
		b := announced[id].Broker
		for key, set := range b.AuthorizerSettings {
			switch {
			case !b.Up: // it may come back with another file
			case set:
				with[key] = append(with[key], id)
			default:
				without[key] = append(without[key], id)
			}
		}
	}

	for _, key := range slices.Sorted(maps.Keys(with)) {
		if without[key] == nil {
			continue
		}

		f := finding.New(finding.AuthorizersDiffer, "%s is set on %s, and not on %s: the most lenient broker decides for the whole cluster",
			key, brokersOf(with[key]), brokersOf(without[key]))
		if key == "super.users" { // the nodes need it
			f = f.WithNext("give every broker the same super.users, and restart them one at a time")
		}
		s.add(f)
	}
}

func brokersOf(nodes []int32) string {
	if len(nodes) == 1 {
		return "the broker of node " + itoa(nodes[0])
	}

	return "the brokers of nodes " + strings.Join(words.Each(nodes), ", ")
}
