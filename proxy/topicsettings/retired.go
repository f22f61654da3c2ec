package topicsettings

import (
	"math"
	"regexp"

	"lockstep/internal/kafkaconfig"
)

// retired are the topic settings that Kafka 4 removed, with Kafka 3's parsers. Topics keep them, so that existing applications
// keep working. The timestamp limit stands in for the two settings that replace it. The others have no effect, because all
// batches are stored in the newest format.
var retired = map[string]definition{
	kafkaconfig.TimestampDifferenceMaxMs: {forever, number(0, math.MaxInt64)},
	kafkaconfig.DownConversion:           {"true", boolean},
	kafkaconfig.FormatVersion:            {"3.0-IV1", release},
}

// Retired reports whether only brokers before Kafka 4 know a topic setting.
func Retired(name string) bool { return retired[name].read != nil }

// RetiredDefault returns Kafka 3's default of a retired setting.
func RetiredDefault(name string) string { return retired[name].fallback }

var releaseName = regexp.MustCompile(`^[0-9]+(\.[0-9]+){1,3}(-IV[0-9]+)?$`)

func release(v string) (string, string) {
	if !releaseName.MatchString(v) {
		return "", "must be a release of Kafka, such as 2.8"
	}
	return v, ""
}

// differenceFor returns a topic's old timestamp limit if it applies to a setting. As in Kafka 3.6, it replaces each
// unlimited new one.
func differenceFor(config map[string]string, name string) (value string, applies bool) {
	if name != kafkaconfig.TimestampAfterMaxMs && name != kafkaconfig.TimestampBeforeMaxMs {
		return "", false
	}

	both, set := config[kafkaconfig.TimestampDifferenceMaxMs]
	return both, set && (config[name] == "" || config[name] == forever)
}
