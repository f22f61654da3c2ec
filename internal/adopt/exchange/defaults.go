package exchange

import (
	"errors"
	"fmt"
	"strings"

	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
)

// retentionConfigs are the defaults that govern the deletion of records and of committed offsets.
var retentionConfigs = []string{kafkaconfig.CleanupPolicy, kafkaconfig.DeleteRetentionMs, kafkaconfig.MaxCompactionLagMs,
	kafkaconfig.MinCompactionLagMs, kafkaconfig.RetentionBytes, kafkaconfig.RetentionMs, synonyms.OffsetsRetention}

// shortened lists the topic defaults that would retain less without the local broker. The cluster uses the value that retains
// most, and the new broker's settings are not known yet.
func shortened(s *topicdefaults.State, others []int32) (string, error) {
	if !s.Complete {
		return "", errors.New("the brokers' defaults for topics are not known yet")
	}
	for _, id := range others {
		if _, known := s.Nodes[id]; !known {
			return "", fmt.Errorf("node %d has not reported its broker's defaults for topics yet", id)
		}
	}
	var changes []string
	for _, name := range retentionConfigs {
		var values []string
		for _, id := range others {
			if value, known := s.Nodes[id][name]; known {
				values = append(values, value)
			}
		}
		now, inForce := s.Merged[name]
		if !inForce || values == nil { // the new broker alone is no majority, and so cannot lower it
			continue
		}
		if then := keepsMost(name, values...); keepsMost(name, then, now) != keepsMost(name, then, then) {
			changes = append(changes, fmt.Sprintf("%s from %s to %s", synonyms.BrokerSettingOf(name), now, then))
		}
	}
	return strings.Join(changes, ", "), nil
}

// keepsMost returns, of these brokers' values, the one that retains most.
func keepsMost(name string, values ...string) string {
	brokers := make(map[int32]map[string]string)
	for i, value := range values {
		brokers[int32(i)] = map[string]string{name: value}
	}
	if d := topicdefaults.Differences(brokers); len(d) > 0 {
		return d[0].EffectiveValue
	}
	return values[0]
}
