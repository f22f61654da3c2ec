package broker

import (
	"errors"
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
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
		if got := defaultsOf(tc.broker); !maps.Equal(got, tc.want) {
			t.Errorf("%v: %v, want %v", tc.broker, got, tc.want)
		}
	}
}

// A topic that keeps everything is told so to brokers in words that all know.
func TestEmptyPolicy(t *testing.T) {
	got := make(map[string]string)
	for _, s := range topicSettings(map[string]string{"cleanup.policy": "", "retention.ms": "5", "segment.ms": "7"}) {
		got[s.name] = s.values[0]
	}
	if got["cleanup.policy"] != "delete" || got["retention.ms"] != "-1" || got["retention.bytes"] != "-1" || got["segment.ms"] != "7" {
		t.Errorf("%v", got)
	}
}

// A broker that is starting names no broker, not even itself. That is no answer for
// good.
func TestDefaultsOfAStartingBroker(t *testing.T) {
	c, addr := brokertest.New(t)
	a := newAdmin(t, addr)
	c.ControlKey(int16(kmsg.Metadata), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		return kreq.ResponseKind(), nil, true
	})
	if got, err := a.TopicDefaults(brokertest.Context(t)); err == nil || errors.Is(err, ErrMalformed) {
		t.Errorf("%v, %v", got, err)
	}
}
