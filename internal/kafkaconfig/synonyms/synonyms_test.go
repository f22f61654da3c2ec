package synonyms

import (
	"maps"
	"testing"
)

// The first of the settings that the broker has counts, in the topic's unit.
func TestDefaultsOf(t *testing.T) {
	for _, tc := range []struct{ broker, want map[string]string }{
		{map[string]string{"log.retention.hours": "168", "log.roll.hours": "2", "log.cleanup.policy": "compact", "node.id": "1"},
			map[string]string{"retention.ms": "604800000", "segment.ms": "7200000", "cleanup.policy": "compact"}},
		{map[string]string{"log.retention.hours": "168", "log.retention.minutes": "3"}, map[string]string{"retention.ms": "180000"}},
		{map[string]string{"log.retention.minutes": "3", "log.retention.ms": "5"}, map[string]string{"retention.ms": "5"}},
		{map[string]string{"num.partitions": "3"}, map[string]string{"num.partitions": "3"}},
		{map[string]string{"log.retention.minutes": "-1"}, map[string]string{"retention.ms": "-1"}},
		{map[string]string{"log.roll.hours": "2147483647"}, map[string]string{"segment.ms": "7730941129200000"}},
		{map[string]string{"log.flush.scheduler.interval.ms": "7", "message.max.bytes": "5"}, map[string]string{"flush.ms": "7", "max.message.bytes": "5"}},
	} {
		if got := DefaultsOf(tc.broker); !maps.Equal(got, tc.want) {
			t.Errorf("%v: %v, want %v", tc.broker, got, tc.want)
		}
	}
}
