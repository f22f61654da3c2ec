package features

import (
	"fmt"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

const changedConfig = "retention.ms"

var configFeatures = []*Feature{
	{Name: "alter-configs", Title: "IncrementalAlterConfigs of # topics, at each node in turn", APIs: keys(kmsg.IncrementalAlterConfigs),
		Goals: map[int]Goal{1: {Must: 1.5, Goal: 0.5}, 200: {Must: 1.5, Goal: 0.5}}, Prepare: changingConfigs(incrementalRequest)},
	{Name: "replace-configs", Title: "AlterConfigs of # topics, at each node in turn", APIs: keys(kmsg.AlterConfigs),
		Many: 200, Prepare: changingConfigs(replacingRequest)},
	{Name: "describe-configs", Title: "DescribeConfigs of # topics", APIs: keys(kmsg.DescribeConfigs), Many: 200, Prepare: describeConfigs},
	{Name: "list-config-resources", Title: "ListConfigResources with at least # topics", APIs: keys(kmsg.ListConfigResources),
		Many: 200, Prepare: listConfigResources},
}

func incrementalRequest(topics []string, value string) kmsg.Request {
	req := &kmsg.IncrementalAlterConfigsRequest{}
	for _, name := range topics {
		req.Resources = append(req.Resources, kmsg.IncrementalAlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic,
			ResourceName: name, Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: changedConfig, Value: &value}}})
	}
	return req
}

func replacingRequest(topics []string, value string) kmsg.Request {
	req := &kmsg.AlterConfigsRequest{}
	for _, name := range topics {
		req.Resources = append(req.Resources, kmsg.AlterConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic,
			ResourceName: name, Configs: []kmsg.AlterConfigsRequestResourceConfig{{Name: changedConfig, Value: &value}}})
	}
	return req
}

func describeConfigsRequest(topics []string, configs ...string) kmsg.Request {
	return &kmsg.DescribeConfigsRequest{Resources: each(topics, func(name string) kmsg.DescribeConfigsRequestResource {
		return kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: configs}
	})}
}

func changingConfigs(request func(topics []string, value string) kmsg.Request) func(*Session, int) Operation {
	return func(s *Session, n int) Operation {
		topics := s.narrowTopics(n)
		var value string
		return Operation{
			Before: func() { value = strconv.FormatInt(time.Now().UnixMicro(), 10) },
			Timed:  func() { s.must(wantItems(s.askNext(request(topics, value)), "Resources", n)) },
			After: func() {
				s.awaitEverywhere(describeConfigsRequest(topics, changedConfig), func(resp kmsg.Response) error { return wantConfig(resp, value) })
			},
		}
	}
}

func wantConfig(resp kmsg.Response, value string) error {
	for _, r := range resp.(*kmsg.DescribeConfigsResponse).Resources {
		if len(r.Configs) != 1 || r.Configs[0].Value == nil || *r.Configs[0].Value != value {
			return fmt.Errorf("%s does not have %s=%s", r.ResourceName, changedConfig, value)
		}
	}
	return nil
}

func describeConfigs(s *Session, n int) Operation {
	return s.repeating(s.inTurn, describeConfigsRequest(s.narrowTopics(n)), "Resources", n)
}

func listConfigResources(s *Session, n int) Operation {
	s.narrowTopics(n)
	req := &kmsg.ListConfigResourcesRequest{ResourceTypes: []int8{int8(kmsg.ConfigResourceTypeTopic)}}
	return Operation{Timed: func() { s.must(wantAtLeast(s.askNext(req), "ConfigResources", n)) }}
}
