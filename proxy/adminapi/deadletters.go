package adminapi

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/proxy"
)

// addDeadLetterConfig completes a broker's description of dead-letter topics. Brokers before Kafka 4.4 do not list their config.
func addDeadLetterConfig(v *proxy.View, req *kmsg.DescribeConfigsRequest, resp *kmsg.DescribeConfigsResponse) {
	const name = kafkaconfig.DeadLetterEnable

	wanted := make(map[resource]bool)
	for _, res := range req.Resources {
		t := v.Topics[res.ResourceName]
		if res.ResourceType == kmsg.ConfigResourceTypeTopic && t != nil && t.Config[name] != "" {
			wanted[resource{res.ResourceType, res.ResourceName}] = len(res.ConfigNames) == 0 || slices.Contains(res.ConfigNames, name)
		}
	}

	listed := func(c kmsg.DescribeConfigsResponseResourceConfig) bool { return c.Name == name }
	for i := range resp.Resources {
		res := &resp.Resources[i]
		if res.ErrorCode == 0 && wanted[resource{res.ResourceType, res.ResourceName}] && !slices.ContainsFunc(res.Configs, listed) {
			res.Configs = append(res.Configs, kmsg.DescribeConfigsResponseResourceConfig{Name: name, ConfigType: kmsg.ConfigTypeBoolean})
		}
	}
}
