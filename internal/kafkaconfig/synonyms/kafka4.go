package synonyms

import (
	"maps"

	"lockstep/internal/kafkaconfig"
)

// ForKafka4 returns a topic's configs with the same effect, under the names that Kafka 4 knows.
func ForKafka4(config map[string]string) map[string]string {
	out := maps.Clone(config)
	SplitTimestampDifference(out, "")

	delete(out, kafkaconfig.DownConversion)
	delete(out, kafkaconfig.FormatVersion)
	delete(out, kafkaconfig.InheritedPolicy)
	return out
}
