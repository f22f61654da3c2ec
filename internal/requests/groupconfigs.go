package requests

import (
	"context"
	"maps"

	"github.com/twmb/franz-go/pkg/kerr"

	"lockstep/fsm"
	"lockstep/fsm/consumers"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/proxy"
)

// GroupConfig returns a group's effective config, from the local catalog (the replicated metadata).
func (c *Requests) GroupConfig(group string) groupconfig.Config {
	config := groupconfig.Config{Brokers: c.cfg.GroupSettings().Brokers}
	c.node.Catalog().Read(func(s *fsm.Group) { config.Own = s.Catalog.Consumers.Configs[group] })
	return config
}

// GroupConfigs implements proxy.ConsumerGroups.
func (c *Requests) GroupConfigs(ctx context.Context) (all map[string]map[string]string, err error) {
	err = c.readConsumers(ctx, func(cat *fsm.Catalog) { all = maps.Clone(cat.Consumers.Configs) })
	return all, err
}

// AlterGroupConfig implements proxy.ConsumerGroups.
func (c *Requests) AlterGroupConfig(ctx context.Context, group string, set map[string]string, deleted []string) error {
	switch {
	case !c.view.AwaitFeatureLevel(ctx, fsm.ShareLevel):
		return proxy.Errorf(kerr.InvalidRequest, "group configs need every node to be upgraded; lockstep status names their versions")
	case set[groupconfig.DeadLetterTopic] != "" && !c.view.AwaitFeatureLevel(ctx, fsm.DeadLetterLevel):
		return proxy.Errorf(kerr.InvalidConfig, "dead-letter topics need every node to be upgraded; lockstep status names their versions")
	case len(set) > 0 && c.cfg.GroupSettings().Full && c.GroupConfig(group).Own == nil:
		return proxy.Errorf(kerr.PolicyViolation, "the cluster has no room for the configs of another group: delete unused groups and their configs")
	}
	_, err := c.Submit(ctx, fsm.CatalogGroup, fsm.KindAlterGroupConfig,
		consumers.AlterConfig{GroupConfig: consumers.GroupConfig{Group: []byte(group), Set: set}, Deleted: deleted})
	return err
}
