package foreigntopics

import (
	"context"
	"maps"

	"lockstep/internal/broker"
	"lockstep/internal/kafkaconfig"
	"lockstep/internal/kafkaconfig/synonyms"
)

// ConfigToAdopt returns the topic's configs under the names that they were set with. Declared is nil if Config has those.
func (c *Content) ConfigToAdopt() map[string]string {
	if c.Declared == nil {
		return c.Config
	}
	return c.Declared
}

// readConfig fills in Config and Declared.
func (s *Scanner) readConfig(ctx context.Context, name string, out *Content) (compacted bool, err error) {
	own, err := s.b.OwnTopicConfig(ctx, name)
	if err != nil {
		return false, err
	}
	all, err := s.b.TopicConfig(ctx, name)
	if err != nil {
		return false, err
	}

	compacted = broker.NamesCompact(all)
	inherited := compacted && !broker.NamesCompact(own)
	if inherited {
		own[kafkaconfig.CleanupPolicy] = all[kafkaconfig.CleanupPolicy]
	}

	out.Config = maps.Clone(own)
	synonyms.SplitTimestampDifference(out.Config, "")

	out.Declared = own
	if inherited {
		out.Declared[kafkaconfig.InheritedPolicy] = all[kafkaconfig.CleanupPolicy]
	}
	return compacted, nil
}
