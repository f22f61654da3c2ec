package node

import (
	"math"
	"strconv"
	"time"

	"lockstep/internal/groups/coordinator"
	"lockstep/internal/kafkaconfig/synonyms"
)

// coordinatorSettings returns the current settings for consumer groups.
func (n *Node) coordinatorSettings() coordinator.Settings {
	s := groupSettings(n.topics.State().Own, int(n.cfg.Raft.MaxEntryBytes))
	s.InitialDelay = n.parts.Adopter.InitialRebalanceDelay(s.InitialDelay, time.Now())
	s.BrokerSettings = n.topics.State().Merged
	s.MaxAssignedPartitions = n.cfg.AssignedPartitions()
	return s
}

// groupSettings parses the consumer group limits in a broker's settings. A missing setting gets Kafka's default.
func groupSettings(own map[string]string, maxEntryBytes int) coordinator.Settings {
	number := func(name string, fallback int64) int64 {
		if n, err := strconv.ParseInt(own[name], 10, 64); err == nil && n >= 0 {
			return n
		}
		return fallback
	}
	ms := func(name string, fallback int64) time.Duration {
		return time.Duration(min(number(name, fallback), math.MaxInt32)) * time.Millisecond
	}
	return coordinator.Settings{
		MinSession:   ms(synonyms.GroupMinSession, 6_000),
		MaxSession:   ms(synonyms.GroupMaxSession, 1_800_000),
		InitialDelay: ms(synonyms.GroupInitialDelay, 3_000),
		MaxSize:      int(number(synonyms.GroupMaxSize, math.MaxInt32)),

		ConsumerHeartbeat:  ms(synonyms.GroupConsumerHeartbeat, 5_000),
		AssignmentInterval: ms(synonyms.GroupConsumerInterval, 1_000),
		ConsumerMaxSize:    int(number(synonyms.GroupConsumerMaxSize, math.MaxInt32)),
		ConsumerSession:    ms(synonyms.GroupConsumerSession, 45_000),

		MaxEntryBytes: maxEntryBytes,
	}
}
