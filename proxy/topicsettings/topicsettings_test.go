package topicsettings

import (
	"testing"

	"lockstep/proxy"
)

// fakeSettings are brokers that give all topics the same.
type fakeSettings struct {
	proxy.BrokerSettings
	all map[string]string
}

func (f fakeSettings) TopicDefaults() (all, own map[string]string) { return f.all, f.all }

// TestTopicSetting: the topic's own value, then the node's, the brokers' and
// Kafka's default.
func TestTopicSetting(t *testing.T) {
	brokers := map[string]string{"max.message.bytes": "7000", "cleanup.policy": "compact", "retention.ms": "what"}
	s := &Effective{MaxMessageBytes: MaxMessageBytes, Brokers: fakeSettings{all: brokers}}
	topic := &proxy.Topic{Config: map[string]string{"segment.ms": " 9 ", "cleanup.policy": "delete"}}
	for name, want := range map[string]string{"cleanup.policy": "delete", "max.message.bytes": "7000", "compression.type": "producer", "nonsense": ""} {
		if got := s.Get(topic, name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
	if got := s.Get(&proxy.Topic{}, "cleanup.policy"); got != "compact" {
		t.Errorf("without its own, cleanup.policy is %q", got)
	}
	for name, want := range map[string]int64{"segment.ms": 9, "max.message.bytes": 7000, "retention.ms": 604800000, "min.insync.replicas": 1} {
		if got := s.Number(topic, name); got != want {
			t.Errorf("%s is %d, want %d", name, got, want)
		}
	}
	s.MaxMessageBytes = 5000
	if got := s.Number(topic, "max.message.bytes"); got != 5000 {
		t.Errorf("topics.max_message_bytes does not hold: %d", got)
	}
	s.Brokers = fakeSettings{}
	if got := s.Get(&proxy.Topic{}, "cleanup.policy"); got != "delete" {
		t.Errorf("with brokers that did not say, cleanup.policy is %q", got)
	}
}

// TestReadSetting reads values as the ConfigDef of Kafka 4.3 does.
func TestReadSetting(t *testing.T) {
	for _, tc := range []struct{ name, value, want string }{
		{"cleanup.policy", "", ""},
		{"cleanup.policy", " compact , delete ", "compact,delete"},
		{"cleanup.policy", "compact,compact", "compact"},
		{"compression.type", " gzip ", "gzip"},
		{"compression.gzip.level", "+5", "5"},
		{"compression.gzip.level", "-1", "-1"},
		{"message.timestamp.type", " CreateTime", "CreateTime"},
		{"unclean.leader.election.enable", "True", "true"},
		{"preallocate", " FALSE ", "false"},
		{"retention.ms", " 1000 ", "1000"},
		{"retention.bytes", "-5", "-5"},
		{"min.cleanable.dirty.ratio", "1e-1", "0.1"},
		{"min.cleanable.dirty.ratio", " .5f ", "0.5"},
		{"min.cleanable.dirty.ratio", "1", "1.0"},
		{"leader.replication.throttled.replicas", "0:1, 1:2", "0:1,1:2"},
		{"leader.replication.throttled.replicas", " * ", "*"},
		{"remote.storage.enable", "FALSE", "false"},
	} {
		if got, msg := Read(tc.name, tc.value); got != tc.want || msg != "" {
			t.Errorf("%s=%q is read as %q, %s; want %q", tc.name, tc.value, got, msg, tc.want)
		}
	}
	for _, tc := range [][2]string{
		{"cleanup.policy", "Compact"}, {"cleanup.policy", "compact,"}, {"compression.type", "GZIP"}, {"compression.type", "none"},
		{"compression.gzip.level", "0"}, {"message.timestamp.type", "createtime"}, {"preallocate", "yes"}, {"preallocate", "1"},
		{"retention.ms", "1e3"}, {"retention.ms", "1_000"}, {"retention.ms", ""}, {"retention.ms", "-2"},
		{"min.cleanable.dirty.ratio", "1.1"}, {"min.cleanable.dirty.ratio", "0,5"}, {"min.cleanable.dirty.ratio", "inf"},
		{"leader.replication.throttled.replicas", "0:1,*"}, {"leader.replication.throttled.replicas", "none"}, {"message.format.version", "3.0"},
	} {
		if got, msg := Read(tc[0], tc[1]); msg == "" {
			t.Errorf("%s=%q is read as %q, and Kafka refuses it", tc[0], tc[1], got)
		}
	}
}
