package broker

import (
	"errors"
	"maps"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/internal/testkit/brokertest"
)

// checkTopics creates, extends, deletes and recreates a topic.
func checkTopics(t *testing.T, addr string) {
	ctx := brokertest.Context(t)
	a := newAdmin(t, addr)
	const name = "life"
	if _, err := a.Topic(ctx, name); !errors.Is(err, ErrNoTopic) {
		t.Fatalf("topic that was never created: %v", err)
	}
	first, err := a.CreateTopic(ctx, name, 2, map[string]string{"retention.ms": "1000000", "max.message.bytes": "5", "segment.bytes": "1048576"})
	if err != nil || first.Name != name || first.Partitions != 2 || first.UUID == [16]byte{} || !first.Ready {
		t.Fatalf("create: %+v, %v", first, err)
	}
	var code *CodeError
	if _, err := a.CreateTopic(ctx, name, 2, nil); !errors.As(err, &code) || code.Code != kerr.TopicAlreadyExists.Code {
		t.Fatalf("create again: %v", err)
	}
	checkTopicConfig(t, a, name)
	if err := a.ExtendTopic(ctx, name, 5); err != nil {
		t.Fatal(err)
	}
	if err := a.ExtendTopic(ctx, name, 5); err != nil {
		t.Fatalf("extend to what it has: %v", err)
	}
	if info, err := a.Topic(ctx, name); err != nil || info.Partitions != 5 || info.UUID != first.UUID {
		t.Fatalf("extended: %+v, %v", info, err)
	}
	if err := a.ExtendTopic(ctx, name, 3); !errors.As(err, &code) || code.Code != kerr.InvalidPartitions.Code {
		t.Fatalf("shrink: %v", err)
	}
	if err := a.ExtendTopic(ctx, "nowhere", 3); !errors.Is(err, ErrNoTopic) {
		t.Fatalf("extend no topic: %v", err)
	}
	r, zero := newReader(t, addr), map[int32]int64{0: 0, 1: 0, 2: 0, 3: 0, 4: 0}
	if starts, ends, err := r.LogEnds(ctx, name, 5); err != nil || !maps.Equal(starts, zero) || !maps.Equal(ends, zero) {
		t.Fatalf("empty topic: from %v to %v, %v", starts, ends, err)
	}
	s := mustSession(t, newAppender(t, Config{BootstrapServer: addr}))
	c := newCollector()
	s.Append(appendOf(name, 4, makeBatch(0, 1, 10)), c.done(0))
	if got := c.next(t); got.Err != nil || got.Code != 0 {
		t.Fatalf("append right after extending: %+v", got)
	}
	if _, ends, err := r.LogEnds(ctx, name, 5); err != nil || ends[4] != 1 {
		t.Fatalf("log ends with a record: %v, %v", ends, err)
	}
	for range 2 {
		if err := a.DeleteTopic(ctx, name); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := a.Topic(ctx, name); !errors.Is(err, ErrNoTopic) {
		t.Fatalf("deleted topic: %v", err)
	}
	again, err := a.CreateTopic(ctx, name, 2, nil)
	if err != nil || again.UUID == first.UUID {
		t.Fatalf("created again: %+v, %v, had %x", again, err, first.UUID)
	}
	s.Append(appendOf(name, 1, makeBatch(0, 1, 10)), c.done(0))
	if got := c.next(t); got.Err != nil || got.Code != 0 || got.BaseOffset != 0 {
		t.Fatalf("append right after creating: %+v", got)
	}
	topics, err := a.Topics(ctx)
	if err != nil {
		t.Fatal(err)
	}
	found := false
	for _, info := range topics {
		found = found || reflect.DeepEqual(info, again)
	}
	if !found {
		t.Fatalf("%+v not among %+v", again, topics)
	}
}

// checkTopicConfig expects the permissive settings and the client's retention, but not
// the client's limits. After ConfigureTopic it expects the same.
func checkTopicConfig(t *testing.T, a *Admin, name string) {
	t.Helper()
	ctx := brokertest.Context(t)
	want := map[string]string{
		"compression.type":                "producer",
		"max.message.bytes":               "2147483647",
		"message.timestamp.type":          "CreateTime",
		"message.timestamp.before.max.ms": forever,
		"message.timestamp.after.max.ms":  forever,
		"segment.jitter.ms":               "0",
		"retention.ms":                    "1000000",
		"segment.bytes":                   "33554432",
	}
	check := func() {
		t.Helper()
		got, err := a.TopicConfig(ctx, name)
		if err != nil {
			t.Fatal(err)
		}
		for k, v := range want {
			if have, ok := got[k]; ok && have != v {
				t.Errorf("%s=%s, want %s", k, have, v)
			}
		}
		if got["max.message.bytes"] == "" || got["retention.ms"] == "" {
			t.Errorf("settings missing in %v", got)
		}
	}
	check()
	if err := a.ConfigureTopic(ctx, name, map[string]string{"retention.ms": "2000000", "unclean.leader.election.enable": "true"}); err != nil {
		t.Fatal(err)
	}
	want["retention.ms"] = "2000000"
	want["unclean.leader.election.enable"] = "false"
	delete(want, "segment.bytes")
	check()
	if got, err := a.TopicConfig(ctx, name); err != nil || got["segment.bytes"] == "33554432" {
		t.Errorf("segment.bytes=%s, %v, want the default back", got["segment.bytes"], err)
	}
}

func TestAdminTopics(t *testing.T) {
	_, addr := brokertest.New(t)
	checkTopics(t, addr)
}

// refuseSettings makes the broker return INVALID_CONFIG to a CreateTopics with any
// setting that ok refuses.
func refuseSettings(c *kfake.Cluster, ok func(name, value string) bool) {
	c.ControlKey(int16(kmsg.CreateTopics), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		c.KeepControl()
		req := kreq.(*kmsg.CreateTopicsRequest)
		resp := req.ResponseKind().(*kmsg.CreateTopicsResponse)
		for _, rt := range req.Topics {
			for _, rc := range rt.Configs {
				if !ok(rc.Name, *rc.Value) {
					st := kmsg.NewCreateTopicsResponseTopic()
					st.Topic = rt.Topic
					st.ErrorCode = kerr.InvalidConfig.Code
					st.ErrorMessage = new("Unknown topic config name: " + rc.Name)
					resp.Topics = append(resp.Topics, st)
					return resp, nil, true
				}
			}
		}
		return nil, nil, false
	})
}

