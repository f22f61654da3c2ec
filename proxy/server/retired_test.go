package server

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Applications of Kafka 2 and 3 send configs that the broker, a Kafka 4, refuses.
func TestConfigsThatKafka4HasDropped(t *testing.T) {
	const difference, before = "message.timestamp.difference.max.ms", "message.timestamp.before.max.ms"
	limits := func(after, before int) string {
		return fmt.Sprintf("map[message.timestamp.after.max.ms:%d message.timestamp.before.max.ms:%d]", after, before)
	}
	f := newFixture(t, nil)
	c := f.dial()
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "orders", NumPartitions: 1, ReplicationFactor: -1, Configs: []kmsg.CreateTopicsRequestTopicConfig{
		{Name: difference, Value: new("5")}, {Name: "message.format.version", Value: new("2.8-IV1")}, {Name: "message.downconversion.enable", Value: new("true")}}}}
	if got := do[*kmsg.CreateTopicsResponse](c, 5, create).Topics[0]; got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	for _, step := range []struct {
		res  kmsg.IncrementalAlterConfigsRequestResource
		code int16
		want string
	}{
		{setOp("orders", "message.format.version", "3.0"), 0, limits(5, 5)},
		{setOp("orders", "message.format.version", "new"), kerr.InvalidConfig.Code, limits(5, 5)},
		{setOp("orders", difference, "-1"), kerr.InvalidConfig.Code, limits(5, 5)},
		{setOp("orders", difference, "6"), 0, limits(6, 6)},
		{alterOp("orders", difference, kmsg.IncrementalAlterConfigOpDelete, nil), 0, "map[]"},
		{setOp("orders", before, "7"), 0, "map[" + before + ":7]"},
		{setOp("orders", difference, "8"), 0, limits(8, 7)},
	} {
		code := do[*kmsg.IncrementalAlterConfigsResponse](c, 1, alterOf(step.res)).Resources[0].ErrorCode
		if got := fmt.Sprint(f.cluster.View().Topics["orders"].Config); code != step.code || got != step.want {
			t.Errorf("%+v: code %d and %s, want %d and %s", step.res.Configs, code, got, step.code, step.want)
		}
	}
}
