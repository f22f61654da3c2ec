package adminapi

import (
	"context"
	"maps"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/proxy"
	"lockstep/proxy/client"
	"lockstep/proxy/rights"
	"lockstep/proxy/topicsettings"
)

// DescribeConfigs 1 to 4.
//
// The request goes to the local broker, which knows the defaults, the documentation and the client's permissions. The broker's
// copy of a topic has permissive configs, so the response gets the replicated topic configs and the cluster's defaults instead.
// The broker has its own node id, so this node's id is translated in both directions; another node's id is rejected. Broker
// configs that do not apply to clients are replaced (describe_broker.go).
func describeConfigs(r *client.Request, req *kmsg.DescribeConfigsRequest) (kmsg.Response, error) {
	described, err := describeGroupConfigs(r, req)
	if err != nil {
		return nil, err
	}
	v := r.Cluster.View()
	resp := kmsg.NewPtrDescribeConfigsResponse()
	brokerReq := *req
	brokerReq.Resources = nil
	brokerReq.IncludeSynonyms = true // they give the default behind a topic's own config
	var topics []string
	brokerID := ""
	hosts := r.May().Hosts(r.Context)
	for _, res := range req.Resources {
		denied, err := r.Denied(hosts.Settings(rights.DescribeConfigs, res.ResourceType, res.ResourceName))
		switch {
		case err != nil:
			return nil, err
		case denied != nil:
			described = append(described, configErrorResult(res.ResourceType, res.ResourceName, denied))
			continue
		case isBroker(res.ResourceType) && isSelf(v, res.ResourceName):
			if brokerID == "" {
				if brokerID, err = brokerNodeID(r); err != nil {
					return nil, r.BrokerFailed(err)
				}
			}
			res.ResourceName = brokerID
		case isBroker(res.ResourceType) && res.ResourceName != "":
			p := proxy.Errorf(kerr.InvalidRequest, "Unexpected broker id, expected %d or empty string, but received %s", v.Self, res.ResourceName)
			resp.Resources = append(resp.Resources, configErrorResult(res.ResourceType, res.ResourceName, p))
			continue
		case res.ResourceType == kmsg.ConfigResourceTypeTopic:
			topics = append(topics, res.ResourceName)
		}
		brokerReq.Resources = append(brokerReq.Resources, res)
	}
	if err := hideOtherBrokerErrors(r, resp); err != nil {
		return nil, err
	}
	resp.Resources = append(resp.Resources, described...)
	if len(brokerReq.Resources) == 0 {
		return resp, nil
	}
	awaitTopics(r, topics)
	got, err := r.Ask[*kmsg.DescribeConfigsResponse](&brokerReq)
	if err != nil {
		return nil, r.BrokerFailed(err)
	}
	resp.Resources = append(resp.Resources, shownConfigs(r, req, got.Resources, brokerID)...)
	return resp, nil
}

// shownConfigs rewrites the broker's results with this node's id and the cluster's values.
func shownConfigs(r *client.Request, req *kmsg.DescribeConfigsRequest, resources []kmsg.DescribeConfigsResponseResource, brokerID string) []kmsg.DescribeConfigsResponseResource {
	v := r.Cluster.View()
	asked := askedConfigs(req)

	for i := range resources {
		res := &resources[i]
		if isBroker(res.ResourceType) && res.ResourceName == brokerID && brokerID != "" {
			res.ResourceName = strconv.Itoa(int(v.Self))
		}
		switch {
		case res.ResourceType == kmsg.ConfigResourceTypeBroker:
			describeBroker(r.Settings, v, res)
		case res.ResourceName == proxy.OffsetsTopic && res.ErrorCode == kerr.UnknownTopicOrPartition.Code: // a broker may lack it
			res.ErrorCode = 0
			res.ErrorMessage = nil
		case res.ResourceType == kmsg.ConfigResourceTypeTopic && res.ErrorCode == 0:
			describeTopic(r.Settings, v, res, asked[res.ResourceName])
		}
		if !req.IncludeSynonyms {
			for i := range res.Configs {
				res.Configs[i].ConfigSynonyms = nil
			}
		}
	}
	return resources
}

// askedConfigs returns the configs that a request names, by topic. No name means all.
func askedConfigs(req *kmsg.DescribeConfigsRequest) map[string]map[string]bool {
	asked := make(map[string]map[string]bool)
	for _, res := range req.Resources {
		if res.ResourceType != kmsg.ConfigResourceTypeTopic || len(res.ConfigNames) == 0 {
			continue
		}

		asked[res.ResourceName] = make(map[string]bool)
		for _, name := range res.ConfigNames {
			asked[res.ResourceName][name] = true
		}
	}
	return asked
}

// hideOtherBrokerErrors gives other nodes' resources the authorization error if the client may not describe brokers.
func hideOtherBrokerErrors(r *client.Request, resp *kmsg.DescribeConfigsResponse) error {
	if len(resp.Resources) == 0 {
		return nil
	}
	denied, err := r.Denied(r.May().DescribeBrokers(r.Context))
	if denied == nil {
		return err
	}
	for i := range resp.Resources {
		resp.Resources[i].ErrorCode, resp.Resources[i].ErrorMessage = denied.Wire()
	}
	return nil
}

