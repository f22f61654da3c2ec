package server

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"lockstep/proxy"
	"lockstep/proxy/adminapi"
)

// newTopicOf builds a CreateTopics request for one topic.
func newTopicOf(name string, partitions int32, rf int16, change ...func(*kmsg.CreateTopicsRequestTopic)) *kmsg.CreateTopicsRequest {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.TimeoutMillis = 10_000
	ct := kmsg.NewCreateTopicsRequestTopic()
	ct.Topic, ct.NumPartitions, ct.ReplicationFactor = name, partitions, rf
	for _, fn := range change {
		fn(&ct)
	}
	req.Topics = append(req.Topics, ct)
	return req
}

func setting(name, value string) func(*kmsg.CreateTopicsRequestTopic) {
	return func(ct *kmsg.CreateTopicsRequestTopic) {
		c := kmsg.NewCreateTopicsRequestTopicConfig()
		c.Name, c.Value = name, new(value)
		ct.Configs = append(ct.Configs, c)
	}
}

func assignment(partition int32, replicas ...int32) func(*kmsg.CreateTopicsRequestTopic) {
	return func(ct *kmsg.CreateTopicsRequestTopic) {
		a := kmsg.NewCreateTopicsRequestTopicReplicaAssignment()
		a.Partition, a.Replicas = partition, replicas
		ct.ReplicaAssignment = append(ct.ReplicaAssignment, a)
	}
}

func TestCreateTopicsChecks(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("has_one.topic", 1, nil)
	c := f.dial()
	for _, tc := range []struct {
		name string
		req  *kmsg.CreateTopicsRequest
		code int16
	}{
		{"good", newTopicOf("good", 2, 3), 0},
		{"defaults", newTopicOf("defaults", -1, -1), 0},
		{"assigned", newTopicOf("assigned", -1, -1, assignment(1, 2, 3), assignment(0, 1, 2)), 0},
		{"settings", newTopicOf("settings", 1, 1, setting("retention.ms", "1000"), setting("cleanup.policy", "compact,delete")), 0},
		{"exists", newTopicOf("has_one.topic", 1, 1), 36},
		{"collides", newTopicOf("has.one_topic", 1, 1), 17},
		{"illegal name", newTopicOf("a/b", 1, 1), 17},
		{"no name", newTopicOf("", 1, 1), 17},
		{"internal name", newTopicOf("__consumer_offsets", 1, 1), 17},
		{"no partitions", newTopicOf("x", 0, 1), 37},
		{"negative partitions", newTopicOf("x", -2, 1), 37},
		{"too many partitions", newTopicOf("x", adminapi.MaxNewPartitions+1, 1), 44},
		{"replication factor 0", newTopicOf("x", 1, 0), 38},
		{"replication factor 4", newTopicOf("x", 1, 4), 38},
		{"assignment and count", newTopicOf("x", 1, -1, assignment(0, 1)), 42},
		{"assignment with a gap", newTopicOf("x", -1, -1, assignment(0, 1), assignment(2, 1)), 39},
		{"assignment twice", newTopicOf("x", -1, -1, assignment(0, 1), assignment(0, 1)), 39},
		{"assignment to nobody", newTopicOf("x", -1, -1, assignment(0)), 39},
		{"assignment to a stranger", newTopicOf("x", -1, -1, assignment(0, 9)), 39},
		{"assignment to one node twice", newTopicOf("x", -1, -1, assignment(0, 1, 1)), 39},
		{"uneven assignment", newTopicOf("x", -1, -1, assignment(0, 1, 2), assignment(1, 1)), 39},
		{"unknown setting", newTopicOf("x", 1, 1, setting("retention.hours", "1")), 40},
		{"bad number", newTopicOf("x", 1, 1, setting("retention.ms", "soon")), 40},
		{"bad policy", newTopicOf("x", 1, 1, setting("cleanup.policy", "forget")), 40},
		{"setting that cannot be kept", newTopicOf("x", 1, 1, setting("remote.storage.enable", "true")), 40},
		{"setting twice", newTopicOf("x", 1, 1, setting("retention.ms", "1"), setting("retention.ms", "2")), 40},
	} {
		// What is only validated gets the same response and does not come to be.
		tc.req.ValidateOnly = true
		dry := do[*kmsg.CreateTopicsResponse](c, 6, tc.req).Topics[0]
		if dry.ErrorCode != tc.code || f.cluster.View().Topics.Named(tc.name) != nil {
			t.Errorf("%s, validated: code %d, want %d", tc.name, dry.ErrorCode, tc.code)
		}
		tc.req.ValidateOnly = false
		got := do[*kmsg.CreateTopicsResponse](c, 6, tc.req).Topics[0]
		if got.ErrorCode != tc.code || (got.ErrorMessage == nil) != (tc.code == 0) {
			t.Errorf("%s: code %d, message %v, want %d", tc.name, got.ErrorCode, got.ErrorMessage, tc.code)
		}
		if topic := f.cluster.View().Topics.Named(tc.name); tc.code == 0 {
			if topic == nil || got.NumPartitions != int32(len(topic.Partitions)) || got.ReplicationFactor != 3 || len(got.Configs) != len(topic.Config) {
				t.Errorf("%s: topic %+v, answer %+v", tc.name, topic, got)
			}
		}
	}
	if n := len(f.cluster.View().Topics.Named("assigned").Partitions); n != 2 {
		t.Errorf("assigned: %d partitions", n)
	}
	if got := f.cluster.View().Topics.Named("settings").Config["retention.ms"]; got != "1000" {
		t.Errorf("settings: %q", got)
	}
}

