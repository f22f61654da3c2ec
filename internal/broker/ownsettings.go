package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
)

// HasPermissive reports whether a topic's own config has the overrides that Lockstep sets (permissive) and SetOwnTopicConfig
// removes. Timestamp limits are ignored: older brokers lack them.
func HasPermissive(own map[string]string) bool {
	return !slices.ContainsFunc(permissive, func(s setting) bool {
		return s.values[0] != forever && !slices.Contains(s.values, own[s.name])
	})
}

// SetOwnTopicConfig gives a topic these settings, and none of Lockstep's. The broker may then refuse or rewrite a committed
// batch. It returns the settings that the broker rejects.
func (a *Admin) SetOwnTopicConfig(ctx context.Context, name string, own map[string]string) (refused []string, err error) {
	has, err := a.OwnTopicConfig(ctx, name)
	if err != nil {
		return nil, err
	}

	if !slices.ContainsFunc(a.topicSettings(nil), func(s setting) bool { return s.name == timestampDifference.name }) {
		own = synonyms.ForKafka4(own)
	}

	config := make(map[string]*string)
	for n := range has {
		if passedOn[n] || n == timestampDifference.name || n == decompressedLimit.name ||
			n == kafkaconfig.DeadLetterEnable ||
			slices.ContainsFunc(permissive, func(s setting) bool { return s.name == n }) {
			config[n] = nil
		}
	}
	for n, value := range replaceEmptyPolicy(own) {
		config[n] = &value
	}
	// The indexes have grown within the current limit, and a broker does not start with a limit below their size.
	if _, set := has[kafkaconfig.SegmentIndexBytes]; set {
		delete(config, kafkaconfig.SegmentIndexBytes)
	}
	if len(config) == 0 {
		return nil, nil
	}
	if err = a.AlterConfig(ctx, kmsg.ConfigResourceTypeTopic, name, config); refusedConfig(err) {
		refused, err = a.alterOneByOne(ctx, name, config)
	}
	if err != nil {
		return nil, fmt.Errorf("give topic %s its own settings: %w", name, err)
	}
	return refused, nil
}

// alterOneByOne sends the settings in alphabetical order, so cleanup.policy is set before retention.*.
func (a *Admin) alterOneByOne(ctx context.Context, name string, config map[string]*string) (refused []string, err error) {
	for _, n := range slices.Sorted(maps.Keys(config)) {
		switch err := a.AlterConfig(ctx, kmsg.ConfigResourceTypeTopic, name, map[string]*string{n: config[n]}); {
		case refusedConfig(err):
			refused = append(refused, n)
		case err != nil:
			return nil, err
		}
	}
	return refused, nil
}
