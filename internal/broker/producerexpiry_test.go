package broker

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
)

// fakeProducerExpiry returns an Admin whose broker has only this setting. Changes go to the channel, and get code.
func fakeProducerExpiry(t *testing.T, value string, source kmsg.ConfigSource, code int16) (*Admin, chan kmsg.IncrementalAlterConfigsRequestResource) {
	cluster, addr := brokertest.New(t)
	cluster.ControlKey(int16(kmsg.DescribeConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		asked := req.(*kmsg.DescribeConfigsRequest).Resources[0]
		resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
		resp.Resources = []kmsg.DescribeConfigsResponseResource{{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName,
			Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: producerExpirySetting, Value: &value, Source: source}}}}
		return resp, nil, true
	})

	changes := make(chan kmsg.IncrementalAlterConfigsRequestResource, 8)
	cluster.ControlKey(int16(kmsg.IncrementalAlterConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
		changes <- req.(*kmsg.IncrementalAlterConfigsRequest).Resources[0]
		resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
		resp.Resources = []kmsg.IncrementalAlterConfigsResponseResource{{ErrorCode: code}}
		return resp, nil, true
	})
	return newAdmin(t, addr), changes
}

func TestOnlyTheFormerProducerExpiryIsDeleted(t *testing.T) {
	for name, c := range map[string]struct {
		value   string
		source  kmsg.ConfigSource
		changes int
	}{
		"of an earlier release":  {formerProducerExpiry, kmsg.ConfigSourceDynamicDefaultBrokerConfig, 1},
		"Kafka's":                {"86400000", kmsg.ConfigSourceDefaultConfig, 0},
		"the operator's default": {"3600000", kmsg.ConfigSourceDynamicDefaultBrokerConfig, 0},
		"the operator's file":    {formerProducerExpiry, kmsg.ConfigSourceStaticBrokerConfig, 0},
	} {
		t.Run(name, func(t *testing.T) {
			a, changes := fakeProducerExpiry(t, c.value, c.source, 0)
			warnings, err := a.CheckSettings(brokertest.Context(t))
			if err != nil || len(warnings) > 0 || len(changes) != c.changes {
				t.Fatalf("%d changes, warnings %q, %v", len(changes), warnings, err)
			}

			for range c.changes {
				got := <-changes
				if edit := got.Configs[0]; got.ResourceName != "" || edit.Name != producerExpirySetting || edit.Op != kmsg.IncrementalAlterConfigOpDelete {
					t.Errorf("the change is %+v", got)
				}
			}
		})
	}
}

func TestProducerExpiryIsTheBrokers(t *testing.T) {
	for value, want := range map[string]time.Duration{"600000": 10 * time.Minute, "-1": DefaultProducerExpiry} {
		a, _ := fakeProducerExpiry(t, value, kmsg.ConfigSourceStaticBrokerConfig, 0)
		if _, err := a.TopicDefaults(brokertest.Context(t)); err != nil || a.ProducerExpiry() != want {
			t.Errorf("%s gives %v, %v", value, a.ProducerExpiry(), err)
		}
	}
}
