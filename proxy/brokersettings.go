package proxy

import (
	"context"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
)

// BrokerSettings are the brokers' own configs, as they affect clients. Any goroutine may call its methods.
type BrokerSettings interface {
	// TopicDefaults returns the default topic configs by name: all are the cluster's, and own are the local broker's (nil until
	// it has reported them). It is called for every batch. The maps are immutable.
	TopicDefaults() (all, own map[string]string)

	// RefusedCodecs are the compression codecs that one of the brokers does not take. It is
	// called for every batch.
	RefusedCodecs() kafkawire.Codecs

	// MayDeleteTopics reports whether clients may delete topics (delete.topic.enable). It fails if that is still unknown when
	// ctx ends.
	MayDeleteTopics(ctx context.Context) (bool, error)

	// Compacted reports whether a topic's local logs may have fillers. That is so if they may have been compacted,
	// or are flat copies.
	Compacted(topic uint64) bool

	// Overrides returns, by name, the local broker's configs whose effective value for clients differs. The caller owns the map.
	Overrides(v *View) map[string]Override

	// Unenforced describes those of some dynamic configs of a broker that would protect nothing behind a node. It returns "" if there
	// are none.
	Unenforced(settings map[string]string) string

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
