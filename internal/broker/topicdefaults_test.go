package broker

import (
	"errors"
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
	"lockstep/internal/testkit/brokertest"
)

// A topic that keeps everything is told so to brokers in words that all know.
func TestEmptyPolicy(t *testing.T) {
	got := make(map[string]string)
	for _, s := range new(Admin).topicSettings(map[string]string{"cleanup.policy": "", "retention.ms": "5", "segment.ms": "7"}) {
		got[s.name] = s.values[0]
	}
	if got["cleanup.policy"] != "delete" || got["retention.ms"] != "-1" || got["retention.bytes"] != "-1" || got["segment.ms"] != "7" {
		t.Errorf("%v", got)
	}
}

// A broker that is starting names no broker, not even itself. That is no result for
// good.
func TestDefaultsOfAStartingBroker(t *testing.T) {
	c, addr := brokertest.New(t)
	a := newAdmin(t, addr)
	c.ControlKey(int16(kmsg.Metadata), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		return kreq.ResponseKind(), nil, true
	})
	if got, err := a.TopicDefaults(brokertest.Context(t)); err == nil || errors.Is(err, ErrMalformed) {
		t.Errorf("%v, %v", got, err)
	}
}

func TestDefaultsSayWhereLimitsOfTimestampsComeFrom(t *testing.T) {
	const after = "message.timestamp.after.max.ms"
	for _, c := range []struct {
		name   string
		source kmsg.ConfigSource
		want   map[string]string
	}{
		{kafkaconfig.TimestampDifferenceMaxMs, kmsg.ConfigSourceDefaultConfig, map[string]string{after: "5", "message.timestamp.before.max.ms": "5", synonyms.BeforeKafka4: "true"}},
		{after, kmsg.ConfigSourceDefaultConfig, map[string]string{after: "5", synonyms.Unset: after}},
		{after, kmsg.ConfigSourceStaticBrokerConfig, map[string]string{after: "5"}},
	} {
		c.want["retention.ms"] = "9"
		c.want[synonyms.RequestBytes] = "7"
		cluster, addr := brokertest.New(t)
		cluster.ControlKey(int16(kmsg.DescribeConfigs), func(r kmsg.Request) (kmsg.Response, error, bool) {
			asked, resp := r.(*kmsg.DescribeConfigsRequest).Resources[0], r.ResponseKind().(*kmsg.DescribeConfigsResponse)
			resp.Resources = []kmsg.DescribeConfigsResponseResource{{ResourceType: asked.ResourceType, ResourceName: asked.ResourceName,
				Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: "log." + c.name, Value: new("5"), Source: c.source},
					{Name: "broker.id", Value: new("1")}, {Name: "socket.request.max.bytes", Value: new("7")}, {Name: "log.retention.ms", Value: new("9")}}}}
			return resp, nil, true
		})
		if got, err := newAdmin(t, addr).TopicDefaults(brokertest.Context(t)); err != nil || !maps.Equal(got, c.want) {
			t.Errorf("%s: %v, %v", c.name, got, err)
		}
	}
}
