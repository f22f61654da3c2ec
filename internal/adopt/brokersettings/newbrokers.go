package brokersettings

import (
	"maps"
	"strconv"
	"strings"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
)

// successors maps classes that Kafka 4 removed to their replacements.
var successors = map[string]string{
	"kafka.security.auth.SimpleAclAuthorizer": standardAuthorizer,
	"kafka.security.authorizer.AclAuthorizer": standardAuthorizer,

	oauthPackage + "secured.OAuthBearerLoginCallbackHandler":     oauthPackage + "OAuthBearerLoginCallbackHandler",
	oauthPackage + "secured.OAuthBearerValidatorCallbackHandler": oauthPackage + "OAuthBearerValidatorCallbackHandler",
}

const (
	standardAuthorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"
	oauthPackage       = "org.apache.kafka.common.security.oauthbearer."

	keySegment = "log.segment.bytes"
	// leastSegment is the smallest segment size that Kafka 4 accepts.
	leastSegment = 1 << 20
)

// ForKafka4 translates settings to the equivalent names and values of Kafka 4. TreatmentOf says which a new broker gets.
func ForKafka4(settings map[string]string) map[string]string {
	out := maps.Clone(settings)
	for key, value := range out {
		if class, dropped := successors[strings.TrimSpace(value)]; dropped {
			out[key] = class
		}
	}
	if n, err := strconv.Atoi(out[keySegment]); err == nil && n < leastSegment {
		out[keySegment] = strconv.Itoa(leastSegment)
	}
	const difference = "log." + kafkaconfig.TimestampDifferenceMaxMs
	if out["process.roles"] == "" && out["zookeeper.connect"] != "" && out[difference] == "" {
		out[difference] = synonyms.NoLimit // the default of every release with ZooKeeper
	}
	synonyms.SplitTimestampDifference(out, "log.")
	if before := "log.message.timestamp.before.max.ms"; out[before] == synonyms.NoLimit {
		delete(out, before) // Kafka 4's default, too
	}
	return out
}
