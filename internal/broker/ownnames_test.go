package broker

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/testkit/brokertest"
)

func TestOwnLimitOfTimestampsReturnsUnderTheBrokersName(t *testing.T) {
	for _, name := range []string{kafkaconfig.TimestampDifferenceMaxMs, kafkaconfig.TimestampAfterMaxMs} {
		c, addr := brokertest.New(t)
		ctx := brokertest.Context(t)
		a := newAdmin(t, addr)
		if _, err := a.CreateTopic(ctx, "plans", 1, nil); err != nil {
			t.Fatal(err)
		}
		a.permissive.Store(new(permissiveFor(map[string]string{"log." + name: forever})))

		given := make(chan bool, 1)
		c.ControlKey(int16(kmsg.IncrementalAlterConfigs), func(req kmsg.Request) (kmsg.Response, error, bool) {
			c.DropControl()
			given <- slices.ContainsFunc(req.(*kmsg.IncrementalAlterConfigsRequest).Resources[0].Configs,
				func(c kmsg.IncrementalAlterConfigsRequestResourceConfig) bool {
					return c.Name == name && c.Value != nil && *c.Value == "5"
				})
			return nil, nil, false
		})

		if _, err := a.SetOwnTopicConfig(ctx, "plans", map[string]string{kafkaconfig.TimestampDifferenceMaxMs: "5"}); err != nil || !<-given {
			t.Errorf("a broker that knows %s did not get it: %v", name, err)
		}
	}
}