func configErrorResult(kind kmsg.ConfigResourceType, name string, p *proxy.KafkaError) kmsg.DescribeConfigsResponseResource {
	res := kmsg.DescribeConfigsResponseResource{ResourceType: kind, ResourceName: name}
	res.ErrorCode, res.ErrorMessage = p.Wire()
	return res
}

// describeTopic replaces the configs of the broker's copy of a topic by the replicated configs.
func describeTopic(s *topicsettings.Effective, v *proxy.View, res *kmsg.DescribeConfigsResponseResource, asked map[string]bool) {
	t := v.Shown(res.ResourceName)
	if t == nil {
		*res = configErrorResult(res.ResourceType, res.ResourceName, v.MissingTopic(res.ResourceName))
		return
	}
	if !s.DefaultsKnown() {
		*res = configErrorResult(res.ResourceType, res.ResourceName, proxy.Errorf(kerr.NotController, "the broker has not reported its default topic configs yet"))
		return
	}

	// A broker lists only the configs that its release has.
	for _, name := range slices.Sorted(maps.Keys(t.Config)) {
		_, declared := s.Declared(t, name)
		listed := slices.ContainsFunc(res.Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool { return c.Name == name })
		if declared && !listed && (asked == nil || asked[name]) {
			config := kmsg.DescribeConfigsResponseResourceConfig{Name: name}
			if name == kafkaconfig.DeadLetterEnable {
				config.ConfigType = kmsg.ConfigTypeBoolean
			}
			res.Configs = append(res.Configs, config)
		}
	}

	// A tool that copies a topic's configs could not set these.
	res.Configs = slices.DeleteFunc(res.Configs, func(c kmsg.DescribeConfigsResponseResourceConfig) bool {
		return c.Name == kafkaconfig.MaxDecompressedBytes || c.Name == "remote.copy.lag.ms" || c.Name == "remote.copy.lag.bytes"
	})
	for i := range res.Configs {
		describeSetting(s, t, &res.Configs[i])
	}
}

// describeSetting describes one config as Kafka's ConfigHelper does: the topic's own value first, then its synonyms. If the
// cluster's default differs from the local broker's, the cluster's default is reported.
func describeSetting(s *topicsettings.Effective, t *proxy.Topic, c *kmsg.DescribeConfigsResponseResourceConfig) {
	own, declared := s.Declared(t, c.Name)
	if !declared && !topicsettings.Known(c.Name) && !topicsettings.Retired(c.Name) {
		return
	}
	c.ConfigSynonyms = slices.DeleteFunc(c.ConfigSynonyms, func(syn kmsg.DescribeConfigsResponseResourceConfigConfigSynonym) bool {
		return syn.Source == kmsg.ConfigSourceDynamicTopicConfig
	})

	value := s.Get(t, c.Name)
	if declared {
		value = s.Default(c.Name)
	}

	if topicsettings.Retired(c.Name) {
		value = retiredDefault(c)
	} else if s.LocalDefault(c.Name) != value {
		behind := c.Name
		if len(c.ConfigSynonyms) > 0 {
			behind = c.ConfigSynonyms[0].Name
		}
		c.ConfigSynonyms = []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{synonym(behind, value, kmsg.ConfigSourceStaticBrokerConfig)}
	}

	if declared {
		value = own
		c.ConfigSynonyms = slices.Insert(c.ConfigSynonyms, 0, synonym(c.Name, value, kmsg.ConfigSourceDynamicTopicConfig))
	}
	c.Value = new(value)
	c.Source = kmsg.ConfigSourceDefaultConfig
	if len(c.ConfigSynonyms) > 0 {
		c.Source = c.ConfigSynonyms[0].Source
	}
	c.IsDefault = c.Source == kmsg.ConfigSourceDefaultConfig
}

// retiredDefault returns the local broker's default of a config that Kafka 4 has dropped. The cluster has none.
func retiredDefault(c *kmsg.DescribeConfigsResponseResourceConfig) string {
	if len(c.ConfigSynonyms) > 0 && c.ConfigSynonyms[0].Value != nil {
		return *c.ConfigSynonyms[0].Value
	}
	return topicsettings.RetiredDefault(c.Name)
}

func synonym(name, value string, source kmsg.ConfigSource) kmsg.DescribeConfigsResponseResourceConfigConfigSynonym {
	return kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{Name: name, Value: &value, Source: source}
}

func isBroker(t kmsg.ConfigResourceType) bool {
	return t == kmsg.ConfigResourceTypeBroker || t == kmsg.ConfigResourceTypeBrokerLogger
}

// isSelf reports whether a broker's resource names this node.
func isSelf(v *proxy.View, name string) bool { return name == strconv.Itoa(int(v.Self)) }

// brokerNodeID fetches the local broker's own node id. It is not cached, because a replacement broker may have another.
func brokerNodeID(r *client.Request) (string, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.SetVersion(1)
	req.Topics = []kmsg.MetadataRequestTopic{} // none; null would be all
	ctx, cancel := context.WithTimeout(r.Context, r.BrokerTimeout)
	defer cancel()
	resp, err := r.AskInternal[*kmsg.MetadataResponse](ctx, req)
	if err != nil {
		return "", err
	}
	if len(resp.Brokers) != 1 { // not a single-node broker: names stay as they are
		return strconv.Itoa(int(r.Cluster.View().Self)), nil
	}
	return strconv.Itoa(int(resp.Brokers[0].NodeID)), nil
}
