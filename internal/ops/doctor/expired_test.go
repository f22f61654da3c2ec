package doctor

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/broker"
)

func TestMigrationAnnouncesExpiredRecords(t *testing.T) {
	k, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(k.Close)
	client, err := kgo.NewClient(kgo.SeedBrokers(k.ListenAddrs()...))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(client.Close)

	const hour, day = "retention.ms=3600000", 24 * time.Hour
	var topics []ScannedTopic
	for name, c := range map[string]struct {
		config string
		ages   []time.Duration
	}{
		"partly":    {hour, []time.Duration{day, day, 0}},
		"wholly":    {hour, []time.Duration{day, day, day}},
		"large":     {"retention.bytes=1024", []time.Duration{0}},
		"fresh":     {hour, []time.Duration{0}},
		"empty":     {hour, nil},
		"unlimited": {"retention.ms=-1", []time.Duration{30 * day}},
		"compacted": {"cleanup.policy=compact", []time.Duration{30 * day}},
	} {
		key, value, _ := strings.Cut(c.config, "=")
		create := kmsg.NewPtrCreateTopicsRequest()
		create.Topics = []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: 1, ReplicationFactor: 1,
			Configs: []kmsg.CreateTopicsRequestTopicConfig{{Name: key, Value: &value}}}}
		if _, err := create.RequestWith(t.Context(), client); err != nil {
			t.Fatal(err)
		}
		for _, age := range c.ages {
			record := &kgo.Record{Topic: name, Key: []byte("k"), Timestamp: time.Now().Add(-age)}
			if err := client.ProduceSync(t.Context(), record).FirstErr(); err != nil {
				t.Fatal(err)
			}
		}
		topics = append(topics, ScannedTopic{Name: name, Partitions: 1, Bytes: 4096})
	}

	admin := broker.NewAdmin(broker.Config{BootstrapServer: k.ListenAddrs()[0]})
	t.Cleanup(func() { _ = admin.Close() })
	found := runChecks(t.Context(), []Check{expiredRecordsCheck(admin, topics)})
	const want = ": large (whatever exceeds 1.0 KiB in a partition), partly (up to 2), wholly (up to 3)"
	if len(found) != 1 || found[0].Severity != Warning || !strings.HasSuffix(found[0].What, want) {
		t.Errorf("%+v, want a warning that ends in %q", found, want)
	}
}