// TestCreateTopicsTogether: names that conflict within one request, in every version.
func TestCreateTopicsTogether(t *testing.T) {
	f := newFixture(t, nil)
	c := f.dial()
	for version := int16(2); version <= 6; version++ {
		name := fmt.Sprint("v", version)
		req := newTopicOf(name, 1, 1)
		for _, more := range []string{name + ".a", name + "_a", "twice", "twice", name + "b"} {
			req.Topics = append(req.Topics, newTopicOf(more, 1, 1).Topics...)
		}
		var codes []int16
		for _, rt := range do[*kmsg.CreateTopicsResponse](c, version, req).Topics {
			codes = append(codes, rt.ErrorCode)
		}
		if want := []int16{0, 0, 17, 42, 0}; !slices.Equal(codes, want) {
			t.Errorf("v%d: codes %v, want %v", version, codes, want)
		}
	}
}

// TestCreateTopicsOutcomes passes on the cluster's errors. An unknown outcome is a timeout.
func TestCreateTopicsOutcomes(t *testing.T) {
	f := newFixture(t, nil)
	c := f.dial()
	for err, code := range map[error]int16{
		&proxy.KafkaError{Code: kerr.PolicyViolation.Code, Message: "full"}: kerr.PolicyViolation.Code,
		context.DeadlineExceeded: kerr.RequestTimedOut.Code,
		fmt.Errorf("stopping"):   kerr.RequestTimedOut.Code,
	} {
		f.cluster.behave(func() { f.cluster.create = func(proxy.TopicSpec) error { return err } })
		got := do[*kmsg.CreateTopicsResponse](c, 6, newTopicOf("x", 1, 1)).Topics[0]
		if got.ErrorCode != code || got.ErrorMessage == nil || *got.ErrorMessage == "" {
			t.Errorf("%v: code %d, message %v", err, got.ErrorCode, got.ErrorMessage)
		}
	}
}

func TestDeleteTopics(t *testing.T) {
	f := newFixture(t, nil)
	c := f.dial()
	for version := int16(1); version <= 5; version++ {
		f.createTopic("orders", 1, nil)
		f.createTopic("twice", 1, nil)
		req := kmsg.NewPtrDeleteTopicsRequest()
		req.TimeoutMillis = 10_000
		req.TopicNames = []string{"orders", "nowhere", "twice", "twice"}
		var codes []int16
		for _, rt := range do[*kmsg.DeleteTopicsResponse](c, version, req).Topics {
			codes = append(codes, rt.ErrorCode)
		}
		if want := []int16{0, 3, 42}; !slices.Equal(codes, want) {
			t.Errorf("v%d: codes %v, want %v", version, codes, want)
		}
		req.TopicNames = []string{"twice"}
		do[*kmsg.DeleteTopicsResponse](c, version, req)
		if n := f.cluster.View().Topics.Len(); n != 0 {
			t.Errorf("v%d: %d topics are left", version, n)
		}
	}
	f.cluster.update(func(v *proxy.View) { v.CatalogReady = false })
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TopicNames = []string{"orders"}
	if got := do[*kmsg.DeleteTopicsResponse](c, 5, req).Topics[0].ErrorCode; got != kerr.NotController.Code {
		t.Errorf("before the catalog is known: code %d", got)
	}
}

