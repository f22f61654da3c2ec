package broker

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/sys/coalesce"
)

// setting is one topic setting with the values to try, best first.
type setting struct {
	name   string
	values []string
}

// forever is the largest value of a setting in milliseconds.
const forever = "9223372036854775807"

// permissive are the settings with which a broker never refuses or rewrites a committed
// batch, now or when it is replayed. A client cannot change them on the broker.
var permissive = []setting{
	{kafkaconfig.CompressionType, []string{"producer"}},
	{kafkaconfig.MaxMessageBytes, []string{"2147483647", "1073741824", "104857600", "33554432"}},
	{kafkaconfig.TimestampType, []string{"CreateTime"}},
	// Kafka 4.0 lowered the default of after.max.ms to one hour (KIP-1030).
	{kafkaconfig.TimestampBeforeMaxMs, []string{forever}},
	{kafkaconfig.TimestampAfterMaxMs, []string{forever}},
	// An adopted topic may have a higher value, but the broker is its only replica.
	{kafkaconfig.MinInSyncReplicas, []string{"1"}},
	// Random jitter would make segment boundaries differ between brokers.
	{"segment.jitter.ms", []string{"0"}},
}

// timestampDifference is the single timestamp limit before Kafka 3.6. Up to 3.9 it overrides a newer limit set to forever.
var timestampDifference = setting{kafkaconfig.TimestampDifferenceMaxMs, []string{forever}}

// decompressedLimit is a permissive setting since Kafka 4.4. Any lower value also stops compaction and lookups by time.
var decompressedLimit = setting{kafkaconfig.MaxDecompressedBytes, []string{kafkaconfig.NoDecompressedLimit}}

// permissiveFor returns the permissive settings under the config names that this broker knows.
func permissiveFor(broker map[string]string) []setting {
	all := slices.Clone(permissive)
	if broker[decompressedLimit.name] != "" {
		all = append(all, decompressedLimit)
	}

	knows := func(s setting) bool { return broker["log."+s.name] != "" }
	if !knows(timestampDifference) {
		return all
	}
	return slices.DeleteFunc(append(all, timestampDifference), func(s setting) bool { return s.values[0] == forever && !knows(s) })
}

// LearnConfigNames asks the broker which permissive settings it knows. One that refuses to tell gets those of Kafka 4.0.
func (a *Admin) LearnConfigNames(ctx context.Context) error {
	node, err := a.nodeID(ctx)
	var config map[string]string
	if err == nil {
		config, err = a.Settings(ctx, node)
	}
	if err != nil && !IsPermanent(err) {
		return err
	}

	a.permissive.Store(new(permissiveFor(config)))
	return nil
}

// withSettings calls do with the settings of a topic, and returns them. If the broker refuses one, it may have been upgraded and
// need other config names: then they are refreshed, and do is called again.
func (a *Admin) withSettings(ctx context.Context, client map[string]string, do func([]setting) error) ([]setting, error) {
	settings := a.topicSettings(client)
	err := do(settings)
	if !refusedConfig(err) {
		return settings, err
	}
	if _, err := a.configNames.Do(ctx, struct{}{}, coalesce.Traits{}); err != nil {
		return nil, err
	}
	if now := a.topicSettings(client); !slices.EqualFunc(now, settings, func(a, b setting) bool { return a.name == b.name }) {
		return now, do(now)
	}
	return settings, err
}

// passedOn are the client's settings that the broker gets, within passedBounds. They decide when
// data is deleted, how it is stored and when it is flushed, never whether a batch is
// accepted or what its bytes are. TestExtremeTopicConfigs in e2e checks that on Kafka.
//
// cleanup.policy is one of them, although a compacted topic refuses records without a key: the proxy refuses such batches before
// they are proposed. A topic that became compacted later may hold older records without a key; internal/replica/apply/keyless.go
// handles those.
var passedOn = map[string]bool{
	kafkaconfig.CleanupPolicy:      true,
	kafkaconfig.DeleteRetentionMs:  true,
	kafkaconfig.FileDeleteDelayMs:  true,
	"flush.messages":               true,
	"flush.ms":                     true,
	kafkaconfig.IndexIntervalBytes: true,
	kafkaconfig.MaxCompactionLagMs: true,
	"min.cleanable.dirty.ratio":    true,
	kafkaconfig.MinCompactionLagMs: true,
	kafkaconfig.RetentionBytes:     true,
	kafkaconfig.RetentionMs:        true,
	kafkaconfig.SegmentBytes:       true,
	kafkaconfig.SegmentIndexBytes:  true,
	kafkaconfig.SegmentMs:          true,
}

// PassedOn reports whether the broker gets this topic setting of a client. The catalog
// alone holds all others.
func PassedOn(name string) bool { return passedOn[name] }

// PassedOnNames returns the settings for which PassedOn is true, in alphabetical order.
func PassedOnNames() []string { return slices.Sorted(maps.Keys(passedOn)) }

// NeedsSetting reports whether a topic on the broker needs the setting even if the value
// is the broker's default.
func NeedsSetting(name, value string) bool {
	return name == kafkaconfig.CleanupPolicy || passedValue(name, value) != value
}

// Overridden reports whether the catalog keeps a client's topic setting, but neither the nodes nor their brokers act on that value.
func Overridden(name, value string) bool {
	switch name {
	case "preallocate", "unclean.leader.election.enable":
		return value == "true"
	case "segment.jitter.ms":
		return value != "0"
	}
	_, bounded := passedBounds[name]
	return bounded && passedValue(name, value) != value
}

// topicSettings returns the settings with which a topic is created, in a fixed order.
func (a *Admin) topicSettings(client map[string]string) []setting {
	settings := slices.Clone(*cmp.Or(a.permissive.Load(), &permissive))
	client = replaceEmptyPolicy(client)
	for _, name := range slices.Sorted(maps.Keys(client)) {
		if passedOn[name] {
			settings = append(settings, setting{name, []string{passedValue(name, client[name])}})
		}
	}
	return settings
}

// replaceEmptyPolicy replaces an empty cleanup.policy, which keeps all records, by
// settings with the same effect. Older brokers refuse the empty value.
func replaceEmptyPolicy(client map[string]string) map[string]string {
	if policy, ok := client[kafkaconfig.CleanupPolicy]; !ok || strings.TrimSpace(policy) != "" {
		return client
	}
	out := maps.Clone(client)
	out[kafkaconfig.CleanupPolicy] = "delete"
	out[kafkaconfig.RetentionMs] = "-1"
	out[kafkaconfig.RetentionBytes] = "-1"
	return out
}

// NamesCompact reports whether cleanup.policy includes compact.
func NamesCompact(config map[string]string) bool {
	return strings.Contains(config[kafkaconfig.CleanupPolicy], "compact")
}
