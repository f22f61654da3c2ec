package broker

import (
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ConfigResources lists the resources of a kind that have configs. Before Kafka 4.1 it returns ErrUnsupported.
func (a *Admin) ConfigResources(ctx context.Context, kind kmsg.ConfigResourceType) (names []string, err error) {
	req := kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(kind)}}
	resp, err := req.RequestWith(ctx, a.caller)
	if err != nil {
		return nil, err
	}
	if resp.ErrorCode == kerr.UnsupportedVersion.Code {
		return nil, ErrUnsupported
	}

	for _, r := range resp.ConfigResources {
		names = append(names, r.Name)
	}
	return names, codeError(resp.ErrorCode, nil)
}

// unlistedGroupConfigs asks for the configs of every group, because Kafka 4.0 has group configs and cannot list them.
func (a *Admin) unlistedGroupConfigs(ctx context.Context) (map[string]map[string]string, error) {
	offered, err := a.ApiVersions(ctx)
	isKafka4 := slices.ContainsFunc(offered, func(api kmsg.ApiVersionsResponseApiKey) bool {
		return api.ApiKey == int16(kmsg.ConsumerGroupDescribe) && api.MaxVersion >= 1
	})
	if !isKafka4 {
		return nil, err
	}

	groups, err := a.listGroups(ctx)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, g := range groups {
		if g.Group != "" {
			names = append(names, g.Group)
		}
	}

	all, err := a.configsOfGroups(ctx, names)
	if refusedConfig(err) { // another kind of broker, which has none
		return nil, nil
	}
	return all, err
}

// QuotaKeys returns the keys of all quotas, those of IP addresses included. It leaves out the quotas with which a node
// exempts its own connections.
func (a *Admin) QuotaKeys(ctx context.Context) (map[string]bool, error) {
	resp, err := kmsg.NewPtrDescribeClientQuotasRequest().RequestWith(ctx, a.caller)
	if err != nil {
		return nil, fmt.Errorf("list the broker's quotas: %w", err)
	}

	keys := make(map[string]bool)
	for _, e := range resp.Entries {
		ofNode := slices.ContainsFunc(e.Entity, func(part kmsg.DescribeClientQuotasResponseEntryEntity) bool {
			return part.Type == "client-id" && part.Name != nil && *part.Name == ClientID
		})
		for _, v := range e.Values {
			if !ofNode || v.Value < NoLimit {
				keys[v.Key] = true
			}
		}
	}
	return keys, codeError(resp.ErrorCode, resp.ErrorMessage)
}
