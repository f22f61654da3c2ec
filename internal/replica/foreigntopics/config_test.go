package foreigntopics

import (
	"context"
	"maps"
	"testing"

	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
)

type configured struct {
	unsupported
	own map[string]string
}

func (b configured) OwnTopicConfig(context.Context, string) (map[string]string, error) {
	return b.own, nil
}
func (b configured) TopicConfig(context.Context, string) (map[string]string, error) {
	return b.own, nil
}

func (configured) LogEnds(context.Context, string, int32) (starts, ends map[int32]int64, err error) {
	return nil, nil, nil
}

func TestTopicOfAnEarlierKafkaKeepsItsLimitOfTimestamps(t *testing.T) {
	b := configured{own: map[string]string{"message.timestamp.difference.max.ms": "7", "message.timestamp.before.max.ms": "5"}}
	got, err := New(1, nil, b).readTopic(t.Context(), broker.TopicInfo{Name: "t"}, 1)
	if want := map[string]string{"message.timestamp.after.max.ms": "7", "message.timestamp.before.max.ms": "5"}; err != nil || !maps.Equal(got.Config, want) {
		t.Errorf("%+v, %v", got, err)
	}
}

type compactedByDefault struct{ configured }

func (compactedByDefault) TopicConfig(context.Context, string) (map[string]string, error) {
	return map[string]string{"cleanup.policy": "compact"}, nil
}

func TestConfigsAreAdoptedAsTheyWereSet(t *testing.T) {
	b := compactedByDefault{configured{own: map[string]string{kafkaconfig.TimestampDifferenceMaxMs: "7"}}}
	want := map[string]string{kafkaconfig.TimestampDifferenceMaxMs: "7", kafkaconfig.CleanupPolicy: "compact", kafkaconfig.InheritedPolicy: "compact"}

	got, err := New(1, nil, b).readTopic(t.Context(), broker.TopicInfo{Name: "t"}, 1)
	if err != nil || !maps.Equal(got.ConfigToAdopt(), want) {
		t.Errorf("%+v, %v", got, err)
	}
}
