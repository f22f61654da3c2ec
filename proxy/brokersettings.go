package proxy

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// BrokerSettings are the brokers' own configs, as they affect clients. Any goroutine may call its methods.
type BrokerSettings interface {
	// TopicDefaults returns the defaults of topic configs, by the topic config's name: the cluster's, and those of this
	// node's broker alone, which are nil until the broker has reported them. It is called for every batch. The maps are
	// not modified.
	TopicDefaults() (all, own map[string]string)

	// RefusedCodecs are the compression codecs that one of the brokers does not take. It is
	// called for every batch.
	RefusedCodecs() kafkawire.Codecs

	// Compacted reports whether a topic's logs on this node's broker may have filler batches: the broker may have
	// compacted them, or they are flat copies, in which fillers replace aborted records and markers.
	Compacted(topic uint64) bool

	// Overrides returns, by name, the configs of this node's broker for which another value applies to clients. The
	// caller owns the map.
	Overrides(v *View) map[string]Override

	// AlterDefaults changes the defaults of all brokers: Kafka's broker resource without a name.
	// With replace, settings that are not named are reset to the configuration files.
	AlterDefaults(ctx context.Context, replace bool, settings []SettingEdit) error

	// Altered notes that a client changed the settings of this node's broker.
	Altered()
}

// Override is what is in effect in place of a broker's setting.
type Override struct {
	Value *string // nil: as if it were not set
	Fixed bool    // the node decides, so no change of a broker has an effect
}

// SettingEdit is one operation on a setting.
type SettingEdit struct {
	Name  string
	Op    kmsg.IncrementalAlterConfigOp
	Value *string
}