// If the broker does not know a setting or refuses a value, CreateTopic uses the best
// settings that the broker accepts.
func TestCreateTopicFallsBack(t *testing.T) {
	cluster, addr := brokertest.New(t)
	refuseSettings(cluster, func(name, value string) bool {
		switch name {
		case "message.timestamp.before.max.ms", "message.timestamp.after.max.ms":
			return false
		case "max.message.bytes":
			return value == "104857600"
		}
		return true
	})
	ctx := brokertest.Context(t)
	a := newAdmin(t, addr)
	if _, err := a.CreateTopic(ctx, "old", 1, map[string]string{"retention.bytes": "77"}); err != nil {
		t.Fatal(err)
	}
	got, err := a.TopicConfig(ctx, "old")
	if err != nil {
		t.Fatal(err)
	}
	if got["max.message.bytes"] != "104857600" || got["retention.bytes"] != "77" || got["compression.type"] != "producer" {
		t.Fatalf("settings %v", got)
	}
}

func TestAdminTopicDoesNotCreate(t *testing.T) {
	_, addr := brokertest.New(t, kfake.AllowAutoTopicCreation())
	a := newAdmin(t, addr)
	for range 2 {
		if _, err := a.Topic(brokertest.Context(t), "ghost"); !errors.Is(err, ErrNoTopic) {
			t.Fatalf("describing a topic created it: %v", err)
		}
	}
}

func TestCheckSettingsWarnsOfARefusal(t *testing.T) {
	a, _ := fakeProducerExpiry(t, formerProducerExpiry, kmsg.ConfigSourceDynamicDefaultBrokerConfig, kerr.ClusterAuthorizationFailed.Code)
	warnings, err := a.CheckSettings(brokertest.Context(t))
	if err != nil || len(warnings) == 0 {
		t.Fatalf("refused setting: warnings %v, %v", warnings, err)
	}
}

func TestApiVersions(t *testing.T) {
	_, addr := brokertest.New(t)
	a := newAdmin(t, addr)
	keys, err := a.ApiVersions(brokertest.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	produce := int16(-1)
	for _, k := range keys {
		if k.ApiKey == int16(kmsg.Produce) {
			produce = k.MaxVersion
		}
	}
	if produce != 12 {
		t.Fatalf("Produce up to v%d offered, want v12 of Kafka 4.0", produce)
	}
	kind, err := a.Describe(brokertest.Context(t))
	if err != nil || kind == "" {
		t.Fatalf("describe: %q, %v", kind, err)
	}
	t.Logf("in-process broker: %s", kind)
}

// pick uses a version that both sides have, and returns an error if there is none.
func TestPickVersion(t *testing.T) {
	v := versions{0: {ApiKey: 0, MinVersion: 3, MaxVersion: 9}, 1: {ApiKey: 1, MinVersion: 13, MaxVersion: 17}, 3: {ApiKey: 3, MaxVersion: 2}}
	if got, err := v.pick(kmsg.Produce); err != nil || got != 9 {
		t.Fatalf("Produce v%d, %v, want v9", got, err)
	}
	for _, key := range []kmsg.Key{kmsg.Fetch, kmsg.Metadata, kmsg.ListOffsets} {
		if _, err := v.pick(key); !errors.Is(err, ErrUnsupported) {
			t.Fatalf("%s: %v", key.Name(), err)
		}
	}
}

// Metadata names leaders before Kafka can append. CreateTopic returns only after that.
func TestCreateTopicWaitsUntilLed(t *testing.T) {
	cluster, addr := brokertest.New(t)
	const notYet = 3
	asked := make(chan int, 100)
	cluster.ControlKey(int16(kmsg.ListOffsets), func(kreq kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		asked <- len(kreq.(*kmsg.ListOffsetsRequest).Topics[0].Partitions)
		if len(asked) > notYet {
			return nil, nil, false
		}
		resp := kreq.ResponseKind().(*kmsg.ListOffsetsResponse)
		rt := kmsg.NewListOffsetsResponseTopic()
		rt.Topic = "fresh"
		for p := range int32(3) {
			rp := kmsg.NewListOffsetsResponseTopicPartition()
			rp.Partition, rp.ErrorCode = p, kerr.NotLeaderForPartition.Code
			rt.Partitions = append(rt.Partitions, rp)
		}
		resp.Topics = append(resp.Topics, rt)
		return resp, nil, true
	})
	if _, err := newAdmin(t, addr).CreateTopic(brokertest.Context(t), "fresh", 3, nil); err != nil {
		t.Fatal(err)
	}
	if n := len(asked); n != notYet+1 || <-asked != 3 {
		t.Fatalf("asked %d times, want %d, about 3 partitions", n, notYet+1)
	}
}
