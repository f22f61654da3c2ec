package embedded

import (
	"net"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// kfake's cleaner would let an open or aborted record replace a committed one. So compaction is turned off for a topic that has
// had a transaction, by giving kfake cleanup.policy in upper case, which it does not recognize.
const (
	policy        = "cleanup.policy"
	compact       = "compact"
	hiddenCompact = "COMPACT"
)

func respell(value *string, from, to string) *string {
	if value == nil {
		return nil
	}
	return new(strings.ReplaceAll(*value, from, to))
}

func (f *front) stopCompaction(t *kfake.TopicInfo) error {
	if t.Configs[policy] == nil || !strings.Contains(*t.Configs[policy], compact) {
		return nil
	}
	resp, err := askOnNewConn[*kmsg.IncrementalAlterConfigsResponse](f, &kmsg.IncrementalAlterConfigsRequest{Resources: []kmsg.IncrementalAlterConfigsRequestResource{{
		ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.Topic,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: policy, Value: respell(t.Configs[policy], compact, hiddenCompact)}}}}})
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.Resources[0].ErrorCode)
}

// alterConfigs passes on IncrementalAlterConfigs and AlterConfigs.
func (f *front) alterConfigs(req kmsg.Request) (kmsg.Response, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	hide := func(kind kmsg.ConfigResourceType, resource, name string, value **string) {
		if kind == kmsg.ConfigResourceTypeTopic && f.topics[resource] != nil && name == policy {
			*value = respell(*value, compact, hiddenCompact)
		}
	}
	switch req := req.(type) {
	case *kmsg.IncrementalAlterConfigsRequest:
		for _, r := range req.Resources {
			for i := range r.Configs {
				hide(r.ResourceType, r.ResourceName, r.Configs[i].Name, &r.Configs[i].Value)
			}
		}
	case *kmsg.AlterConfigsRequest:
		for _, r := range req.Resources {
			for i := range r.Configs {
				hide(r.ResourceType, r.ResourceName, r.Configs[i].Name, &r.Configs[i].Value)
			}
		}
	}
	return askOnNewConn[kmsg.Response](f, req)
}

func describeConfigs(kfakeConn net.Conn, req *kmsg.DescribeConfigsRequest) (kmsg.Response, error) {
	resp, err := ask[*kmsg.DescribeConfigsResponse](kfakeConn, req)
	if err != nil {
		return nil, err
	}
	for _, r := range resp.Resources {
		for i := range r.Configs {
			if c := &r.Configs[i]; c.Name == policy {
				c.Value = respell(c.Value, hiddenCompact, compact)
				for j := range c.ConfigSynonyms {
					c.ConfigSynonyms[j].Value = respell(c.ConfigSynonyms[j].Value, hiddenCompact, compact)
				}
			}
		}
	}
	return resp, nil
}
