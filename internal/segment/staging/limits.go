package staging

import (
	"cmp"
	"context"
	"strconv"
	"strings"

	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/segment"
)

// kafkaLimits are Kafka's own defaults.
var kafkaLimits = segment.Limits{Bytes: 1 << 30, RollMs: 7 * 24 * 3600 * 1000, IndexBytes: 10 << 20, IndexInterval: 4096}

// limits returns the limits of a topic with these configs.
func (a *Area) limits(ctx context.Context, config map[string]string) (segment.Limits, error) {
	defaults, err := a.topicDefaults(ctx)
	if err != nil {
		return segment.Limits{}, err
	}

	brokerLimits := withConfig(kafkaLimits, defaults)
	l := withConfig(brokerLimits, config)
	l.Bytes = broker.Bounded(kafkaconfig.SegmentBytes, l.Bytes)
	l.IndexInterval = broker.Bounded(kafkaconfig.IndexIntervalBytes, l.IndexInterval)
	l.IndexBytes = broker.Bounded(kafkaconfig.SegmentIndexBytes, l.IndexBytes)
	l.IndexBytes = min(l.IndexBytes, brokerLimits.IndexBytes) // a starting broker applies its default limit to the indexes of a stray folder

	policy := cmp.Or(config[kafkaconfig.CleanupPolicy], defaults[kafkaconfig.CleanupPolicy])
	l.OnlyCompacted = strings.TrimSpace(policy) == "compact"
	return l, nil
}

func withConfig(l segment.Limits, config map[string]string) segment.Limits {
	fields := map[string]*int64{kafkaconfig.SegmentBytes: &l.Bytes, kafkaconfig.SegmentMs: &l.RollMs,
		kafkaconfig.SegmentIndexBytes: &l.IndexBytes, kafkaconfig.IndexIntervalBytes: &l.IndexInterval}
	for name, field := range fields {
		n, err := strconv.ParseInt(strings.TrimSpace(config[name]), 10, 64)
		if err == nil && n >= 0 {
			*field = n
		}
	}
	return l
}

// topicDefaults caches the broker's defaults for one round of watchBroker, instead of asking for each of thousands of topics.
func (a *Area) topicDefaults(ctx context.Context) (map[string]string, error) {
	if defaults := a.defaults.Get(); defaults != nil {
		return defaults, nil
	}

	defaults, err := a.cfg.Broker.TopicDefaults(ctx)
	if err != nil {
		return nil, unusableIfPermanent(err)
	}
	a.defaults.Set(defaults)
	return defaults, nil
}
