package doctor

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"lockstep/internal/groups/deadletter"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/groupconfig"
	"lockstep/kafkawire"
)

// deadLetterBroker is the part of broker.Admin that returns the configs of dead-letter topics.
type deadLetterBroker interface {
	GroupConfigs(ctx context.Context) (map[string]map[string]string, error)
	TopicDefaults(ctx context.Context) (map[string]string, error)
	TopicSettings(ctx context.Context, topics, settings []string) (map[string]map[string]string, error)
}

// deadLettersCheck reports share groups whose dead-letter topic cannot be written. Kafka drops such dead letters, but Lockstep keeps
// them, which eventually stalls the group.
func deadLettersCheck(b deadLetterBroker) Check {
	return Check{"dead letters", func(ctx context.Context) []Finding {
		found, err := droppedDeadLetters(ctx, b)
		if err != nil {
			return unknown("fix this error, then run doctor again", "the dead-letter topics were not checked: %v", err)
		}
		return found
	}}
}

func droppedDeadLetters(ctx context.Context, b deadLetterBroker) (found []Finding, err error) {
	groups, err := b.GroupConfigs(ctx)
	maps.DeleteFunc(groups, func(_ string, config map[string]string) bool { return config[groupconfig.DeadLetterTopic] == "" })
	if err != nil || len(groups) == 0 {
		return nil, err
	}

	settings, err := b.TopicDefaults(ctx)
	if err != nil {
		return nil, err
	}

	names := make(map[string]bool)
	for _, config := range groups {
		if name := config[groupconfig.DeadLetterTopic]; kafkawire.TopicNameProblem(name) == "" {
			names[name] = true
		}
	}
	topics, err := b.TopicSettings(ctx, slices.Collect(maps.Keys(names)), []string{kafkaconfig.DeadLetterEnable, kafkaconfig.CleanupPolicy})
	if err != nil {
		return nil, err
	}

	for _, group := range slices.Sorted(maps.Keys(groups)) {
		name := groups[group][groupconfig.DeadLetterTopic]
		if obstacle := deadletter.Obstacle(name, settings, topics[name]); obstacle != nil {
			found = append(found, Finding{Severity: Warning,
				What: fmt.Sprintf("share group %.255q has a dead-letter topic that may refuse records", group),
				Why:  "the broker drops such dead letters; Lockstep keeps them, and eventually stops delivering to the group",
				Next: obstacle.Error()})
		}
	}
	return found, nil
}
