package broker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/sys/coalesce"
)

// usualRequestBytes is the default of Kafka, and of Redpanda, which does not describe it.
const usualRequestBytes = "104857600"

// TopicDefaults returns the broker's default topic configs, by topic config name. Extra keys (package synonyms) say where the
// timestamp limits and the retention come from.
func (a *Admin) TopicDefaults(ctx context.Context) (map[string]string, error) {
	defaults, err := a.topicDefaults.Do(ctx, struct{}{}, coalesce.Traits{})
	return maps.Clone(defaults), err
}

func (a *Admin) readTopicDefaults(ctx context.Context) (map[string]string, error) {
	var unset []string
	config, isKafka, truthful, err := a.judgeSettings(ctx, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		if name := strings.TrimPrefix(c.Name, "log."); c.Source == kmsg.ConfigSourceDefaultConfig && slices.Contains(synonyms.TimestampLimits, name) {
			unset = append(unset, name)
		}
		// Releases with preview share groups default to 200 record locks, fewer than one poll takes. Ignore that default.
		unusable := c.Name == synonyms.ReplicationFactor || c.Name == groupconfig.DefaultSetting(groupconfig.MaxLocks) && *c.Value == "200"
		return !unusable || c.Source != kmsg.ConfigSourceDefaultConfig
	})
	if err != nil {
		return nil, err
	}
	a.noteProducerExpiry(config)
	earlier := synonyms.SplitTimestampDifference(config, "log.")
	defaults := synonyms.DefaultsOf(config)
	if !isKafka {
		for _, name := range synonyms.TimestampLimits {
			if defaults[name] == "" || !earlier && slices.Contains(unset, name) {
				defaults[name] = synonyms.NoLimit
			}
		}
	}
	if truthful {
		defaults[synonyms.RequestBytes] = cmp.Or(config["socket.request.max.bytes"], usualRequestBytes)
	} else {
		delete(defaults, synonyms.OffsetsRetention)
	}
	if config[synonyms.DeleteTopicEnable] == "false" {
		defaults[synonyms.DeletionDisabled] = "true"
	}
	if !truthful || defaults[kafkaconfig.RetentionMs] == "" {
		defaults[synonyms.RetentionUnknown] = "true"
	}
	slices.Sort(unset)
	if earlier || !isKafka {
		defaults[synonyms.BeforeKafka4] = "true"
	} else if len(unset) > 0 {
		defaults[synonyms.Unset] = strings.Join(unset, ",")
	}
	return defaults, nil
}

// IsApacheKafka reports whether the broker is Apache Kafka, or is built from it. Confluent Server does not count, because it may
// validate records against their schemas.
func (a *Admin) IsApacheKafka(ctx context.Context) (bool, error) {
	ofConfluent, isKafka, _, err := a.judgeSettings(ctx, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return strings.HasPrefix(c.Name, "confluent.")
	})
	return isKafka && len(ofConfluent) == 0, err
}

// judgeSettings returns the selected settings of the broker, and the result of judgeDefaults for all of its settings.
func (a *Admin) judgeSettings(ctx context.Context, keep settingFilter) (config map[string]string, isKafka, truthful bool, err error) {
	node, err := a.nodeID(ctx)
	if err != nil {
		return nil, false, false, err
	}
	clusterID, err := a.ClusterID(ctx)
	if err != nil {
		return nil, false, false, err
	}
	described := make(map[string]bool)
	config, err = a.readSettings(ctx, kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(node)), func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		described[c.Name] = true
		return keep(c)
	})
	if err != nil {
		return nil, false, false, fmt.Errorf("read the broker's settings: %w", err)
	}
	isKafka, truthful = judgeDefaults(clusterID, described)
	return config, isKafka, truthful, nil
}

// judgeDefaults reports whether a broker is Apache Kafka, and whether it obeys the settings that it reports. No request can test
// that: Chronik (a Kafka-compatible broker) reports Kafka's 168 hours, and keeps records for ever. Every Kafka describes log.dir
// and broker.id, and one that was formatted with another broker's cluster id has process.roles.
func judgeDefaults(clusterID string, described map[string]bool) (isKafka, truthful bool) {
	switch {
	case described["process.roles"]:
		return true, true
	case strings.HasPrefix(clusterID, "redpanda."):
		return false, true
	}
	isKafka = !strings.HasPrefix(clusterID, "chronik-stream") && (described["log.dir"] || described["broker.id"])
	return isKafka, isKafka
}
