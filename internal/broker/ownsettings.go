package broker

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// HasPermissive reports whether the settings of a topic itself are those that a node gives it, and that
// SetOwnTopicConfig takes away. The limits of timestamps do not count: older brokers lack them.
func HasPermissive(own map[string]string) bool {
	return !slices.ContainsFunc(permissive, func(s setting) bool {
		return s.values[0] != forever && !slices.Contains(s.values, own[s.name])
	})
}

// SetOwnTopicConfig gives a topic these settings, and none of Lockstep's. The broker may then refuse or
// rewrite a committed batch. It returns the settings that the broker does not take.
func (a *Admin) SetOwnTopicConfig(ctx context.Context, name string, own map[string]string) (refused []string, err error) {
	has, err := a.OwnTopicConfig(ctx, name)
	if err != nil {
		return nil, err
	}
	config := make(map[string]*string)
	for n := range has {
		if passedOn[n] || n == timestampDifference.name || slices.ContainsFunc(permissive, func(s setting) bool { return s.name == n }) {
			config[n] = nil
		}
	}
	for n, value := range replaceEmptyPolicy(own) {
		config[n] = &value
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

// alterOneByOne goes by name, so the cleanup policy comes before the retention.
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
