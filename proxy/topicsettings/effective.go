package topicsettings

import (
	"strconv"
	"strings"
	"time"

	"lockstep/internal/kafkaconfig"
	"lockstep/proxy"
)

// Effective resolves a topic setting. In order of precedence: the topic's config, the node's configuration, the brokers'
// settings, Kafka's default.
type Effective struct {
	Brokers         proxy.BrokerSettings
	NumPartitions   int32 // of the node's configuration; 0 if it sets none
	MaxMessageBytes int   // of the node's configuration; MaxMessageBytes if it sets none
}

// Get returns the value for a topic, "" for a setting that Kafka does not know.
func (e *Effective) Get(t *proxy.Topic, name string) string {
	if value, applies := differenceFor(t.Config, name); applies {
		return value
	}
	if value, ok := t.Config[name]; ok {
		return value
	}
	return e.Default(name)
}

// Default returns the value for topics that do not set it.
func (e *Effective) Default(name string) string {
	if name == kafkaconfig.MaxMessageBytes && e.MaxMessageBytes != MaxMessageBytes {
		return strconv.Itoa(e.MaxMessageBytes)
	}
	all, _ := e.Brokers.TopicDefaults()
	return valueOrDefault(all, name)
}

// Defaults returns Default of every setting.
func (e *Effective) Defaults() map[string]string {
	all := make(map[string]string, len(definitions))
	for name := range definitions {
		all[name] = e.Default(name)
	}
	return all
}

// LocalDefault returns the value that this node's broker alone gives a topic.
func (e *Effective) LocalDefault(name string) string {
	_, own := e.Brokers.TopicDefaults()
	return valueOrDefault(own, name)
}

func valueOrDefault(set map[string]string, name string) string {
	if value, ok := set[name]; ok {
		return value
	}
	return definitions[name].fallback
}

// DefaultsKnown reports whether this node's broker has reported its topic defaults. Until then Kafka's defaults may be
// wrong, and clients get a retriable error.
func (e *Effective) DefaultsKnown() bool {
	_, own := e.Brokers.TopicDefaults()
	return own != nil
}

// Number is Get for a whole number. A value that is not one counts as not set.
func (e *Effective) Number(t *proxy.Topic, name string) int64 {
	for _, value := range []string{e.Get(t, name), e.Default(name), definitions[name].fallback} {
		if n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64); err == nil {
			return n
		}
	}
	return 0
}

// Compacts reports whether brokers compact the topic's logs now.
func (e *Effective) Compacts(t *proxy.Topic) bool {
	return strings.Contains(e.Get(t, kafkaconfig.CleanupPolicy), "compact")
}

// MayHaveFillers reports whether this node's copy of a topic may hold empty batches that fill offset gaps. Copies of
// compacted logs do.
func (e *Effective) MayHaveFillers(t *proxy.Topic) bool {
	return e.Compacts(t) || e.Brokers.Compacted(t.ID)
}

// HasLogAppendTime reports whether the topic has LogAppendTime, which the leader sets.
func (e *Effective) HasLogAppendTime(t *proxy.Topic) bool {
	return e.Get(t, kafkaconfig.TimestampType) == "LogAppendTime"
}

// DefaultPartitions is how many partitions a topic has whose creator names no number. It reports false while no broker
// has reported its num.partitions.
func (e *Effective) DefaultPartitions() (n int32, known bool) {
	if e.NumPartitions > 0 {
		return e.NumPartitions, true
	}
	all, own := e.Brokers.TopicDefaults()
	if n, err := strconv.ParseInt(all["num.partitions"], 10, 32); err == nil && n > 0 {
		return int32(n), true
	}
	return 1, own != nil || len(all) > 0
}

// DefaultReplicas is how many replicas clients are shown of a topic whose creator names
// no number: the brokers' default.replication.factor, or 0 for all nodes. The topic keeps the number, so
// the nodes that are about to become members count.
func (e *Effective) DefaultReplicas(v *proxy.View) int32 {
	all, _ := e.Brokers.TopicDefaults()
	n, err := strconv.ParseInt(all["default.replication.factor"], 10, 32)
	if err != nil || n < 1 {
		return 0
	}
	return int32(min(n, int64(v.MaxReplicas()+len(v.Expected.Nodes))))
}

// MaxTransactionTimeout is the largest of the brokers' transaction.max.timeout.ms. It reports false while no broker has
// reported its settings.
func (e *Effective) MaxTransactionTimeout() (most time.Duration, known bool) {
	all, own := e.Brokers.TopicDefaults()
	if n, err := strconv.ParseInt(all["transaction.max.timeout.ms"], 10, 32); err == nil && n > 0 {
		return time.Duration(n) * time.Millisecond, true
	}
	return 15 * time.Minute, own != nil || len(all) > 0
}
