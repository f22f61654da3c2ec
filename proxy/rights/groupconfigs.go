package rights

import (
	"cmp"
	"context"
	"sync"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// GroupConfigs checks DescribeConfigs or AlterConfigs on groups. If the broker is too old for group configs, the same permission
// on the cluster is checked instead.
func (c Checker) GroupConfigs(ctx context.Context, op Operations, names []string) Decisions {
	if !c.Authorizes || len(names) == 0 {
		return allYes
	}
	codes, err := c.askConfigs(ctx, op, kmsg.ConfigResourceTypeGroupConfig, distinct(names))
	if err != nil {
		return Decisions{rest: c.unknown(err)}
	}
	ofCluster := sync.OnceValue(func() Decision { return c.brokerConfigs(ctx, op) })
	vs := Decisions{each: make(map[string]Decision, len(names))}
	hosts := c.Hosts(ctx)
	for name, code := range codes {
		if code == kerr.InvalidRequest.Code {
			vs.each[name] = ofCluster()
		} else {
			vs.each[name] = c.read(code, nil, nil).and(hosts.Group(op, name)).about(c.Denials, op, kmsg.ACLResourceTypeGroup, name)
		}
	}
	return vs
}

// brokerConfigs checks op on the cluster, by probing the cluster-wide default broker configs.
func (c Checker) brokerConfigs(ctx context.Context, op Operations) Decision {
	codes, err := c.askConfigs(ctx, op, kmsg.ConfigResourceTypeBroker, []string{""})
	code, found := codes[""]
	if !found {
		return c.unknown(cmp.Or(err, errNotInResponse))
	}
	return c.read(code, nil, nil).and(c.Hosts(ctx).Cluster(op)).aboutCluster(c.Denials, op)
}

// askConfigs probes by describing an empty list of configs, or validating an empty change. It returns error codes by name.
func (c Checker) askConfigs(ctx context.Context, op Operations, kind kmsg.ConfigResourceType, names []string) (map[string]int16, error) {
	describe := new(kmsg.DescribeConfigsRequest)
	alter := &kmsg.IncrementalAlterConfigsRequest{ValidateOnly: true}
	for _, name := range names {
		describe.Resources = append(describe.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kind, ResourceName: name, ConfigNames: []string{}})
		alter.Resources = append(alter.Resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kind, ResourceName: name})
	}
	codes := make(map[string]int16, len(names))
	if op == DescribeConfigs {
		resp, err := c.ask[*kmsg.DescribeConfigsResponse](ctx, 1, describe)
		if err != nil {
			return nil, err
		}
		for _, r := range resp.Resources {
			codes[r.ResourceName] = r.ErrorCode
		}
		return codes, nil
	}
	resp, err := c.ask[*kmsg.IncrementalAlterConfigsResponse](ctx, 0, alter)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		codes[r.ResourceName] = r.ErrorCode
	}
	return codes, nil
}