func TestCreatePartitions(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("orders", 2, nil)
	c := f.dial()
	ask := func(version int16, name string, count int32, validate bool, replicas ...[]int32) int16 {
		req := kmsg.NewPtrCreatePartitionsRequest()
		req.TimeoutMillis, req.ValidateOnly = 10_000, validate
		ct := kmsg.NewCreatePartitionsRequestTopic()
		ct.Topic, ct.Count = name, count
		for _, r := range replicas {
			a := kmsg.NewCreatePartitionsRequestTopicAssignment()
			a.Replicas = r
			ct.Assignment = append(ct.Assignment, a)
		}
		req.Topics = append(req.Topics, ct)
		return do[*kmsg.CreatePartitionsResponse](c, version, req).Topics[0].ErrorCode
	}
	for _, tc := range []struct {
		name     string
		topic    string
		count    int32
		replicas [][]int32
		code     int16
	}{
		{"unknown", "nowhere", 3, nil, 3},
		{"same", "orders", 2, nil, 37},
		{"fewer", "orders", 1, nil, 37},
		{"none", "orders", 0, nil, 37},
		{"negative", "orders", -1, nil, 37},
		{"too many", "orders", adminapi.MaxNewPartitions + 3, nil, 44},
		{"assignment too short", "orders", 4, [][]int32{{1}}, 39},
		{"assignment to a stranger", "orders", 3, [][]int32{{7}}, 39},
	} {
		if got := ask(3, tc.topic, tc.count, false, tc.replicas...); got != tc.code {
			t.Errorf("%s: code %d, want %d", tc.name, got, tc.code)
		}
	}
	if got := ask(3, "orders", 3, true); got != 0 || len(f.cluster.View().Topics.Named("orders").Partitions) != 2 {
		t.Errorf("validate: code %d, %d partitions", got, len(f.cluster.View().Topics.Named("orders").Partitions))
	}
	for version := int16(0); version <= 3; version++ {
		total := 3 + int32(version)
		if got := ask(version, "orders", total, false, []int32{2, 1}); got != 0 || len(f.cluster.View().Topics.Named("orders").Partitions) != int(total) {
			t.Errorf("v%d: code %d, %d partitions", version, got, len(f.cluster.View().Topics.Named("orders").Partitions))
		}
	}
	twice := kmsg.NewPtrCreatePartitionsRequest()
	twice.TimeoutMillis = 10_000
	ct := kmsg.NewCreatePartitionsRequestTopic()
	ct.Topic, ct.Count = "orders", 20
	twice.Topics = append(twice.Topics, ct, ct)
	if got := do[*kmsg.CreatePartitionsResponse](c, 3, twice).Topics; len(got) != 1 || got[0].ErrorCode != kerr.InvalidRequest.Code {
		t.Errorf("one topic twice: %+v", got)
	}
}

// TestAdminCallsSeeWhatOtherNodesDid: a topic that another node has just deleted can be created,
// and one that it has just created can be changed and deleted.
func TestAdminCallsSeeWhatOtherNodesDid(t *testing.T) {
	f := newFixture(t, nil)
	f.createTopic("grows", 1, nil)
	f.cluster.update(func(v *proxy.View) { v.Topics.Put(&proxy.Topic{ID: 99, Name: "old"}) })
	c := f.dial()
	news := func(change func(*proxy.View)) {
		f.cluster.mu.Lock()
		defer f.cluster.mu.Unlock()
		f.cluster.elsewhere = change
	}
	grows := f.cluster.View().Topics.Named("grows")
	news(func(v *proxy.View) { v.Topics.Delete("old") })
	if got := do[*kmsg.CreateTopicsResponse](c, 5, newTopicOf("old", 1, 1)).Topics[0]; got.ErrorCode != 0 {
		t.Errorf("create a topic that was deleted elsewhere: code %d", got.ErrorCode)
	}
	f.cluster.update(func(v *proxy.View) { v.Topics.Delete("grows") })
	news(func(v *proxy.View) { v.Topics.Put(grows) })
	more := kmsg.NewPtrCreatePartitionsRequest()
	mt := kmsg.NewCreatePartitionsRequestTopic()
	mt.Topic, mt.Count = "grows", 2
	more.Topics, more.ValidateOnly = append(more.Topics, mt), true
	if got := do[*kmsg.CreatePartitionsResponse](c, 3, more).Topics[0]; got.ErrorCode != 0 {
		t.Errorf("add partitions to a topic that was created elsewhere: code %d", got.ErrorCode)
	}
	f.cluster.update(func(v *proxy.View) { v.Topics.Delete("grows") })
	news(func(v *proxy.View) { v.Topics.Put(grows) })
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TopicNames = []string{"grows"}
	if got := do[*kmsg.DeleteTopicsResponse](c, 5, req).Topics[0]; got.ErrorCode != 0 {
		t.Errorf("delete it: code %d", got.ErrorCode)
	}
}
