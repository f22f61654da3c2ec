package broker

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/internal/kafkaconfig/synonyms"
)

// usualRequestBytes is the default of Kafka, and of Redpanda, which does not describe it.
const usualRequestBytes = "104857600"

// TopicDefaults returns the broker's default topic configs, by topic config name. Extra keys (package synonyms) say where the
// timestamp limits and the retention come from.
func (a *Admin) TopicDefaults(ctx context.Context) (map[string]string, error) {
	node, err := a.nodeID(ctx)
	if err != nil {
		return nil, err
	}
	meta, err := a.metadata(ctx, []kmsg.MetadataRequestTopic{})
	if err != nil {
		return nil, fmt.Errorf("ask for the broker's cluster id: %w", err)
	}
	var unset []string
	described := make(map[string]bool)
	config, err := a.readSettings(ctx, kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(node)), func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		described[c.Name] = true
		if name := strings.TrimPrefix(c.Name, "log."); c.Source == kmsg.ConfigSourceDefaultConfig && slices.Contains(synonyms.TimestampLimits, name) {
			unset = append(unset, name)
		}
		// Releases with preview share groups default to 200 record locks, fewer than one poll takes. Ignore that default.
		unusable := c.Name == synonyms.ReplicationFactor || c.Name == groupconfig.DefaultSetting(groupconfig.MaxLocks) && *c.Value == "200"
		return !unusable || c.Source != kmsg.ConfigSourceDefaultConfig
	})
	if err != nil {
		return nil, fmt.Errorf("read the broker's settings: %w", err)
	}
	a.noteProducerExpiry(config)
	earlier := synonyms.SplitTimestampDifference(config, "log.")
	defaults := synonyms.DefaultsOf(config)
	isKafka, truthful := judgeDefaults(meta.ClusterID, described)
	if !isKafka {
		for _, name := range synonyms.TimestampLimits {
			if defaults[name] == "" || !earlier && slices.Contains(unset, name) {
				defaults[name] = synonyms.NoLimit
			}
		}
	}
	if truthful {
		defaults[synonyms.RequestBytes] = cmp.Or(config["socket.request.max.bytes"], usualRequestBytes)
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
	node, err := a.nodeID(ctx)
	if err != nil {
		return false, err
	}
	meta, err := a.metadata(ctx, []kmsg.MetadataRequestTopic{})
	if err != nil {
		return false, fmt.Errorf("ask for the broker's cluster id: %w", err)
	}

	described, isConfluent := make(map[string]bool), false
	_, err = a.readSettings(ctx, kmsg.ConfigResourceTypeBroker, strconv.Itoa(int(node)), func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		described[c.Name], isConfluent = true, isConfluent || strings.HasPrefix(c.Name, "confluent.")
		return false
	})
	isKafka, _ := judgeDefaults(meta.ClusterID, described)
	return isKafka && !isConfluent && err == nil, err
}

// judgeDefaults reports whether a broker is Apache Kafka, and whether it obeys the settings that it reports. No request can test
// that: Chronik (a Kafka-compatible broker) reports Kafka's 168 hours, and keeps records for ever. Every Kafka describes log.dir
// and broker.id, and one that was formatted with another broker's cluster id has process.roles.
func judgeDefaults(clusterID *string, described map[string]bool) (isKafka, truthful bool) {
	begins := func(prefix string) bool { return clusterID != nil && strings.HasPrefix(*clusterID, prefix) }
	switch {
	case described["process.roles"]:
		return true, true
	case begins("redpanda."):
		return false, true
	}
	isKafka = !begins("chronik-stream") && (described["log.dir"] || described["broker.id"])
	return isKafka, isKafka
}
