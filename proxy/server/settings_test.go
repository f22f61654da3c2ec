package server

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/kafkawire"
	"lockstep/proxy"
	"lockstep/proxy/topicsettings"
)

// noSettings are those of brokers that set nothing.
type noSettings struct{}

func (noSettings) RefusedCodecs() kafkawire.Codecs             { return 0 }
func (noSettings) TopicDefaults() (all, own map[string]string) { return nil, map[string]string{} }
func (noSettings) Compacted(uint64) bool                       { return false }
func (noSettings) Altered()                                    {}
func (noSettings) Unenforced(map[string]string) string         { return "" }

func (noSettings) MayDeleteTopics(context.Context) (bool, error) { return true, nil }

func (noSettings) Overrides(*proxy.View) map[string]proxy.Override {
	return map[string]proxy.Override{}
}

func (noSettings) AlterDefaults(context.Context, bool, []proxy.SettingEdit) error {
	return proxy.Errorf(kerr.InvalidRequest, "the default of all brokers cannot be altered here")
}

// lateSettings are those of a broker that says only later what it gives topics.
type lateSettings struct {
	noSettings
	said atomic.Pointer[map[string]string]
}

func (l *lateSettings) TopicDefaults() (all, own map[string]string) {
	if said := l.said.Load(); said != nil {
		return *said, *said
	}
	return map[string]string{}, nil
}

// TestBeforeTheBrokerSaysItsDefaults: while this node's broker may have other defaults than
// Kafka's, clients get retriable errors.
func TestBeforeTheBrokerSaysItsDefaults(t *testing.T) {
	late := new(lateSettings)
	f := newFixture(t, func(cfg *Config) { cfg.Brokers = late })
	f.createTopic("orders", 1, nil)
	c := f.dial()
	want := func(when string, produced, deleted int16, described string) {
		t.Helper()
		large := batchOf(strings.Repeat("x", 2<<20)) // above Kafka's max.message.bytes
		if p := do[*kmsg.ProduceResponse](c, 9, produceTo("orders", 0, large)).Topics[0].Partitions[0]; p.ErrorCode != produced {
			t.Errorf("%s: Produce has code %d, want %d", when, p.ErrorCode, produced)
		}
		if p := do[*kmsg.DeleteRecordsResponse](c, 2, deleteOf("orders", 0, 0)).Topics[0].Partitions[0]; p.ErrorCode != deleted {
			t.Errorf("%s: DeleteRecords has code %d, want %d", when, p.ErrorCode, deleted)
		}
		req := kmsg.NewPtrDescribeConfigsRequest()
		res := kmsg.NewDescribeConfigsRequestResource()
		res.ResourceType, res.ResourceName, res.ConfigNames = kmsg.ConfigResourceTypeTopic, "orders", []string{"cleanup.policy"}
		req.Resources = append(req.Resources, res)
		got := ""
		for _, c := range do[*kmsg.DescribeConfigsResponse](c, 4, req).Resources[0].Configs {
			got += *c.Value
		}
		if got != described {
			t.Errorf("%s: cleanup.policy is told as %q, want %q", when, got, described)
		}
	}
	want("before", kerr.NotLeaderForPartition.Code, kerr.NotLeaderForPartition.Code, "")
	late.said.Store(&map[string]string{"max.message.bytes": "10000000", "cleanup.policy": "compact"})
	want("after", kerr.InvalidRecord.Code, kerr.PolicyViolation.Code, "compact")
	late.said.Store(&map[string]string{"cleanup.policy": "compact"})
	want("after a change", kerr.MessageTooLarge.Code, kerr.PolicyViolation.Code, "compact")
}

// TestNeedsKeys: a record needs a key until every node's broker learns, before it gets the record,
// that the topic is not compacted any longer.
func TestNeedsKeys(t *testing.T) {
	s := &topicsettings.Effective{Brokers: fakeSettings{all: map[string]string{"cleanup.policy": "compact"}}}
	policy := func(value string) map[string]string { return map[string]string{"cleanup.policy": value} }
	before := func(config map[string]string, still bool) func(int32) (map[string]string, bool) {
		return func(int32) (map[string]string, bool) { return config, still }
	}
	for name, tc := range map[string]struct {
		topic proxy.Topic
		want  bool
	}{
		"compacted":                        {proxy.Topic{Config: policy("compact")}, true},
		"not":                              {proxy.Topic{Config: policy("delete")}, false},
		"no more, on its way":              {proxy.Topic{Config: policy("delete"), Before: before(policy("compact"), true)}, true},
		"no more, by default, on its way":  {proxy.Topic{Config: policy("delete"), Before: before(nil, true)}, true},
		"no more, arrived":                 {proxy.Topic{Config: policy("delete"), Before: before(nil, false)}, false},
		"never, something else on its way": {proxy.Topic{Config: policy("delete"), Before: before(policy("delete"), true)}, false},
	} {
		if got := readRules(s, &tc.topic).limitsAt(s, 0, 1).Compacted; got != tc.want {
			t.Errorf("%s: a record needs a key: %t", name, got)
		}
	}
}

// A limit of 0 is the strictest one. Operators make a topic read-only with max.message.bytes=0.
func TestLimitsOfZero(t *testing.T) {
	s := &topicsettings.Effective{Brokers: fakeSettings{}, MaxMessageBytes: topicsettings.MaxMessageBytes}
	for key, tc := range map[string]struct {
		ageMs int64
		want  *kerr.Error
	}{
		"max.message.bytes":               {0, kerr.MessageTooLarge},
		"message.timestamp.before.max.ms": {2, kerr.InvalidTimestamp},
		"message.timestamp.after.max.ms":  {-2, kerr.InvalidTimestamp},
	} {
		batch := batchOf("v")
		lim := readRules(s, &proxy.Topic{Config: map[string]string{key: "0"}}).limitsAt(s, 0, kafkawire.Batch(batch).MaxTimestamp()+tc.ageMs)
		if _, rejection := kafkawire.CheckProduce(batch, lim); rejection == nil || rejection.Code != tc.want.Code {
			t.Errorf("%s=0: %v, want %s", key, rejection, tc.want.Message)
		}
	}
}

// fakeSettings are brokers' settings as a test has them.
type fakeSettings struct {
	noSettings
	all map[string]string
}

func (f fakeSettings) TopicDefaults() (all, own map[string]string) { return f.all, f.all }
