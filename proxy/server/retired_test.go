package server

import (
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy/topicsettings"
)

// Applications of Kafka 2 and 3 send configs that the broker, a Kafka 4, refuses.
func TestConfigsThatKafka4HasDropped(t *testing.T) {
	const difference, before = "message.timestamp.difference.max.ms", "message.timestamp.before.max.ms"
	settings := &topicsettings.Effective{Brokers: fakeSettings{}}
	f := newFixture(t, nil)
	c := f.dial()
	create := kmsg.NewPtrCreateTopicsRequest()
	create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: "orders", NumPartitions: 1, ReplicationFactor: -1, Configs: []kmsg.CreateTopicsRequestTopicConfig{
		{Name: difference, Value: new("5")}, {Name: "message.format.version", Value: new("2.8-IV1")}, {Name: "message.downconversion.enable", Value: new("true")}}}}
	if got := do[*kmsg.CreateTopicsResponse](c, 5, create).Topics[0]; got.ErrorCode != 0 {
		t.Fatalf("%+v", got)
	}
	for _, step := range []struct {
		res           kmsg.IncrementalAlterConfigsRequestResource
		code          int16
		after, before int64
	}{
		{setOp("orders", "message.format.version", "3.0"), 0, 5, 5},
		{setOp("orders", "message.format.version", "new"), kerr.InvalidConfig.Code, 5, 5},
		{setOp("orders", difference, "-1"), kerr.InvalidConfig.Code, 5, 5},
		{setOp("orders", difference, "6"), 0, 6, 6},
		{alterOp("orders", difference, kmsg.IncrementalAlterConfigOpDelete, nil), 0, 3600000, math.MaxInt64},
		{setOp("orders", before, "7"), 0, 3600000, 7},
		{setOp("orders", difference, "8"), 0, 8, 7},
	} {
		code := do[*kmsg.IncrementalAlterConfigsResponse](c, 1, alterOf(step.res)).Resources[0].ErrorCode
		got := readRules(settings, f.cluster.View().Topics.Named("orders")).limits
		if code != step.code || got.TimestampAfterMaxMs != step.after || got.TimestampBeforeMaxMs != step.before {
			t.Errorf("%+v: code %d and %+v", step, code, got)
		}
	}
}
