package doctor

import (
	"context"
	"strings"
	"testing"

	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/groupconfig"
)

// lettersTo is a broker whose one share group has this dead-letter topic.
type lettersTo string

func (b lettersTo) GroupConfigs(context.Context) (map[string]map[string]string, error) {
	return map[string]map[string]string{"g": {groupconfig.DeadLetterTopic: string(b)}}, nil
}

func (lettersTo) TopicDefaults(context.Context) (map[string]string, error) { return nil, nil }

func (lettersTo) TopicSettings(context.Context, []string, []string) (map[string]map[string]string, error) {
	return map[string]map[string]string{
		"dlq.open":   {kafkaconfig.DeadLetterEnable: "true"},
		"dlq.closed": {kafkaconfig.DeadLetterEnable: "false"},
		"dlq.keyed":  {kafkaconfig.DeadLetterEnable: "true", kafkaconfig.CleanupPolicy: "compact"},
	}, nil
}

func TestDeadLettersThatWouldBeStuck(t *testing.T) {
	for topic, advice := range map[lettersTo]string{"": "", "dlq.open": "", "dlq.closed": "set its config", "dlq.keyed": "not compacted", "dlq.new": "create it", "jobs": "prefix"} {
		found, err := droppedDeadLetters(t.Context(), topic)
		if err != nil || (found == nil) != (advice == "") || found != nil && !strings.Contains(found[0].Next, advice) {
			t.Errorf("%q: %+v, %v", topic, found, err)
		}
	}
}
