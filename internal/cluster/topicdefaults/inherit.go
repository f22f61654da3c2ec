package topicdefaults

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
)

// A cluster that has had a broker before Kafka 4 keeps that broker's limits of timestamps, in the catalog.
// They take the place of Kafka 4's own, so a value that somebody has set counts as ever.

// isSetting tells a topic's setting from what else a node reports of its broker in the same map.
func isSetting(name string) bool { return !strings.HasPrefix(name, "lockstep.") }

// inherited returns the limits of the brokers before Kafka 4, or else those that the catalog has kept.
func (k knowledge) inherited() map[string]string {
	earlier := maps.Clone(k.nodes)
	maps.DeleteFunc(earlier, func(_ int32, settings map[string]string) bool { return settings[synonyms.BeforeKafka4] == "" })
	reported, out := merge(earlier), make(map[string]string)
	for _, name := range synonyms.TimestampLimits {
		// What is set for the cluster hides the broker's own value, and may be deleted again.
		_, set := k.kept.Set[synonyms.BrokerSettingOf(name)]
		kept, known := k.kept.InForce[name]
		switch value, told := reported[name]; {
		case told && !set:
			out[name] = value
		case known:
			out[name] = kept
		case told:
			out[name] = synonyms.NoLimit
		}
	}
	return out
}

// inherit gives the inherited limits to the brokers that have none set. A broker whose retention is
// unknown gets the one in force, and in a new cluster an unlimited one: a guess must delete nothing.
func (k knowledge) inherit() {
	for id, settings := range k.nodes {
		if settings[synonyms.RetentionUnknown] != "" {
			k.nodes[id] = maps.Clone(settings)
			for _, name := range []string{kafkaconfig.RetentionMs, kafkaconfig.RetentionBytes} {
				k.nodes[id][name] = cmp.Or(k.kept.InForce[name], "-1")
			}
		}
	}
	for name, value := range k.inherited() {
		for id, settings := range k.nodes {
			if slices.Contains(splitList(settings[synonyms.Unset]), name) {
				k.nodes[id] = maps.Clone(settings)
				k.nodes[id][name] = value
			}
		}
	}
}

// goneInKafka4 are the defaults of topics that only earlier brokers take.
var goneInKafka4 = []string{"log." + kafkaconfig.TimestampDifferenceMaxMs, "log.message.format.version", "log.message.downconversion.enable"}
