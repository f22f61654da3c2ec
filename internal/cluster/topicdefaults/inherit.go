package topicdefaults

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
)

// Kafka 4 changed the default timestamp limits. A cluster that has had an older broker keeps that broker's limits in the
// catalog. They replace only Kafka 4's built-in defaults; an explicitly set value still wins.

// isSetting distinguishes topic configs from the "lockstep." pseudo-entries that nodes send in the same map.
func isSetting(name string) bool { return !strings.HasPrefix(name, "lockstep.") }

// inherited returns the timestamp limits of the brokers older than Kafka 4, or else those stored in the catalog.
func (k knowledge) inherited() map[string]string {
	earlier := maps.Clone(k.nodes)
	maps.DeleteFunc(earlier, func(_ int32, settings map[string]string) bool { return settings[synonyms.BeforeKafka4] == "" })
	reported := merge(earlier)
	out := make(map[string]string)
	for _, name := range synonyms.TimestampLimits {
		// A cluster-wide config masks the broker's own value, and may be deleted later, so it is not inherited.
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

// inherit applies the inherited limits to the brokers that set none. A broker whose retention is unknown gets the current
// effective retention, or unlimited in a new cluster, so that a guess never deletes records.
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

// goneInKafka4 are the broker configs that Kafka 4 removed.
var goneInKafka4 = []string{"log." + kafkaconfig.TimestampDifferenceMaxMs, "log.message.format.version", "log.message.downconversion.enable"}
