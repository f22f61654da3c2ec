package exchange

import (
	"context"
	"encoding/base64"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lockstep/internal/broker"
	"lockstep/internal/cluster/topicdefaults"
	"lockstep/internal/replica/apply/topics"
)

func TestOnlyDefaultsThatDeleteMoreCount(t *testing.T) {
	for _, c := range []struct {
		name, now, second, third string
		refused                  bool
	}{
		{"retention.ms", "-1", "1000", "2000", true},
		{"retention.ms", "3000", "1000", "", true},
		{"retention.ms", "-1", "1000", "-1", false},
		{"retention.ms", "-1", "", "", false},
		{"retention.bytes", "-1", "1000", "1000", true},
		{"retention.bytes", "18446744073709551615", "-1", "-1", false}, // Redpanda's "no limit"
		{"cleanup.policy", "compact", "compact,delete", "compact,delete", true},
		{"cleanup.policy", "", "delete", "delete", true},
		{"cleanup.policy", "compact,delete", "delete, compact", "delete, compact", false},
		{"min.compaction.lag.ms", "1000", "0", "0", true},
		{"segment.bytes", "2000", "1000", "1000", false},
	} {
		s := &topicdefaults.State{Complete: true, Merged: map[string]string{c.name: c.now}, Nodes: map[int32]map[string]string{2: {}, 3: {}}}
		for id, value := range map[int32]string{2: c.second, 3: c.third} {
			if value != "" {
				s.Nodes[id][c.name] = value
			}
		}
		if got, err := shortened(s, []int32{2, 3}, retentionConfigs...); err != nil || (got != "") != c.refused {
			t.Errorf("%v: %q, %v", c, got, err)
		}
		if _, err := shortened(s, []int32{2, 4}); err == nil {
			t.Error("a broker that is not known is not waited for")
		}
	}
}

func TestShorterOffsetsRetentionIsNotLeftToKafkaConfigs(t *testing.T) {
	const name = "offsets.retention.minutes"
	s := &topicdefaults.State{Complete: true, Merged: map[string]string{name: "43200"}, Nodes: map[int32]map[string]string{2: {name: "10080"}}}

	var advice string
	err := checkDefaults(s, []int32{2}, func(_, _, next string) { advice += next })
	if err != nil || !strings.Contains(advice, "groups.offsets_retention") || strings.Contains(advice, "kafka-configs") {
		t.Errorf("%q, %v", advice, err)
	}
}

// withTopic is a broker whose topics have two partitions and this id.
type withTopic struct {
	Broker
	id byte
}

func (b withTopic) Topic(context.Context, string) (broker.TopicInfo, error) {
	return broker.TopicInfo{UUID: [16]byte{b.id}, Partitions: 2}, nil
}

func TestLogDirsMustHoldTheNewBrokersLogs(t *testing.T) {
	dirWith := func(id byte, partitions ...string) string {
		dir, uuid := t.TempDir(), [16]byte{id}
		for _, p := range partitions {
			if err := os.Mkdir(filepath.Join(dir, p), 0o700); err != nil {
				t.Fatal(err)
			}
			text := "version: 0\ntopic_id: " + base64.RawURLEncoding.EncodeToString(uuid[:])
			if err := os.WriteFile(filepath.Join(dir, p, "partition.metadata"), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		return dir
	}
	old, a, b := dirWith(1, "orders-0", "orders-1"), dirWith(2, "orders-0"), dirWith(2, "orders-1")
	for _, c := range []struct {
		id   byte
		dirs []string
		want string
	}{{2, nil, ""}, {2, []string{a, b}, ""}, {2, []string{old}, "are not found"}, {2, []string{a}, "are not found"}, {0, []string{old}, "nothing shows"}} {
		e := New(Config{LogDirs: c.dirs, Broker: withTopic{id: c.id}, Bound: func(int) []topics.Bound { return []topics.Bound{{Name: "orders"}} }})
		if got := strings.Join(e.checkLogDirs(t.Context()), ""); !strings.Contains(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%v: %q", c, got)
		}
	}
}
