package topicsettings

import (
	"maps"
	"math"
	"regexp"
	"slices"

	"lockstep/internal/kafkaconfig"
	"lockstep/proxy"
)

// retired are the topic settings that Kafka 4 removed, with Kafka 3's parsers. They are accepted so that existing applications
// keep working. The timestamp limit is converted to the two settings that replace it. The others have no effect, because all
// batches are stored in the newest format.
var retired = map[string]func(string) (value, problem string){
	kafkaconfig.TimestampDifferenceMaxMs: number(0, math.MaxInt64),
	"message.downconversion.enable":      boolean,
	"message.format.version":             release,
}

// Retired reports whether only brokers before Kafka 4 know a topic setting.
func Retired(name string) bool { return retired[name] != nil }

var releaseName = regexp.MustCompile(`^[0-9]+(\.[0-9]+){1,3}(-IV[0-9]+)?$`)

func release(v string) (string, string) {
	if !releaseName.MatchString(v) {
		return "", "must be a release of Kafka, such as 2.8"
	}
	return v, ""
}

// ForgetDifference runs before edits. If one sets or deletes message.timestamp.difference.max.ms, it removes the before and after
// limits that an earlier value was converted to, which it recognizes by their being equal.
func ForgetDifference(config map[string]string, edits []proxy.SettingEdit) {
	if !slices.ContainsFunc(edits, func(e proxy.SettingEdit) bool { return e.Name == kafkaconfig.TimestampDifferenceMaxMs }) {
		return
	}
	if config[kafkaconfig.TimestampAfterMaxMs] == config[kafkaconfig.TimestampBeforeMaxMs] {
		delete(config, kafkaconfig.TimestampAfterMaxMs)
		delete(config, kafkaconfig.TimestampBeforeMaxMs)
	}
}

// replaceRetired removes the retired settings. As in Kafka 3.6, the old timestamp limit replaces each unlimited new one.
func replaceRetired(config map[string]string) {
	for _, name := range []string{kafkaconfig.TimestampAfterMaxMs, kafkaconfig.TimestampBeforeMaxMs} {
		if both, set := config[kafkaconfig.TimestampDifferenceMaxMs]; set && (config[name] == "" || config[name] == forever) {
			config[name] = both
		}
	}
	maps.DeleteFunc(config, func(name, _ string) bool { return Retired(name) })
}
