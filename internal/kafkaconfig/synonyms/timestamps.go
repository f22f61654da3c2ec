package synonyms

import (
	"math"
	"strconv"

	"lockstep/internal/kafkaconfig"
)

// The limits of timestamps are the only defaults of topics in which Kafka's releases since 2.5 differ.
// Before 4 there were none; Kafka 4 refuses a record that is more than an hour ahead (KIP-1030).

// TimestampLimits replace kafkaconfig.TimestampDifferenceMaxMs from Kafka 3.6 on.
var TimestampLimits = []string{kafkaconfig.TimestampAfterMaxMs, kafkaconfig.TimestampBeforeMaxMs}

// NoLimit is the value that lets every timestamp in.
var NoLimit = strconv.FormatInt(math.MaxInt64, 10)

// SplitTimestampDifference replaces kafkaconfig.TimestampDifferenceMaxMs with TimestampLimits, in place, and reports whether it
// was set. As in Kafka, it overrides only limits that are unset or NoLimit. prefix is "log." for broker settings.
func SplitTimestampDifference(settings map[string]string, prefix string) bool {
	both := settings[prefix+kafkaconfig.TimestampDifferenceMaxMs]
	if both == "" {
		return false
	}
	delete(settings, prefix+kafkaconfig.TimestampDifferenceMaxMs)
	for _, name := range TimestampLimits {
		if own := settings[prefix+name]; own == "" || own == NoLimit {
			settings[prefix+name] = both
		}
	}
	return true
}

// Pseudo-settings in a broker's topic defaults. They describe where its values come from.
const (
	// BeforeKafka4 is there if the broker knows kafkaconfig.TimestampDifferenceMaxMs, or is not Kafka and so lacks the
	// one-hour limit.
	BeforeKafka4 = "lockstep.before.kafka4"
	// Unset lists the timestamp limits that are not set explicitly. Only a broker without BeforeKafka4 has it.
	Unset = "lockstep.unset"
	// RetentionUnknown is there if the broker does not say how long it keeps records, or is not trusted.
	RetentionUnknown = "lockstep.retention.unknown"
	// RequestBytes is the broker's socket.request.max.bytes. It is missing if the broker is not trusted.
	RequestBytes = "lockstep.request.bytes"
)
