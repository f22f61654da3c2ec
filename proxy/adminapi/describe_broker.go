package adminapi

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/memory"
	"lockstep/proxy/topicsettings"
)

// MaxDescribedPartitions is the most that a page of DescribeTopicPartitions has.
const MaxDescribedPartitions = 2000

// describeBroker replaces the broker's own config values by the values that apply to this node's clients. The unnamed resource
// has only the cluster-wide dynamic defaults.
func describeBroker(s *topicsettings.Effective, v *proxy.View, res *kmsg.DescribeConfigsResponseResource) {
	res.Configs = slices.DeleteFunc(res.Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return strings.HasPrefix(c.Name, "listener.name.")
	})
	if res.ResourceName == "" {
		return
	}
	all := overrides(s, v)
	for i := range res.Configs {
		c := &res.Configs[i]
		if o, ok := all[c.Name]; ok && !(c.Name == "fetch.max.bytes" && below(c.Value, memory.MaxFetch)) {
			override(c, o)
		}
	}
}

// overrides returns BrokerSettings.Overrides plus the configs whose values the proxy determines.
func overrides(s *topicsettings.Effective, v *proxy.View) map[string]proxy.Override {
	all := s.Brokers.Overrides(v)
	set := func(name string, n int, fixed bool) {
		all[name] = proxy.Override{Value: new(strconv.Itoa(n)), Fixed: fixed}
	}
	if s.NumPartitions > 0 {
		set("num.partitions", int(s.NumPartitions), true)
	}
	if s.MaxMessageBytes != topicsettings.MaxMessageBytes {
		set("message.max.bytes", s.MaxMessageBytes, true)
	}
	set("default.replication.factor", int(min(cmp.Or(s.DefaultReplicas(v), v.Replicas), v.Replicas)), false)
	set("offsets.topic.replication.factor", int(v.Replicas), true)
	set("fetch.max.bytes", memory.MaxFetch, true)
	set("max.request.partition.size.limit", MaxDescribedPartitions, true)
	return all
}

func below(value *string, limit int) bool {
	if value == nil {
		return false
	}
	n, err := strconv.Atoi(*value)
	return err == nil && n < limit
}

// override reports a value as a static broker config. A dynamic config keeps its source unless the value is fixed, because admin
// tools delete only configs that they see as dynamically set.
func override(c *kmsg.DescribeConfigsResponseResourceConfig, o proxy.Override) {
	bothUnset := c.Value == nil && o.Value == nil
	sameValue := c.Value != nil && o.Value != nil && *c.Value == *o.Value
	if bothUnset || sameValue {
		return
	}
	dynamic := c.Source == kmsg.ConfigSourceDynamicBrokerConfig || c.Source == kmsg.ConfigSourceDynamicDefaultBrokerConfig
	c.Value = o.Value
	c.ConfigSynonyms = nil
	c.ReadOnly = c.ReadOnly || o.Fixed
	switch {
	case o.Value == nil:
		c.Source = kmsg.ConfigSourceDefaultConfig
	case o.Fixed || !dynamic:
		c.Source = kmsg.ConfigSourceStaticBrokerConfig
	}
	c.IsDefault = o.Value == nil
	if !c.IsDefault {
		c.ConfigSynonyms = append(c.ConfigSynonyms, synonym(c.Name, *o.Value, c.Source))
	}
}
