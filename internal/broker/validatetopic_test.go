package broker

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
)

// The broker does not know one setting, and its policy forbids the first value of another.
// CreateTopic fails there, so ValidateTopic must not promise the topic.
func TestValidateTopicRefusesWhatCreateTopicCannotCreate(t *testing.T) {
	c, addr := brokertest.New(t)
	c.ControlKey(int16(kmsg.CreateTopics), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		topic := kreq.(*kmsg.CreateTopicsRequest).Topics[0]
		config := make(map[string]string)
		for _, s := range topic.Configs {
			config[s.Name] = *s.Value
		}
		answer := kmsg.CreateTopicsResponseTopic{Topic: topic.Topic}
		switch {
		case config["message.timestamp.after.max.ms"] != "":
			answer.ErrorCode = kerr.InvalidConfig.Code
		case config["max.message.bytes"] == "2147483647":
			answer.ErrorCode = kerr.PolicyViolation.Code
		}
		resp := kreq.ResponseKind().(*kmsg.CreateTopicsResponse)
		resp.Topics = append(resp.Topics, answer)
		return resp, nil, true
	})
	a := newAdmin(t, addr)
	if _, err := a.CreateTopic(brokertest.Context(t), "new", 1, nil); !HasCode(err, kerr.PolicyViolation) {
		t.Fatalf("CreateTopic: %v", err)
	}
	if err := a.ValidateTopic(brokertest.Context(t), "new", 1, nil); !HasCode(err, kerr.PolicyViolation) {
		t.Errorf("ValidateTopic: %v", err)
	}
}
