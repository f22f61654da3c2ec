package doctor

import (
	"context"
	"strings"
	"testing"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/groupconfig"
)

// deadLetterTopic is a broker whose one share group has this dead-letter topic.
type deadLetterTopic string

func (b deadLetterTopic) GroupConfigs(context.Context) (map[string]map[string]string, error) {
	return map[string]map[string]string{"g": {groupconfig.DeadLetterTopic: string(b)}}, nil
}

func (deadLetterTopic) TopicDefaults(context.Context) (map[string]string, error) { return nil, nil }

func (deadLetterTopic) TopicSettings(context.Context, []string, []string) (map[string]map[string]string, error) {
	return map[string]map[string]string{
		"dlq.open":   {kafkaconfig.DeadLetterEnable: "true"},
		"dlq.closed": {kafkaconfig.DeadLetterEnable: "false"},
		"dlq.keyed":  {kafkaconfig.DeadLetterEnable: "true", kafkaconfig.CleanupPolicy: "compact"},
	}, nil
}

func TestDeadLettersThatWouldBeStuck(t *testing.T) {
	for topic, advice := range map[deadLetterTopic]string{"": "", "dlq.open": "", "dlq.closed": "set its config", "dlq.keyed": "not compacted", "dlq.new": "create it", "jobs": "prefix"} {
		found, err := droppedDeadLetters(t.Context(), topic)
		if err != nil || (found == nil) != (advice == "") || found != nil && !strings.Contains(found[0].Next, advice) {
			t.Errorf("%q: %+v, %v", topic, found, err)
		}
	}
}
