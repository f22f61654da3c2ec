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

// GroupConfig returns a group's effective config, from the local catalog.
func (rq *Requests) GroupConfig(group string) groupconfig.Config {
	config := groupconfig.Config{Brokers: rq.cfg.GroupSettings().BrokerSettings}
	rq.node.Catalog().Read(func(s *fsm.Group) { config.Own = s.Catalog.Consumers.Configs[group] })
	return config
}

// GroupConfigs implements proxy.ConsumerGroups.
func (rq *Requests) GroupConfigs(ctx context.Context) (all map[string]map[string]string, err error) {
	err = rq.readConsumers(ctx, func(cat *fsm.Catalog) { all = maps.Clone(cat.Consumers.Configs) })
	return all, err
}

// AlterGroupConfig implements proxy.ConsumerGroups.
func (rq *Requests) AlterGroupConfig(ctx context.Context, group string, set map[string]string, deleted []string) error {
	if len(set) > 0 && rq.cfg.GroupSettings().GroupLimitReached && rq.GroupConfig(group).Own == nil {
		return proxy.Errorf(kerr.PolicyViolation, "the cluster has no room for the configs of another group: delete unused groups and their configs")
	}
	_, err := rq.Submit(ctx, fsm.CatalogGroup, fsm.KindAlterGroupConfig,
		consumers.AlterConfig{Group: []byte(group), Set: set, Deleted: deleted})
	return err
}
