package broker

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
)

func TestGroupConfigsOfABrokerThatCannotListThem(t *testing.T) {
	for code, want := range map[int16]string{0: "map[g:map[a.b:1]]", kerr.InvalidRequest.Code: "map[]"} {
		c, addr := brokertest.New(t) // Kafka 4.0
		c.ControlKey(int16(kmsg.ListGroups), func(req kmsg.Request) (kmsg.Response, error, bool) {
			return &kmsg.ListGroupsResponse{Version: req.GetVersion(), Groups: []kmsg.ListGroupsResponseGroup{{Group: "g"}}}, nil, true
		})
		c.ControlKey(int16(kmsg.DescribeConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
			return &kmsg.DescribeConfigsResponse{Version: req.GetVersion(), Resources: []kmsg.DescribeConfigsResponseResource{{
				ErrorCode: code, ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: "g",
				Configs: []kmsg.DescribeConfigsResponseResourceConfig{{Name: "a.b", Value: new("1"), Source: kmsg.ConfigSourceGroupConfig}},
			}}}, nil, true
		})

		got, err := newAdmin(t, addr).GroupConfigs(brokertest.Context(t))
		if err != nil || fmt.Sprint(got) != want {
			t.Errorf("with code %d: %v, %v", code, got, err)
		}
	}
}

func TestQuotaKeysLeaveOutTheExemptionOfNodes(t *testing.T) {
	quota := func(client, key string, value float64) kmsg.DescribeClientQuotasResponseEntry {
		return kmsg.DescribeClientQuotasResponseEntry{
			Entity: []kmsg.DescribeClientQuotasResponseEntryEntity{{Type: "user"}, {Type: "client-id", Name: &client}},
			Values: []kmsg.DescribeClientQuotasResponseEntryValue{{Key: key, Value: value}},
		}
	}
	c, addr := brokertest.New(t)
	c.ControlKey(int16(kmsg.DescribeClientQuotas), func(req kmsg.Request) (kmsg.Response, error, bool) {
		return &kmsg.DescribeClientQuotasResponse{Version: req.GetVersion(), Entries: []kmsg.DescribeClientQuotasResponseEntry{
			quota(ClientID, "exemption", NoLimit), quota(ClientID, "limit", 5), quota("billing", "other", NoLimit),
		}}, nil, true
	})

	got, err := newAdmin(t, addr).QuotaKeys(brokertest.Context(t))
	if err != nil || fmt.Sprint(got) != "map[limit:true other:true]" {
		t.Errorf("%v, %v", got, err)
	}
}
