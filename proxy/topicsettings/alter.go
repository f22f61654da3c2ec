package topicsettings

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/proxy"
)

// ReadAll validates and normalizes a topic's whole config. The error names the first invalid setting, in sorted order.
func ReadAll(config map[string]string) (map[string]string, *proxy.KafkaError) {
	out := make(map[string]string, len(config))
	for _, name := range slices.Sorted(maps.Keys(config)) {
		read, problem := readStored(name, config[name])
		if problem != "" {
			return nil, proxy.Errorf(kerr.InvalidConfig, "%s", problem)
		}
		out[name] = read
	}
	return out, conflict(out)
}

// readStored is Read for every key that a topic's configs may have.
func readStored(name, value string) (read, problem string) {
	switch {
	case Retired(name):
		return readBy(retired[name].read, name, value)
	case name == kafkaconfig.InheritedPolicy:
		return readBy(policies, name, value)
	}
	return Read(name, value)
}

// conflict says which of a topic's settings contradict each other, or returns nil
// (LogConfig.validateValues).
func conflict(config map[string]string) *proxy.KafkaError {
	lag := func(name string) int64 {
		n, _ := strconv.ParseInt(trim(valueOrDefault(config, name)), 10, 64) // already validated
		return n
	}
	least := lag(kafkaconfig.MinCompactionLagMs)
	most := lag(kafkaconfig.MaxCompactionLagMs)
	if least > most {
		return proxy.Errorf(kerr.InvalidConfig, "conflict topic config setting min.compaction.lag.ms (%d) > max.compaction.lag.ms (%d)", least, most)
	}
	return nil
}

// Adoptable splits an existing broker topic's config into the settings that Lockstep keeps and the names of the rest.
func Adoptable(own map[string]string) (kept map[string]string, dropped []string) {
	kept = make(map[string]string)
	for _, name := range slices.Sorted(maps.Keys(own)) {
		if _, problem := readStored(name, own[name]); problem != "" {
			dropped = append(dropped, name)
			continue
		}
		kept[name] = own[name]
	}
	if conflict(kept) != nil {
		delete(kept, kafkaconfig.MinCompactionLagMs)
		dropped = append(dropped, kafkaconfig.MinCompactionLagMs)
	}
	return kept, dropped
}

// listSettings are those to which IncrementalAlterConfigs may append.
var listSettings = map[string]bool{
	kafkaconfig.CleanupPolicy:                 true,
	"follower.replication.throttled.replicas": true,
	"leader.replication.throttled.replicas":   true,
}

// Edit applies one operation of IncrementalAlterConfigs (KIP-339).
func (e *Effective) Edit(config map[string]string, edit proxy.SettingEdit) *proxy.KafkaError {
	name := edit.Name
	if p := Reserved(name); p != nil {
		return p
	}
	if name == kafkaconfig.CleanupPolicy {
		delete(config, kafkaconfig.InheritedPolicy)
	}

	if edit.Op == kmsg.IncrementalAlterConfigOpDelete {
		delete(config, name)
		return nil
	}
	if edit.Value == nil {
		return proxy.Errorf(kerr.InvalidRequest, "Null value not supported for : %s", name)
	}
	if edit.Op == kmsg.IncrementalAlterConfigOpSet {
		config[name] = *edit.Value
		return nil
	}
	if !listSettings[name] {
		return proxy.Errorf(kerr.InvalidConfig, "Config value append is not allowed for config key: %s", name)
	}
	items := splitList(e.Get(&proxy.Topic{Config: config}, name))
	given := splitList(*edit.Value)
	switch edit.Op {
	case kmsg.IncrementalAlterConfigOpAppend:
		has := setOf(items)
		for _, item := range given {
			if !has[item] {
				items = append(items, item)
				has[item] = true
			}
		}
	case kmsg.IncrementalAlterConfigOpSubtract:
		drop := setOf(given)
		items = slices.DeleteFunc(items, func(item string) bool { return drop[item] })
	default:
		return proxy.Errorf(kerr.InvalidRequest, "Unknown operation type %d", edit.Op)
	}
	value := strings.Join(items, ",")
	if len(value) > math.MaxInt16 { // the limit of Kafka's strings
		return proxy.Errorf(kerr.InvalidConfig, "The value of %s would have %d bytes, and at most %d are allowed.", name, len(value), math.MaxInt16)
	}
	config[name] = value
	return nil
}

func setOf(items []string) map[string]bool {
	set := make(map[string]bool)
	for _, item := range items {
		set[item] = true
	}
	return set
}
