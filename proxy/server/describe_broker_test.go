package server

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
)

type overriddenSettings struct{ noSettings }

func (overriddenSettings) Overrides(*proxy.View) map[string]proxy.Override {
	return map[string]proxy.Override{"node.id": {Value: new("1"), Fixed: true}, "controller.quorum.voters": {Fixed: true},
		"log.retention.ms": {Value: new("9")}}
}

func TestDescribeConfigsOfABrokerSaysWhatHappens(t *testing.T) {
	f := newFixture(t, func(c *Config) { c.Brokers = overriddenSettings{} })
	f.cluster.update(func(v *proxy.View) { v.Replicas = 3 })
	f.answer(kmsg.DescribeConfigs, func(kreq kmsg.Request) kmsg.Response {
		asked := kreq.(*kmsg.DescribeConfigsRequest).Resources[0]
		res := kmsg.DescribeConfigsResponseResource{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName}
		for _, name := range []string{"node.id", "controller.quorum.voters", "listener.name.private.x", "log.retention.ms",
			"num.partitions", "default.replication.factor", "fetch.max.bytes", "num.io.threads"} {
			source := kmsg.ConfigSourceDynamicBrokerConfig
			res.Configs = append(res.Configs, kmsg.DescribeConfigsResponseResourceConfig{Name: name, Value: new("77"), Source: source,
				ConfigSynonyms: []kmsg.DescribeConfigsResponseResourceConfigConfigSynonym{{Name: name, Value: new("77"), Source: source}}})
		}
		return &kmsg.DescribeConfigsResponse{Version: kreq.GetVersion(), Resources: []kmsg.DescribeConfigsResponseResource{res}}
	})
	req := &kmsg.DescribeConfigsRequest{IncludeSynonyms: true,
		Resources: []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeBroker, ResourceName: "1"}}}
	var got []string
	for _, c := range do[*kmsg.DescribeConfigsResponse](f.dial(), 4, req).Resources[0].Configs {
		line := c.Name
		if c.Value != nil {
			line += "=" + *c.Value
		}
		for _, s := range c.ConfigSynonyms {
			line += " " + *s.Value
		}
		got = append(got, fmt.Sprint(line, " ", c.Source, " ", c.ReadOnly))
	}
	want := []string{
		"node.id=1 1 STATIC_BROKER_CONFIG true",
		"controller.quorum.voters DEFAULT_CONFIG true",
		"log.retention.ms=9 9 DYNAMIC_BROKER_CONFIG false",
		"num.partitions=2 2 STATIC_BROKER_CONFIG true",
		"default.replication.factor=3 3 DYNAMIC_BROKER_CONFIG false",
		"fetch.max.bytes=77 77 DYNAMIC_BROKER_CONFIG false",
		"num.io.threads=77 77 DYNAMIC_BROKER_CONFIG false",
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// The brokers' num.partitions counts unless the node sets its own.
func TestDefaultNumberOfPartitions(t *testing.T) {
	for ofNode, want := range map[int32]int32{0: 3, 1: 1} {
		late := new(lateSettings)
		f := newFixture(t, func(c *Config) { c.Brokers, c.Topics.NumPartitions = late, ofNode })
		create := func(name string) kmsg.CreateTopicsResponseTopic {
			req := &kmsg.CreateTopicsRequest{TimeoutMillis: 10_000, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: -1, ReplicationFactor: -1}}}
			return do[*kmsg.CreateTopicsResponse](f.dial(), 5, req).Topics[0]
		}
		if got := create("early"); (got.ErrorCode == kerr.NotController.Code) != (ofNode == 0) {
			t.Errorf("the node sets %d, and no broker has answered: %+v", ofNode, got)
		}
		late.said.Store(&map[string]string{"num.partitions": "3"})
		if got := create("later"); got.ErrorCode != 0 || got.NumPartitions != want {
			t.Errorf("the node sets %d: %+v", ofNode, got)
		}
	}
}
