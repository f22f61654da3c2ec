package broker

import (
	"context"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// HiddenSettings lists the settings that are set, but whose values DescribeConfigs hides: its secrets, and those that only a
// plug-in or the authorizer reads, such as super.users.
func (a *Admin) HiddenSettings(ctx context.Context, node int32) (names []string, err error) {
	resources, err := requestConfigs(ctx, a.caller, kmsg.ConfigResourceTypeBroker, []string{strconv.Itoa(int(node))}, nil)
	for _, r := range resources {
		if err := codeError(r.ErrorCode, r.ErrorMessage); err != nil {
			return nil, err
		}
		for _, c := range r.Configs {
			if c.IsSensitive && c.Source != kmsg.ConfigSourceDefaultConfig {
				names = append(names, c.Name)
			}
		}
	}
	return names, err
}

// OwnHiddenSettings is HiddenSettings for a broker that is alone in its cluster.
func (a *Admin) OwnHiddenSettings(ctx context.Context) ([]string, error) {
	node, err := a.nodeID(ctx)
	if err != nil {
		return nil, err
	}
	return a.HiddenSettings(ctx, node)
}

// OwnSettings returns the settings of the broker's file and its per-broker dynamic configs, and the names of those whose values it
// hides. It leaves out the cluster-wide dynamic configs, which are the catalog's.
func (a *Admin) OwnSettings(ctx context.Context) (values map[string]string, hidden []string, err error) {
	node, err := a.nodeID(ctx)
	if err != nil {
		return nil, nil, err
	}
	resources, err := requestConfigs(ctx, a.caller, kmsg.ConfigResourceTypeBroker, []string{strconv.Itoa(int(node))}, nil)

	values = make(map[string]string)
	for _, r := range resources {
		if err := codeError(r.ErrorCode, r.ErrorMessage); err != nil {
			return nil, nil, err
		}
		for _, c := range r.Configs {
			switch {
			case c.IsSensitive && c.Source != kmsg.ConfigSourceDefaultConfig:
				hidden = append(hidden, c.Name)
			case c.Value == nil:
			case c.Source == kmsg.ConfigSourceStaticBrokerConfig, c.Source == kmsg.ConfigSourceDynamicBrokerConfig:
				values[c.Name] = *c.Value
			}
		}
	}
	return values, hidden, err
}
