package server

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// sizeFixture has brokers that allow larger batches than any node takes.
func sizeFixture(t *testing.T) *fixture {
	large := map[string]string{"max.message.bytes": "50000000"}
	f := newFixture(t, func(c *Config) { c.Brokers = fakeSettings{all: large} })
	f.createTopic("adopted", 1, large)
	f.createTopic("plain", 1, nil)
	f.createTopic("small", 1, map[string]string{"max.message.bytes": "300"})
	return f
}

func TestSizeLimitReadsBackAsSet(t *testing.T) {
	f := sizeFixture(t)
	f.broker.ControlKey(int16(kmsg.DescribeConfigs), func(r kmsg.Request) (kmsg.Response, error, bool) {
		f.broker.KeepControl()
		asked, resp := r.(*kmsg.DescribeConfigsRequest).Resources[0], r.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName,
			Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: asked.ConfigNames[0], Value: new("50000000"), Source: kmsg.ConfigSourceStaticBrokerConfig,
				ConfigSynonyms: []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{{Name: "message.max.bytes", Value: new("50000000")}}}}}}
		return resp, nil, true
	})
	c := f.dial()
	for name, want := range map[string]string{"adopted": "50000000", "plain": "50000000", "small": "300", "1": "50000000"} {
		res := kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name, ConfigNames: []string{"max.message.bytes"}}
		if name == "1" {
			res.ResourceType, res.ConfigNames = kmsg.ConfigResourceTypeBroker, []string{"message.max.bytes"}
		}
		got := do[*kmsg.DescribeConfigsResponse](c, 4, &kmsg.DescribeConfigsRequest{Resources: []kmsg.DescribeConfigsRequestResource{res}, IncludeSynonyms: true}).Resources[0]
		if len(got.Configs) != 1 {
			t.Fatalf("%s: %+v", name, got)
		}
		if shown := got.Configs[0]; *shown.Value != want || *shown.ConfigSynonyms[0].Value != want {
			t.Errorf("%s: %s with the synonym %s, want %s", name, *shown.Value, *shown.ConfigSynonyms[0].Value, want)
		}
	}
}

func TestAnySizeLimitIsTaken(t *testing.T) {
	c := sizeFixture(t).dial()
	for value, code := range map[string]int16{"2000001": 0, "2147483647": 0, "2147483648": kerr.InvalidConfig.Code} {
		if got := do[*kmsg.IncrementalAlterConfigsResponse](c, 1, alterOf(setOp("plain", "max.message.bytes", value))).Resources[0]; got.ErrorCode != code {
			t.Errorf("a topic altered to %s: %+v", value, got)
		}
		req := &kmsg.CreateTopicsRequest{TimeoutMillis: 5000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "new-" + value, NumPartitions: 1, ReplicationFactor: -1,
			Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: "max.message.bytes", Value: &value}}}}}
		if got := do[*kmsg.CreateTopicsResponse](c, 7, req).Topics[0]; got.ErrorCode != code {
			t.Errorf("a new topic with %s: %+v", value, got)
		}
	}
}
