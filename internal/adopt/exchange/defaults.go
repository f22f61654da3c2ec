package exchange

import (
	"errors"
	"fmt"
	"strings"

	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
)

// retentionConfigs are the defaults that govern the deletion of records.
var retentionConfigs = []string{kafkaconfig.CleanupPolicy, kafkaconfig.DeleteRetentionMs, kafkaconfig.MaxCompactionLagMs,
	kafkaconfig.MinCompactionLagMs, kafkaconfig.RetentionBytes, kafkaconfig.RetentionMs}

// checkDefaults reports the defaults under which the other brokers would delete records or committed offsets earlier.
func checkDefaults(s *topicdefaults.State, others []int32, found func(kind, what, next string)) error {
	records, err := shortened(s, others, retentionConfigs...)
	if err != nil {
		return err
	}
	if records != "" {
		found(Defaults, "the other brokers have a shorter retention, so topics without a value of their own would lose records by "+
			"a change of "+records,
			"set the present value for all brokers, through a node, with kafka-configs.sh --alter --entity-type brokers --entity-default --add-config")
	}

	offsets, err := shortened(s, others, synonyms.OffsetsRetention)
	if offsets != "" { // Kafka cannot change this setting while it runs
		found(Defaults, "the other brokers keep committed offsets for a shorter time, so idle groups would lose them by a change of "+offsets,
			"set the present value in the other brokers' files, or as groups.offsets_retention on all nodes, and restart them one at a time")
	}
	return err
}

// shortened lists those of the named defaults that would retain less without the local broker. The cluster uses the value that retains
// most, and the new broker's settings are not known yet.
func shortened(s *topicdefaults.State, others []int32, names ...string) (string, error) {
	if !s.Complete {
		return "", errors.New("the brokers' defaults for topics are not known yet")
	}
	for _, id := range others {
		if _, known := s.Nodes[id]; !known {
			return "", fmt.Errorf("node %d has not reported its broker's defaults for topics yet", id)
		}
	}
	var changes []string
	for _, name := range names {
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
